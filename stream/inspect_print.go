package streams

import (
	"encoding/binary"
	"fmt"
	"strings"

	"millrace/internal/base/wire"
	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
)

// Records describes the system keys of cleanups and of tiered storage.
var Records = keyspace.SystemRecords{
	Tags:     []byte{kv.SystemCleanup, kv.SystemSegment, kv.SystemGarbage, kv.SystemOrphans, kv.SystemTierHint, kv.SystemLoaded, kv.SystemBlock},
	PrintKey: printKey,
	PrintValue: func(key, value []byte) (string, error) {
		switch {
		case key[4] != kv.SystemCleanup:
			return printTierValue(key, value)
		case len(value) == 0:
			return "-", nil
		}
		return fmt.Sprintf("%x", value), nil
	},
}

// printKey describes the key of any record of this package.
func printKey(key []byte) string {
	if tag, _ := keyspace.SystemTag(key); tag != kv.SystemCleanup {
		return keyspace.PrintKey(key, printValueKey)
	}
	name, group, ok := parseCleanupKey(key)
	if !ok {
		return fmt.Sprintf("?%x", key)
	}
	return fmt.Sprintf("cleanup slot=%d %q %q", binary.BigEndian.Uint16(key), name, group)
}

// printValueKey describes the key of a record of a value; rest is the key after the kind.
func printValueKey(kind byte, at string, rest []byte) (text string, ok bool) {
	u64 := func(i int) uint64 { return binary.BigEndian.Uint64(rest[i:]) }
	switch {
	case (kind == kindEntry || kind == kindChunk) && len(rest) == idBytes:
		what := "entry "
		if kind == kindChunk {
			what = "node " // the word in dumps and in the scripts of testdata
		}
		return what + at + " " + idOfKey(rest).String(), true
	case kind == kindEntry && len(rest) == idBytes+1 && rest[idBytes] == blockSuffix:
		return "block " + at + " " + idFromBytes(rest).String(), true
	case kind == kindHoles && len(rest) == idBytes:
		return "holes " + at + " " + idOfKey(rest).String(), true
	case kind == kindGaps && len(rest) == idBytes:
		return "gaps " + at + " " + idOfKey(rest).String(), true
	case kind == kindGroup:
		return fmt.Sprintf("group %s %q", at, rest), true
	case kind == kindScheduled && len(rest) == idBytes:
		return fmt.Sprintf("scheduled %s @%v", at, idOfKey(rest)), true
	case kind == kindRepeating:
		return fmt.Sprintf("repeating %s %q", at, rest), true
	case kind == kindNewest:
		return fmt.Sprintf("newest %s %x", at, rest), true
	case kind == kindLayout && len(rest) == 0:
		return "layout " + at, true
	case kind == kindRetry:
		return fmt.Sprintf("retry %s %q", at, rest), true
	case kind == kindName && len(rest) >= 8:
		return fmt.Sprintf("consumer-name %s gid=%d %q", at, u64(0), rest[8:]), true
	case kind == kindConsumer && len(rest) == 16:
		return fmt.Sprintf("consumer %s gid=%d cid=%d", at, u64(0), u64(8)), true
	case kind == kindPending && len(rest) == 8+idBytes:
		return fmt.Sprintf("pending %s gid=%d %v", at, u64(0), idOfKey(rest)), true
	case kind == kindOwned && len(rest) == 16+idBytes:
		return fmt.Sprintf("owned %s gid=%d cid=%d %v", at, u64(0), u64(8), idOfKey(rest)), true
	case kind == kindDue && len(rest) == 16+idBytes:
		return fmt.Sprintf("due %s gid=%d due=%#x %v", at, u64(0), u64(8), idOfKey(rest)), true
	}
	if k, ok := parseOrderKey(rest); ok && kind == kindOrder {
		return "order " + at + " " + k.print(), true
	}
	if e, ok := endOfKey(rest); ok && kind == kindEnd {
		return fmt.Sprintf("end %s %d %v", at, e.atMS, e.id), true
	}
	if what, which, ok := printIDMPKey(kind, rest); ok {
		return what + " " + at + " " + which, true
	}
	return "", false
}

// printValueRecord describes a record of a value: the kind in its key, the rest of the key, and
// its value.
func printValueRecord(kind byte, rest, value []byte) (string, error) {
	switch kind {
	case kindGroup, kindName, kindConsumer, kindPending, kindOwned, kindDue:
		return printGroupValue(kind, rest, value)
	case kindOrder:
		return printOrderValue(rest, value)
	case kindIID, kindIIDOrder, kindIIDAge, kindProducer:
		return printIDMPRecord(&Head{}, kind, value)
	case kindLayout:
		return printLayout(value)
	case kindRetry:
		if len(value) != 0 {
			return "", fmt.Errorf("stream: the key of a retry policy has a value")
		}
		return "-", nil
	case kindScheduled:
		s, err := decodeScheduled(value)
		return s.print(), err
	case kindRepeating, kindNewest:
		id, err := storedID(value)
		return id.String(), err
	case kindEnd:
		if _, ok := endOfKey(rest); !ok || len(value) != 0 {
			return "", fmt.Errorf("stream: deadline of an entry with %d bytes in the key and %d in the value", len(rest), len(value))
		}
		return "-", nil
	case kindEntry:
		return printEntries(rest, value)
	case kindHoles:
		d, err := decodeHoles(value)
		return d.print(), err
	case kindGaps:
		g, err := decodeGaps(value)
		return g.print(), err
	case kindChunk:
		if len(rest) != idBytes {
			return "", fmt.Errorf("stream: chunk key of %d bytes", len(rest))
		}
		c, err := decodeChunk(idOfKey(rest), value)
		return c.print(), err
	}
	return "", fmt.Errorf("stream: unknown kind %q", kind)
}

