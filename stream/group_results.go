package streams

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
	maxResults = 4096
	// Spans above maxSmallSpans bytes count toward maxLargeSpans, which is above those of any one read.
	maxSmallSpans = 256
	maxLargeSpans = 1 << 20
)

// consumerResults is the bit in the version of a consumer's record that says that readResults follow. It needs level.RecalledReads.
const consumerResults = 16

// readResults is what the latest reads of a consumer have delivered from one stream; see group_recall.go. The next attempt of a session
// replaces its result, so a consumer with one connection mostly has one.
//
//	+-------------------+------------------+----------------+---------+
//	| forgotten uvarint | expiredMS varint | number uvarint | results |
//	+-------------------+------------------+----------------+---------+
//
//	a result:  session u64 | serial u64 | atMS varint | count uvarint | spans: length uvarint, bytes
type readResults struct {
	list       []readResult // by session; a session has several only if its attempt has named the stream several times
	forgotten  uint64       // the greatest serial of a result with entries that was dropped before its session went on
	expiredMS  int64        // when expire has last gone through the list
	largeBytes int          // the sum over the list; not stored
}

// readResult is the entries that one attempt has delivered.
type readResult struct {
	attempt command.Attempt
	atMS    int64
	count   uint64 // of the entries; zero: the result only fences the attempt
	spans   []byte // see spanList; empty if they were dropped
}

func (r *readResult) largeBytes() int {
	if len(r.spans) <= maxSmallSpans {
		return 0
	}
	return len(r.spans)
}

func (l *readResults) isZero() bool { return len(l.list) == 0 && l.forgotten == 0 }

// ofSession returns the indexes [from, to) of a session's results.
func (l *readResults) ofSession(session uint64) (from, to int) {
	from, _ = slices.BinarySearchFunc(l.list, session, func(r readResult, s uint64) int { return cmp.Compare(r.attempt.Session, s) })
	to = from
	for to < len(l.list) && l.list[to].attempt.Session == session {
		to++
	}
	return from, to
}

// has reports whether an attempt has a result.
func (l *readResults) has(a command.Attempt) bool {
	results, _ := l.of(a)
	return len(results) > 0
}

// of returns the results of an attempt. known is false if it may have had some that are forgotten.
func (l *readResults) of(a command.Attempt) (results []readResult, known bool) {
	from, to := l.ofSession(a.Session)
	if from == to {
		return nil, a.Serial > l.forgotten
	}
	serial := l.list[from].attempt.Serial
	if serial == a.Serial {
		return l.list[from:to], true
	}
	return nil, serial < a.Serial // a result of a would have replaced that one
}

// supersede replaces the results of the earlier attempts in the session of a.
func (l *readResults) supersede(a command.Attempt, with ...readResult) {
	from, to := l.ofSession(a.Session)
	if from < to && l.list[from].attempt == a {
		from = to
	}
	for i := from; i < to; i++ {
		l.largeBytes -= l.list[i].largeBytes()
	}
	l.list = slices.Replace(l.list, from, to, with...)
}

// put adds a result.
func (l *readResults) put(r readResult) {
	l.supersede(r.attempt, r)
	l.largeBytes += r.largeBytes()
	for len(l.list) > maxResults || l.largeBytes > maxLargeSpans {
		oldest := slices.MinFunc(l.list, func(a, b readResult) int { return cmp.Compare(a.atMS, b.atMS) }).attempt
		l.forget(func(r *readResult) bool { return r.attempt == oldest })
	}
}

// expire forgets the old results, at most once in a second. The clock may have been set back.
func (l *readResults) expire(nowMS int64) {
	if l.isZero() { // it has no stored time
		l.expiredMS = 0
	}
	if max(nowMS-l.expiredMS, l.expiredMS-nowMS) < 1000 {
		return
	}
	l.expiredMS = nowMS
	l.forget(func(r *readResult) bool { return max(nowMS-r.atMS, r.atMS-nowMS) > resultLifeMS })
}

// forget drops the results for which f is true.
func (l *readResults) forget(f func(*readResult) bool) {
	kept := l.list[:0]
	for i := range l.list {
		r := &l.list[i]
		if !f(r) {
			kept = append(kept, *r)
			continue
		}
		l.largeBytes -= r.largeBytes()
		if r.count > 0 {
			l.forgotten = max(l.forgotten, r.attempt.Serial)
		}
	}
	clear(l.list[len(kept):])
	l.list = kept
}

// size returns about the bytes that append adds.
func (l *readResults) size() int { return 56*len(l.list) + l.largeBytes }

