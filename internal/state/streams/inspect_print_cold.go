package streams

import (
	"fmt"
	"strings"

	"millrace/internal/base/wire"
	"millrace/internal/format/cold"
	"millrace/internal/state/keyspace"
	"millrace/kv"
)

// printTierValue describes the value of a system key of tiered storage.
func printTierValue(key, value []byte) (string, error) {
	switch key[4] {
	case kv.SystemSegment:
		return printSegment(key, value)
	case kv.SystemGarbage:
		g, err := decodeGarbage(key, value)
		return fmt.Sprintf("garbage %q bornMS=%d diedMS=%d size=%d", g.Object, g.BornMS, g.DiedMS, g.Size), err
	case kv.SystemOrphans:
		o, err := decodeOrphans(key, value)
		return fmt.Sprintf("orphans from=%x number=%d diedMS=%d", o.from, o.number, o.diedMS), err
	case kv.SystemTierHint:
		r := keyspace.NewReader(value)
		deletedMS := r.Uvarint()
		return fmt.Sprintf("hint deletedMS=%d", deletedMS), r.Err("hint", key[systemKeyLen:])
	case kv.SystemLoaded:
		l, err := decodeLoaded(value)
		var b strings.Builder
		for _, block := range l.blocks {
			fmt.Fprintf(&b, " [%s atMS=%d]", printRef(block.ref), block.atMS)
		}
		return "loaded" + b.String(), err
	}
	r := wire.Reader{Rest: key[systemKeyLen:]}
	ref := cold.ReadRef(&r)
	if !r.Done() {
		return "", fmt.Errorf("stream: the key of a loaded block cannot be decoded")
	}
	return "block " + printRef(ref), ref.Verify(value)
}

func printSegment(key, value []byte) (string, error) {
	s, err := cold.DecodeSegment(value)
	number, last, ok := segmentOfKey(key)
	switch {
	case err != nil:
		return "", err
	case ok && len(s.Rows) == 0 && last.IsZero():
		return fmt.Sprintf("upload %q number=%d bornMS=%d", s.Object, number, s.BornMS), nil
	case !ok || len(s.Rows) == 0 || lastOf(&s) != last:
		return "", fmt.Errorf("stream: the segment %q stands under another key than its own", s.Object)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "segment %q number=%d bornMS=%d", s.Object, number, s.BornMS)
	for _, row := range s.Rows {
		fmt.Fprintf(&b, " [%s]", printRow(row))
	}
	return b.String(), nil
}

func printRow(w cold.Row) string {
	return fmt.Sprintf("%v…%v count=%d size=%d plain=%d sum=%08x", w.First, w.Last, w.Count, w.Size, w.Plain, w.Sum)
}

func printRef(r cold.Ref) string {
	return fmt.Sprintf("%q offset=%d %s", r.Object, r.Offset, printRow(r.Row))
}

func (g *gaps) print() string {
	if g.none() {
		return "all deleted"
	}
	text := fmt.Appendf(nil, "live=%v…%v", g.live.from, g.live.to)
	for _, s := range g.between {
		text = fmt.Appendf(text, " (%v %v)", s.from, s.to)
	}
	return string(text)
}

// print describes t, which may be nil, as a part of its head.
func (t *tierHead) print() string {
	if t == nil {
		return ""
	}
	text := fmt.Sprintf(" tier=[number=%d entries=%d bytes=%d segments=%d from=%v firstEnd=%v last=%v deletedMS=%d rewriteFrom=%v wanted=%t draining=%t]",
		t.number, t.entries, t.bytes, t.segments, t.from, t.firstEnd, t.last, t.deletedMS, t.rewriteFrom, t.wanted, t.draining)
	if u := &t.upload; u.object != "" {
		text += fmt.Sprintf(" upload=[%q %v…%v deleted=%v…%v rewrite=%t]", u.object, u.from, u.to, u.deleted.from, u.deleted.to, u.rewrite)
	}
	return text
}
