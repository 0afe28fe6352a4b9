package store

import (
	"encoding/binary"
	"fmt"
	"strings"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// PrintKey describes the key of any record of this package.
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

func (c *Chunk) Print() string {
	return fmt.Sprintf("last=%v total=%d live=%d bytes=%d fields=%016x", c.Last, c.Total, c.Live, c.Bytes, c.Fields)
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
	rest += h.Policy.print() + h.Part.Print() + h.Tier.print() + h.Removed.print() + h.Rests.print() + h.Spared.print()
	m := &h.IDMP
	return fmt.Sprintf(" added=%d last=%v maxDeleted=%v first=%v lastEntry=%v groups=%d nextGID=%d pending=%d nodes=%d "+
		"tail=[%v %s] idmp=[seconds=%d maxSize=%d pids=%d iids=%d added=%d duplicates=%d nextSeq=%d oldestSeq=%d newestMS=%d]",
		h.Added, h.Last, h.MaxDeleted, h.First, h.LastEntry, h.GroupCount, h.NextGID, h.Pending, h.Chunks,
		h.Tail.First, h.Tail.Print(), m.Seconds, m.MaxSize, m.PIDs, m.IIDs, m.Added, m.Duplicates, m.NextSeq, m.OldestSeq, m.NewestMS) + rest
}

func (g *Gaps) Print() string {
	if g.None() {
		return "all deleted"
	}
	text := fmt.Appendf(nil, "live=%v…%v", g.Live.From, g.Live.To)
	for _, s := range g.Between {
		text = fmt.Appendf(text, " (%v %v)", s.From, s.To)
	}
	return string(text)
}

// print describes t, which may be nil, as a part of its head.
func (t *TierHead) print() string {
	if t == nil {
		return ""
	}
	text := fmt.Sprintf(" tier=[number=%d entries=%d bytes=%d segments=%d from=%v firstEnd=%v last=%v deletedMS=%d rewriteFrom=%v wanted=%t draining=%t]",
		t.Number, t.Entries, t.Bytes, t.Segments, t.From, t.FirstEnd, t.Last, t.DeletedMS, t.RewriteFrom, t.Wanted, t.Draining)
	if u := &t.Upload; u.Object != "" {
		text += fmt.Sprintf(" upload=[%q %v…%v deleted=%v…%v rewrite=%t]", u.Object, u.From, u.To, u.Deleted.From, u.Deleted.To, u.Rewrite)
	}
	return text
}

// printHalves shows an ID with the names of its halves. A comparison with an earlier release depends on this text.
func printHalves(id streamid.ID, separator string) string {
	return fmt.Sprintf("{MS:%d%sSeq:%d}", id.MS, separator, id.Seq)
}

func (p ClaimPlace) print() string {
	return fmt.Sprintf("{due:%d,id:%s}", p.Due, printHalves(p.ID, ","))
}

// print shows the parts of u that are set.
func (u *LimitUsage) print() string {
	var parts []string
	if u.Ownerless != 0 {
		parts = append(parts, fmt.Sprintf("ownerless:%d", u.Ownerless))
	}
	for _, s := range u.Window {
		parts = append(parts, fmt.Sprintf("window:{atMS:%d,count:%d}", s.AtMS, s.Count))
	}
	for kind, l := range u.Loans {
		if l != (protocol.Loan{}) {
			parts = append(parts, fmt.Sprintf("loan:{kind:%d,lent:%d,first:%d,excess:%d,wanted:%d,grownMS:%d,askedMS:%d}",
				kind, l.Lent, l.First, l.Excess, l.Wanted, l.GrownMS, l.AskedMS))
		}
	}
	if u.Timeouts.NextMS != 0 {
		parts = append(parts, "timeouts:"+u.Timeouts.print())
	}
	if u.Allowances != (allowances{}) {
		parts = append(parts, "allowances:"+u.Allowances.print())
	}
	if u.Ledger.Number != 0 {
		parts = append(parts, "ledger:"+u.Ledger.print())
	}
	if u.RecountMS != 0 {
		parts = append(parts, fmt.Sprintf("recountMS:%d", u.RecountMS))
	}
	return strings.Join(parts, ",")
}

func (t *Timeouts) print() string {
	text := fmt.Sprintf("nextMS:%d,jumpedMS:%d,lagMS:%d,lagUntilMS:%d", t.NextMS, t.JumpedMS, t.LagMS, t.LagUntilMS)
	for _, at := range t.Cursors {
		text += ",cursor:" + at.print()
	}
	return "{" + text + "}"
}

func (a *allowances) print() string {
	text := fmt.Sprintf("since:%d,askedMS:%d", a.Since, a.AskedMS)
	for kind, r := range a.Refused {
		text += fmt.Sprintf(",of:%s,refused:{firstMS:%d,lastMS:%d,gapMS:%d,untilMS:%d,keeps:%t}",
			a.Of[kind].print(), r.FirstMS, r.LastMS, r.GapMS, r.UntilMS, r.Keeps)
	}
	return "{" + text + "}"
}

func (a Allowance) print() string {
	return fmt.Sprintf("{allowed:%d,wanted:%d,over:%d,scarce:%t}", a.Allowed, a.Told.Wanted, a.Told.Over, a.Scarce)
}

func (l *Ledger) print() string {
	text := fmt.Sprintf("number:%d,stale:%t", l.Number, l.Stale)
	for _, t := range l.Turns {
		text += fmt.Sprintf(",turn:{first:%d,endMS:%d}", t.First, t.EndMS)
	}
	for _, a := range l.Accounts {
		text += fmt.Sprintf(",account:{known:%t,asks:%t,underWay:%t", a.Known, a.Asks, a.UnderWay)
		for kind, of := range a.Of {
			text += fmt.Sprintf(",of:%s,held:%d", of.print(), a.Held[kind])
		}
		text += "}"
	}
	return "{" + text + "}"
}

func (e *EndsHead) print() string {
	return fmt.Sprintf(" ends={count:%d first:%s sweep:%s again:%t}", e.Count, e.First.print(), e.Sweep.print(), e.Again)
}

func (e EntryEnd) print() string {
	return fmt.Sprintf("{atMS:%d id:%s}", e.AtMS, printHalves(e.ID, " "))
}

func (s *SchedHead) print() string {
	return fmt.Sprintf(" sched={last:%d count:%d repeating:%d bytes:%d first:%s stuckUntilMS:%d}",
		s.Last, s.Count, s.Repeating, s.Bytes, printHalves(s.First, " "), s.StuckUntilMS)
}

func (c *Compaction) print() string {
	return fmt.Sprintf(" compaction={field:%s keys:%d walking:%t sweeping:%t walk:%s sweep:%s}",
		c.Field, c.Keys, c.Walking, c.Sweeping, printHalves(c.Walk, " "), printHalves(c.Sweep, " "))
}

func (a *AgesHead) print() string {
	marks := make([]string, len(a.Marks))
	for i, m := range a.Marks {
		marks[i] = fmt.Sprintf("{{%d %d} {%d %d} %d}", m.First.MS, m.First.Seq, m.Last.MS, m.Last.Seq, m.AtMS)
	}
	return fmt.Sprintf("{%t %v}", a.On, marks)
}