func (l *readResults) append(b []byte) []byte {
	b = binary.AppendUvarint(b, l.forgotten)
	b = binary.AppendVarint(b, l.expiredMS)
	b = binary.AppendUvarint(b, uint64(len(l.list)))
	for i := range l.list {
		r := &l.list[i]
		b = r.attempt.Append(b)
		b = binary.AppendVarint(b, r.atMS)
		b = binary.AppendUvarint(b, r.count)
		b = wire.AppendBytes(b, r.spans)
	}
	return b
}

func readReadResults(r *keyspace.Reader) readResults {
	l := readResults{forgotten: r.Uvarint(), expiredMS: r.Varint()}
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		result := readResult{attempt: command.Attempt{Session: r.U64(), Serial: r.U64()}, atMS: r.Varint(), count: r.Uvarint()}
		result.spans = append([]byte(nil), r.Bytes()...)
		l.list = append(l.list, result)
		l.largeBytes += result.largeBytes()
	}
	return l
}

// print shows l in words; nothing if it is zero.
func (l *readResults) print() string {
	if l.isZero() {
		return ""
	}
	b := fmt.Appendf(nil, " forgotten=%d expiredMS=%d", l.forgotten, l.expiredMS)
	for _, r := range l.list {
		b = fmt.Appendf(b, " result=[%016x/%d atMS=%d count=%d", r.attempt.Session, r.attempt.Serial, r.atMS, r.count)
		err := eachSpan(r.spans, func(s idSpan) error {
			b = fmt.Appendf(b, " %v..%v", s.first, s.last)
			return nil
		})
		if err != nil {
			b = append(b, " ?"...)
		}
		b = append(b, ']')
	}
	return string(b)
}

// idSpan is a part of a reply: all entries of the stream from first to last.
type idSpan struct {
	first, last ID
	again       bool // it is one entry that was pending before
	// idleMS and deliveries are the columns that CLAIM adds. They are zero unless again is set.
	idleMS, deliveries int64
}

// spanList encodes the entries of a reply, in their order. A batch of consecutive new entries is one span.
//
//	+-------+----------------+-----------+------------------------------------+-----------------------------------+
//	| kind  | first: ms      | first:    | only spanRange: last: ms uvarint   | only spanAgain: idleMS varint,    |
//	| u8    | varint         | seq uvar. | after first's, seq uvarint         | deliveries varint                 |
//	+-------+----------------+-----------+------------------------------------+-----------------------------------+
//
// The ms of first is the difference from that of the span before.
type spanList struct {
	count    int    // of the entries
	open     idSpan // the last span, which is not in b
	b        []byte
	beforeMS uint64
}

// The kinds of spans.
const (
	spanSingle = iota
	spanRange
	spanAgain
)

// add begins a span with one entry.
func (l *spanList) add(s idSpan) {
	if l.count > 0 {
		l.closeSpan()
	}
	l.open = s
	l.count++
}

func (l *spanList) closeSpan() {
	s, kind := &l.open, byte(spanSingle)
	if s.again {
		kind = spanAgain
	} else if s.first != s.last {
		kind = spanRange
	}
	b := append(slices.Grow(l.b, 16), kind)
	b = binary.AppendVarint(b, int64(s.first.MS-l.beforeMS))
	b = binary.AppendUvarint(b, s.first.Seq)
	switch kind {
	case spanRange:
		b = binary.AppendUvarint(b, s.last.MS-s.first.MS)
		b = binary.AppendUvarint(b, s.last.Seq)
	case spanAgain:
		b = binary.AppendVarint(b, s.idleMS)
		b = binary.AppendVarint(b, s.deliveries)
	}
	l.b = b
	l.beforeMS = s.first.MS
}

// finish returns the spans of a reply with so many entries, or nil if they are not all listed.
func (l *spanList) finish(entries int) []byte {
	if l.count != entries {
		return nil
	}
	l.closeSpan()
	return l.b
}

// eachSpan calls f on the spans that a spanList has encoded, until f fails.
func eachSpan(b []byte, f func(idSpan) error) error {
	r := keyspace.NewReader(b)
	for ms := uint64(0); len(r.Rest) > 0; {
		kind := r.U8()
		ms += uint64(r.Varint())
		s := idSpan{first: ID{MS: ms, Seq: r.Uvarint()}, again: kind == spanAgain}
		s.last = s.first
		switch kind {
		case spanRange:
			s.last = ID{MS: ms + r.Uvarint(), Seq: r.Uvarint()}
		case spanAgain:
			s.idleMS = r.Varint()
			s.deliveries = r.Varint()
		}
		if r.Bad || kind > spanAgain {
			return fmt.Errorf("stream: %d bytes are no spans of a read", len(b))
		}
		if err := f(s); err != nil {
			return err
		}
	}
	return nil
}