// printGroupValue describes the value of a group or of one of its parts. rest is the key
// after the kind.
func printGroupValue(kind byte, rest, value []byte) (string, error) {
	switch kind {
	case kindGroup:
		g, err := decodeGroup(rest, value)
		if err != nil {
			return "", err
		}
		return fmt.Sprintf("gid=%d delivered=%v entriesRead=%d pending=%d consumers=%d nextCID=%d released=%d minPending=%v maxPending=%v minDue=%#x,%v loose=%d%s",
			g.gid, g.delivered, g.entriesRead, g.pending, g.consumers, g.nextCID, g.released, g.minPending, g.maxPending, g.minDue, g.minDueID, g.loose, g.printClaimFrom()+g.printLeftovers()+g.wait.print()+g.retry.print()+g.order.print()+g.local.print()+g.misses.print()), nil
	case kindName:
		if len(value) != 8 {
			return "", fmt.Errorf("stream: number of a consumer of %d bytes", len(value))
		}
		return fmt.Sprintf("cid=%d", binary.BigEndian.Uint64(value)), nil
	case kindConsumer:
		c, err := decodeConsumer(value)
		if err != nil {
			return "", err
		}
		return fmt.Sprintf("%q cid=%d seenMS=%d activeMS=%d pending=%d minOwned=%v loose=%d%s",
			c.name, c.cid, c.seenMS, c.activeMS, c.pending, c.minOwned, c.loose, c.results.print()+c.hand.print()), nil
	case kindPending:
		if len(rest) < idBytes {
			return "", fmt.Errorf("stream: key of a run with %d bytes after the kind", len(rest))
		}
		var r run
		err := r.decode(idOfKey(rest), value)
		return r.print(), err
	}
	if len(value) != 0 { // of kindOwned or kindDue
		return "", fmt.Errorf("stream: an index has a value")
	}
	return "-", nil
}

// printEntries describes an entry or a block. rest is its key after the kind.
func printEntries(rest, value []byte) (string, error) {
	last, several, _ := parseEntryKey(rest)
	if !several {
		return printEntry(value)
	}
	var b block
	if err := b.decode(last, value); err != nil {
		return "", err
	}
	texts := make([]string, len(b.ids))
	for i, id := range b.ids {
		text, err := printEntry(b.values[i])
		if err != nil {
			return "", err
		}
		texts[i] = id.String() + " " + text
	}
	return strings.Join(texts, "; "), nil
}

func printEntry(value []byte) (string, error) {
	words, err := entryWords(value)
	if err != nil {
		return "", err
	}
	var b strings.Builder
	for i := 0; i < len(words); i += 2 {
		if i > 0 {
			b.WriteByte(' ')
		}
		fmt.Fprintf(&b, "%q=%q", words[i], words[i+1])
	}
	if atMS := endOf(value); atMS != 0 {
		fmt.Fprintf(&b, " endMS=%d", atMS)
	}
	return b.String(), nil
}

func (c *chunk) print() string {
	return fmt.Sprintf("last=%v total=%d live=%d bytes=%d fields=%016x", c.Last, c.Total, c.Live, c.Bytes, c.Fields)
}

// PrintMeta implements keyspace.Value.
func (h *Head) PrintMeta() string {
	rest := ""
	if h.trimmed.count > 0 {
		rest = fmt.Sprintf(" trimmed=[count=%d from=%v]", h.trimmed.count, h.trimmed.from)
	}
	if !h.span.none() {
		rest += fmt.Sprintf(" span=%d-%d", h.span.ms, h.span.seq)
	}
	if h.span.ms > 0 {
		rest += fmt.Sprintf(" wide=[%v %v]", h.span.from, h.span.to)
	}
	if g := h.garbage; g != (garbageHead{}) {
		rest += fmt.Sprintf(" garbage=[dueMS=%d from=%v to=%v]", g.dueMS, g.from, g.to)
	}
	if h.Fence != 0 {
		rest += fmt.Sprintf(" fence=%d", h.Fence)
	}
	if h.draft {
		rest += " draft"
	}
	if h.AgendaMS != 0 {
		rest += fmt.Sprintf(" agendaMS=%d", h.AgendaMS)
	}
	if h.ends.count > 0 {
		rest += h.ends.print()
	}
	if len(h.tend.from) > 0 {
		rest += fmt.Sprintf(" tend=%q,%d", h.tend.from, h.tend.nextMS)
	}
	if h.sched.last > 0 {
		rest += h.sched.print()
	}
	if h.compaction != (compaction{}) {
		rest += h.compaction.print()
	}
	rest += h.policy.print() + h.part.print() + h.tier.print() + h.removed.print() + h.rests.print() + h.spared.print()
	m := &h.IDMP
	return fmt.Sprintf(" added=%d last=%v maxDeleted=%v first=%v lastEntry=%v groups=%d nextGID=%d pending=%d nodes=%d "+
		"tail=[%v %s] idmp=[seconds=%d maxSize=%d pids=%d iids=%d added=%d duplicates=%d nextSeq=%d oldestSeq=%d newestMS=%d]",
		h.Added, h.Last, h.MaxDeleted, h.First, h.LastEntry, h.GroupCount, h.NextGID, h.Pending, h.Chunks,
		h.Tail.First, h.Tail.print(), m.Seconds, m.MaxSize, m.PIDs, m.IIDs, m.Added, m.Duplicates, m.NextSeq, m.OldestSeq, m.NewestMS) + rest
}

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
