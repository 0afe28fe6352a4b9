package groups

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// The bounds of one consumer's results. Beyond them the oldest are forgotten, and their recalls end in doubt.
const (
	// resultLifeMS is several times as long as a router waits for a leader.
	resultLifeMS = 30_000
	// maxResults is the number of reads that may be under way with one consumer name, because each session has one result.
	maxResults    = 4096
	maxLargeSpans = 1 << 20
)

// putResult adds a result.
func putResult(l *store.ReadResults, r store.ReadResult) {
	l.Supersede(r.Attempt, r)
	l.LargeBytes += r.LargeBytes()
	for len(l.List) > maxResults || l.LargeBytes > maxLargeSpans {
		oldest := slices.MinFunc(l.List, func(a, b store.ReadResult) int { return cmp.Compare(a.AtMS, b.AtMS) }).Attempt
		l.Forget(func(r *store.ReadResult) bool { return r.Attempt == oldest })
	}
}

// expireResults forgets the old results, at most once in a second. The clock may have been set back.
func expireResults(l *store.ReadResults, nowMS int64) {
	if l.IsZero() { // it has no stored time
		l.ExpiredMS = 0
	}
	if max(nowMS-l.ExpiredMS, l.ExpiredMS-nowMS) < 1000 {
		return
	}
	l.ExpiredMS = nowMS
	l.Forget(func(r *store.ReadResult) bool { return max(nowMS-r.AtMS, r.AtMS-nowMS) > resultLifeMS })
}

// PrintResults shows l in words; nothing if it is zero.
func PrintResults(l *store.ReadResults) string {
	if l.IsZero() {
		return ""
	}
	b := fmt.Appendf(nil, " forgotten=%d expiredMS=%d", l.Forgotten, l.ExpiredMS)
	for _, r := range l.List {
		b = fmt.Appendf(b, " result=[%016x/%d atMS=%d count=%d", r.Attempt.Session, r.Attempt.Serial, r.AtMS, r.Count)
		err := eachSpan(r.Spans, func(s store.IDSpan) error {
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

// The kinds of spans.
const (
	spanSingle = iota
	spanRange
	spanAgain
)

// addSpan begins a span with one entry.
func addSpan(l *store.SpanList, s store.IDSpan) {
	if l.Count > 0 {
		closeSpan(l)
	}
	l.Open = s
	l.Count++
}

func closeSpan(l *store.SpanList) {
	s, kind := &l.Open, byte(spanSingle)
	if s.Again {
		kind = spanAgain
	} else if s.First != s.Last {
		kind = spanRange
	}
	b := append(slices.Grow(l.B, 16), kind)
	b = binary.AppendVarint(b, int64(s.First.MS-l.BeforeMS))
	b = binary.AppendUvarint(b, s.First.Seq)
	switch kind {
	case spanRange:
		b = binary.AppendUvarint(b, s.Last.MS-s.First.MS)
		b = binary.AppendUvarint(b, s.Last.Seq)
	case spanAgain:
		b = binary.AppendVarint(b, s.IdleMS)
		b = binary.AppendVarint(b, s.Deliveries)
	}
	l.B = b
	l.BeforeMS = s.First.MS
}

// finishSpans returns the spans of a reply with so many entries, or nil if they are not all listed.
func finishSpans(l *store.SpanList, entries int) []byte {
	if l.Count != entries {
		return nil
	}
	closeSpan(l)
	return l.B
}

// eachSpan calls f on the spans that a store.SpanList has encoded, until f fails.
func eachSpan(b []byte, f func(store.IDSpan) error) error {
	r := keyspace.NewReader(b)
	for ms := uint64(0); len(r.Rest) > 0; {
		kind := r.U8()
		ms += uint64(r.Varint())
		s := store.IDSpan{First: streamid.ID{MS: ms, Seq: r.Uvarint()}, Again: kind == spanAgain}
		s.Last = s.First
		switch kind {
		case spanRange:
			s.Last = streamid.ID{MS: ms + r.Uvarint(), Seq: r.Uvarint()}
		case spanAgain:
			s.IdleMS = r.Varint()
			s.Deliveries = r.Varint()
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
