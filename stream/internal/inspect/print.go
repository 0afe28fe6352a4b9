package inspect

import (
	"encoding/binary"
	"fmt"
	"strings"

	"millrace/internal/base/wire"
	"millrace/internal/format/cold"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/internal/store"
	"millrace/stream/internal/tier"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// SystemRecords describes the system keys of cleanups and of tiered storage.
var SystemRecords = keyspace.SystemRecords{
	Tags:     []byte{kv.SystemCleanup, kv.SystemSegment, kv.SystemGarbage, kv.SystemOrphans, kv.SystemTierHint, kv.SystemLoaded, kv.SystemBlock},
	PrintKey: store.PrintKey,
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

// PrintValueRecord describes a record of a value: the kind in its key, the rest of the key, and
// its value.
func PrintValueRecord(kind byte, rest, value []byte) (string, error) {
	switch kind {
	case store.KindGroup, store.KindName, store.KindConsumer, store.KindPending, store.KindOwned, store.KindDue:
		return printGroupValue(kind, rest, value)
	case store.KindOrder:
		return store.PrintOrderValue(rest, value)
	case store.KindIID, store.KindIIDOrder, store.KindIIDAge, store.KindProducer:
		return store.PrintIDMPRecord(&store.Head{}, kind, value)
	case store.KindLayout:
		return printLayout(value)
	case store.KindRetry:
		if len(value) != 0 {
			return "", fmt.Errorf("stream: the key of a retry policy has a value")
		}
		return "-", nil
	case store.KindScheduled:
		s, err := protocol.DecodeScheduled(value)
		return printScheduled(s), err
	case store.KindRepeating, store.KindNewest:
		id, err := protocol.StoredID(value)
		return id.String(), err
	case store.KindEnd:
		if _, ok := store.EndOfKey(rest); !ok || len(value) != 0 {
			return "", fmt.Errorf("stream: deadline of an entry with %d bytes in the key and %d in the value", len(rest), len(value))
		}
		return "-", nil
	case store.KindEntry:
		return printEntries(rest, value)
	case store.KindHoles:
		d, err := store.DecodeHoles(value)
		return d.Print(), err
	case store.KindGaps:
		g, err := store.DecodeGaps(value)
		return g.Print(), err
	case store.KindChunk:
		if len(rest) != streamid.Size {
			return "", fmt.Errorf("stream: chunk key of %d bytes", len(rest))
		}
		c, err := store.DecodeChunk(store.IDOfKey(rest), value)
		return c.Print(), err
	}
	return "", fmt.Errorf("stream: unknown kind %q", kind)
}

// CheckValueRecord returns an error if a record cannot be decoded. It takes the arguments of [PrintValueRecord], but
// does not format entries, which are most of the records.
func CheckValueRecord(kind byte, rest, value []byte) (err error) {
	if kind == store.KindEntry {
		_, err = checkedBlock(rest, value)
	} else {
		_, err = PrintValueRecord(kind, rest, value)
	}
	return err
}

// printGroupValue describes the value of a group or of one of its parts. rest is the key
// after the kind.
func printGroupValue(kind byte, rest, value []byte) (string, error) {
	switch kind {
	case store.KindGroup:
		g, err := store.DecodeGroup(rest, value)
		if err != nil {
			return "", err
		}
		return fmt.Sprintf("gid=%d delivered=%v entriesRead=%d pending=%d consumers=%d nextCID=%d released=%d minPending=%v maxPending=%v minDue=%#x,%v loose=%d%s",
			g.GID, g.Delivered, g.EntriesRead, g.Pending, g.Consumers, g.NextCID, g.Released, g.MinPending, g.MaxPending, g.MinDue, g.MinDueID, g.Loose,
			g.PrintClaimFrom()+g.PrintLeftovers()+g.Wait.Print()+g.Retry.Print()+g.Order.Print()+g.Local.Print()+g.Misses.Print()), nil
	case store.KindName:
		if len(value) != 8 {
			return "", fmt.Errorf("stream: number of a consumer of %d bytes", len(value))
		}
		return fmt.Sprintf("cid=%d", binary.BigEndian.Uint64(value)), nil
	case store.KindConsumer:
		c, err := store.DecodeConsumer(value)
		if err != nil {
			return "", err
		}
		return fmt.Sprintf("%q cid=%d seenMS=%d activeMS=%d pending=%d minOwned=%v loose=%d%s",
			c.Name, c.CID, c.SeenMS, c.ActiveMS, c.Pending, c.MinOwned, c.Loose, c.Results.Print()+c.Hand.Print()), nil
	case store.KindPending:
		if len(rest) < streamid.Size {
			return "", fmt.Errorf("stream: key of a run with %d bytes after the kind", len(rest))
		}
		var r store.Run
		err := r.Decode(store.IDOfKey(rest), value)
		return r.Print(), err
	}
	if len(value) != 0 { // of store.KindOwned or store.KindDue
		return "", fmt.Errorf("stream: an index has a value")
	}
	return "-", nil
}

// printEntries describes an entry or a block. rest is its key after the kind.
func printEntries(rest, value []byte) (string, error) {
	last, several, _ := store.ParseEntryKey(rest)
	if !several {
		return printEntry(value)
	}
	var b store.Block
	if err := b.Decode(last, value); err != nil {
		return "", err
	}
	texts := make([]string, len(b.IDs))
	for i, id := range b.IDs {
		text, err := printEntry(b.Values[i])
		if err != nil {
			return "", err
		}
		texts[i] = id.String() + " " + text
	}
	return strings.Join(texts, "; "), nil
}

// printLayout describes the layout of a partitioned stream.
func printLayout(value []byte) (string, error) {
	l, err := partition.DecodeLayout(value)
	if err != nil {
		return "", err
	}
	text := fmt.Sprintf("%q field=%q number=%d version=%d salts=%v earlier=%v", l.Name, l.Field, l.Number, l.Version, l.Salts, l.Earlier)
	if o := l.Origin; o != nil {
		text += fmt.Sprintf(" origin=[salt=%d cut=%v tickets=%d gone=%t]", o.Salt, protocol.CutIn(l), o.Tickets, o.Gone)
	}
	return text, nil
}

// printTierValue describes the value of a system key of tiered storage.
func printTierValue(key, value []byte) (string, error) {
	switch key[4] {
	case kv.SystemSegment:
		return printSegment(key, value)
	case kv.SystemGarbage:
		g, err := tier.DecodeGarbage(key, value)
		return fmt.Sprintf("garbage %q bornMS=%d diedMS=%d size=%d", g.Object, g.BornMS, g.DiedMS, g.Size), err
	case kv.SystemOrphans:
		o, err := tier.DecodeOrphans(key, value)
		return fmt.Sprintf("orphans from=%x number=%d diedMS=%d", o.From, o.Number, o.DiedMS), err
	case kv.SystemTierHint:
		r := keyspace.NewReader(value)
		deletedMS := r.Uvarint()
		return fmt.Sprintf("hint deletedMS=%d", deletedMS), r.Err("hint", key[tier.SystemKeyLen:])
	case kv.SystemLoaded:
		l, err := store.DecodeLoaded(value)
		var b strings.Builder
		for _, block := range l.Blocks {
			fmt.Fprintf(&b, " [%s atMS=%d]", printRef(block.Ref), block.AtMS)
		}
		return "loaded" + b.String(), err
	}
	r := wire.Reader{Rest: key[tier.SystemKeyLen:]}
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
	case !ok || len(s.Rows) == 0 || store.LastOf(&s) != last:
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

// segmentOfKey returns the number and the ID in the key of a segment.
func segmentOfKey(key []byte) (number uint64, last streamid.ID, ok bool) {
	if len(key) != tier.SystemKeyLen+8+streamid.Size {
		return 0, streamid.ID{}, false
	}
	return binary.BigEndian.Uint64(key[tier.SystemKeyLen:]), store.IDOfKey(key), true
}

func printEntry(value []byte) (string, error) {
	words, err := protocol.EntryWords(value)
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
	if atMS := store.EndOf(value); atMS != 0 {
		fmt.Fprintf(&b, " endMS=%d", atMS)
	}
	return b.String(), nil
}

func printScheduled(s *protocol.Scheduled) string {
	entry, _ := printEntry(s.Entry) // Check finds an entry that cannot be read
	return fmt.Sprintf("name=%q everyMS=%d times=%x untilMS=%d ttlMS=%d endMS=%d %s", s.Name, s.EveryMS, s.Times, s.UntilMS, s.TTLMS, s.EndMS, entry)
}
