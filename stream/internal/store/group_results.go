package store

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
)

// The bounds of one consumer's results. Beyond them the oldest are forgotten, and their recalls end in doubt.
const (
	// resultLifeMS is several times as long as a router waits for a leader.
	resultLifeMS = 30_000
	// maxResults is the number of reads that may be under way with one consumer name, because each session has one result.
	maxResults    = 4096
	maxLargeSpans = 1 << 20
)

// Spans above maxSmallSpans bytes count toward maxLargeSpans, which is above those of any one read.
const maxSmallSpans = 256

// consumerResults is the bit in the version of a consumer's record that says that ReadResults follow. It needs level.RecalledReads.
const consumerResults = 16

// ReadResults is what the latest reads of a consumer have delivered from one stream; see groups/recall.go. The next attempt of a session
// replaces its result, so a consumer with one connection mostly has one.
//
//	+-------------------+------------------+----------------+---------+
//	| forgotten uvarint | expiredMS varint | number uvarint | results |
//	+-------------------+------------------+----------------+---------+
//
//	a result:  session u64 | serial u64 | AtMS varint | count uvarint | spans: length uvarint, bytes
type ReadResults struct {
	list       []ReadResult // by session; a session has several only if its attempt has named the stream several times
	forgotten  uint64       // the greatest serial of a result with entries that was dropped before its session went on
	expiredMS  int64        // when Expire has last gone through the list
	largeBytes int          // the sum over the list; not stored
}

// ReadResult is the entries that one attempt has delivered.
type ReadResult struct {
	Attempt command.Attempt
	AtMS    int64
	Count   uint64 // of the entries; zero: the result only fences the attempt
	Spans   []byte // see SpanList; empty if they were dropped
}

func (r *ReadResult) largeBytes() int {
	if len(r.Spans) <= maxSmallSpans {
		return 0
	}
	return len(r.Spans)
}

func (l *ReadResults) isZero() bool { return len(l.list) == 0 && l.forgotten == 0 }

// ofSession returns the indexes [from, to) of a session's results.
func (l *ReadResults) ofSession(session uint64) (from, to int) {
	from, _ = slices.BinarySearchFunc(l.list, session, func(r ReadResult, s uint64) int { return cmp.Compare(r.Attempt.Session, s) })
	to = from
	for to < len(l.list) && l.list[to].Attempt.Session == session {
		to++
	}
	return from, to
}

// Has reports whether an attempt has a result.
func (l *ReadResults) Has(a command.Attempt) bool {
	results, _ := l.Of(a)
	return len(results) > 0
}

// Of returns the results of an attempt. known is false if it may have had some that are forgotten.
func (l *ReadResults) Of(a command.Attempt) (results []ReadResult, known bool) {
	from, to := l.ofSession(a.Session)
	if from == to {
		return nil, a.Serial > l.forgotten
	}
	serial := l.list[from].Attempt.Serial
	if serial == a.Serial {
		return l.list[from:to], true
	}
	return nil, serial < a.Serial // a result of a would have replaced that one
}

// Supersede replaces the results of the earlier attempts in the session of a.
func (l *ReadResults) Supersede(a command.Attempt, with ...ReadResult) {
	from, to := l.ofSession(a.Session)
	if from < to && l.list[from].Attempt == a {
		from = to
	}
	for i := from; i < to; i++ {
		l.largeBytes -= l.list[i].largeBytes()
	}
	l.list = slices.Replace(l.list, from, to, with...)
}

// forget drops the results for which f is true.
func (l *ReadResults) forget(f func(*ReadResult) bool) {
	kept := l.list[:0]
	for i := range l.list {
		r := &l.list[i]
		if !f(r) {
			kept = append(kept, *r)
			continue
		}
		l.largeBytes -= r.largeBytes()
		if r.Count > 0 {
			l.forgotten = max(l.forgotten, r.Attempt.Serial)
		}
	}
	clear(l.list[len(kept):])
	l.list = kept
}

// size returns about the bytes that append adds.
func (l *ReadResults) size() int { return 56*len(l.list) + l.largeBytes }

func (l *ReadResults) append(b []byte) []byte {
	b = binary.AppendUvarint(b, l.forgotten)
	b = binary.AppendVarint(b, l.expiredMS)
	b = binary.AppendUvarint(b, uint64(len(l.list)))
	for i := range l.list {
		r := &l.list[i]
		b = r.Attempt.Append(b)
		b = binary.AppendVarint(b, r.AtMS)
		b = binary.AppendUvarint(b, r.Count)
		b = wire.AppendBytes(b, r.Spans)
	}
	return b
}

func readReadResults(r *keyspace.Reader) ReadResults {
	l := ReadResults{forgotten: r.Uvarint(), expiredMS: r.Varint()}
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		result := ReadResult{Attempt: command.Attempt{Session: r.U64(), Serial: r.U64()}, AtMS: r.Varint(), Count: r.Uvarint()}
		result.Spans = append([]byte(nil), r.Bytes()...)
		l.list = append(l.list, result)
		l.largeBytes += result.largeBytes()
	}
	return l
}

// dropLargeResult forgets the spans of the result to which p belongs, if they are many. p has just ended, so its reply has most
// likely arrived. Otherwise each further XACK would write these spans again.
func (tx *Tx) dropLargeResult(h *Head, g *Group, p PendingEntry) error {
	if p.CID == 0 {
		return nil
	}
	c, err := tx.ConsumerByCID(h, g, p.CID)
	if err != nil || c.Results.largeBytes == 0 {
		return err
	}
	belongs := func(r ReadResult) bool { return r.largeBytes() > 0 && r.AtMS == int64(p.Time) }
	if i := slices.IndexFunc(c.Results.list, belongs); i >= 0 {
		c.Results.largeBytes -= c.Results.list[i].largeBytes()
		c.Results.list[i].Spans = nil
		tx.ChangedConsumer(h, g, c)
	}
	return nil
}

// Put adds a result.
func (l *ReadResults) Put(r ReadResult) {
	l.Supersede(r.Attempt, r)
	l.largeBytes += r.largeBytes()
	for len(l.list) > maxResults || l.largeBytes > maxLargeSpans {
		oldest := slices.MinFunc(l.list, func(a, b ReadResult) int { return cmp.Compare(a.AtMS, b.AtMS) }).Attempt
		l.forget(func(r *ReadResult) bool { return r.Attempt == oldest })
	}
}

// Expire forgets the old results, at most once in a second. The clock may have been set back.
func (l *ReadResults) Expire(nowMS int64) {
	if l.isZero() { // it has no stored time
		l.expiredMS = 0
	}
	if max(nowMS-l.expiredMS, l.expiredMS-nowMS) < 1000 {
		return
	}
	l.expiredMS = nowMS
	l.forget(func(r *ReadResult) bool { return max(nowMS-r.AtMS, r.AtMS-nowMS) > resultLifeMS })
}

// Print shows l in words; nothing if it is zero.
func (l *ReadResults) Print() string {
	if l.isZero() {
		return ""
	}
	b := fmt.Appendf(nil, " forgotten=%d expiredMS=%d", l.forgotten, l.expiredMS)
	for _, r := range l.list {
		b = fmt.Appendf(b, " result=[%016x/%d atMS=%d count=%d", r.Attempt.Session, r.Attempt.Serial, r.AtMS, r.Count)
		err := EachSpan(r.Spans, func(s IDSpan) error {
			b = fmt.Appendf(b, " %v..%v", s.First, s.Last)
			return nil
		})
		if err != nil {
			b = append(b, " ?"...)
		}
		b = append(b, ']')
	}
	return string(b)
}
