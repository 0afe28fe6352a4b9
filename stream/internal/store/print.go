package store

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/streamid"
)

// PrintKey describes the key of any record of a stream.
func PrintKey(key []byte) string {
	if tag, _ := keyspace.SystemTag(key); tag != kv.SystemCleanup {
		return keyspace.PrintKey(key, PrintValueKey)
	}
	name, group, ok := ParseCleanupKey(key)
	if !ok {
		return fmt.Sprintf("?%x", key)
	}
	return fmt.Sprintf("cleanup slot=%d %q %q", binary.BigEndian.Uint16(key), name, group)
}

// PrintValueKey describes the key of a record of a value; rest is the key after the kind.
func PrintValueKey(kind byte, at string, rest []byte) (text string, ok bool) {
	u64 := func(i int) uint64 { return binary.BigEndian.Uint64(rest[i:]) }
	switch {
	case (kind == KindEntry || kind == KindChunk) && len(rest) == streamid.Size:
		what := "entry "
		if kind == KindChunk {
			what = "node " // the word in dumps and in the scripts of testdata
		}
		return what + at + " " + IDOfKey(rest).String(), true
	case kind == KindEntry && len(rest) == streamid.Size+1 && rest[streamid.Size] == blockSuffix:
		return "block " + at + " " + streamid.FromBytes(rest).String(), true
	case kind == KindHoles && len(rest) == streamid.Size:
		return "holes " + at + " " + IDOfKey(rest).String(), true
	case kind == KindGaps && len(rest) == streamid.Size:
		return "gaps " + at + " " + IDOfKey(rest).String(), true
	case kind == KindGroup:
		return fmt.Sprintf("group %s %q", at, rest), true
	case kind == KindScheduled && len(rest) == streamid.Size:
		return fmt.Sprintf("scheduled %s @%v", at, IDOfKey(rest)), true
	case kind == KindRepeating:
		return fmt.Sprintf("repeating %s %q", at, rest), true
	case kind == KindNewest:
		return fmt.Sprintf("newest %s %x", at, rest), true
	case kind == KindLayout && len(rest) == 0:
		return "layout " + at, true
	case kind == KindRetry:
		return fmt.Sprintf("retry %s %q", at, rest), true
	case kind == KindName && len(rest) >= 8:
		return fmt.Sprintf("consumer-name %s gid=%d %q", at, u64(0), rest[8:]), true
	case kind == KindConsumer && len(rest) == 16:
		return fmt.Sprintf("consumer %s gid=%d cid=%d", at, u64(0), u64(8)), true
	case kind == KindPending && len(rest) == 8+streamid.Size:
		return fmt.Sprintf("pending %s gid=%d %v", at, u64(0), IDOfKey(rest)), true
	case kind == KindOwned && len(rest) == 16+streamid.Size:
		return fmt.Sprintf("owned %s gid=%d cid=%d %v", at, u64(0), u64(8), IDOfKey(rest)), true
	case kind == KindDue && len(rest) == 16+streamid.Size:
		return fmt.Sprintf("due %s gid=%d due=%#x %v", at, u64(0), u64(8), IDOfKey(rest)), true
	}
	if k, ok := ParseOrderKey(rest); ok && kind == KindOrder {
		return "order " + at + " " + k.print(), true
	}
	if e, ok := EndOfKey(rest); ok && kind == KindEnd {
		return fmt.Sprintf("end %s %d %v", at, e.AtMS, e.ID), true
	}
	if what, which, ok := printIDMPKey(kind, rest); ok {
		return what + " " + at + " " + which, true
	}
	return "", false
}

// PrintMeta implements keyspace.Value.
func (h *Head) PrintMeta() string {
	rest := ""
	if h.Trimmed.Count > 0 {
		rest = fmt.Sprintf(" trimmed=[count=%d from=%v]", h.Trimmed.Count, h.Trimmed.From)
	}
	if !h.Span.None() {
		rest += fmt.Sprintf(" span=%d-%d", h.Span.ms, h.Span.seq)
	}
	if h.Span.ms > 0 {
		rest += fmt.Sprintf(" wide=[%v %v]", h.Span.from, h.Span.to)
	}
	if g := h.Garbage; g != (garbageHead{}) {
		rest += fmt.Sprintf(" garbage=[dueMS=%d from=%v to=%v]", g.DueMS, g.From, g.To)
	}
	if h.Fence != 0 {
		rest += fmt.Sprintf(" fence=%d", h.Fence)
	}
	if h.Draft {
		rest += " draft"
	}
	if h.AgendaMS != 0 {
		rest += fmt.Sprintf(" agendaMS=%d", h.AgendaMS)
	}
	if h.Ends.Count > 0 {
		rest += h.Ends.print()
	}
	if len(h.Tend.From) > 0 {
		rest += fmt.Sprintf(" tend=%q,%d", h.Tend.From, h.Tend.NextMS)
	}
	if h.Sched.Last > 0 {
		rest += h.Sched.print()
	}
	if h.Compaction != (Compaction{}) {
		rest += h.Compaction.print()
	}
	rest += h.Policy.print() + h.Part.Print() + h.Tier.print() + h.Removed.print() + h.Rests.print() + h.Spared.print() + h.Lowered.print()
	m := &h.IDMP
	return fmt.Sprintf(" added=%d last=%v maxDeleted=%v first=%v lastEntry=%v groups=%d nextGID=%d pending=%d nodes=%d "+
		"tail=[%v %s] idmp=[seconds=%d maxSize=%d pids=%d iids=%d added=%d duplicates=%d nextSeq=%d oldestSeq=%d newestMS=%d]",
		h.Added, h.Last, h.MaxDeleted, h.First, h.LastEntry, h.GroupCount, h.NextGID, h.Pending, h.Chunks,
		h.Tail.First, h.Tail.Print(), m.Seconds, m.MaxSize, m.PIDs, m.IIDs, m.Added, m.Duplicates, m.NextSeq, m.OldestSeq, m.NewestMS) + rest
}

// printHalves shows an ID with the names of its halves. A comparison with an earlier release depends on this text.
func printHalves(id streamid.ID, separator string) string {
	return fmt.Sprintf("{MS:%d%sSeq:%d}", id.MS, separator, id.Seq)
}
