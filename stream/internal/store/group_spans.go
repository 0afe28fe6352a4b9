package store

import (
	"encoding/binary"
	"fmt"
	"slices"

	"millrace/internal/keyspace"
	"millrace/stream/streamid"
)

// IDSpan is a part of a reply: all entries of the stream from First to Last.
type IDSpan struct {
	First, Last streamid.ID
	Again       bool // it is one entry that was pending before
	// IdleMS and Deliveries are the columns that CLAIM adds. They are zero unless Again is set.
	IdleMS, Deliveries int64
}

// SpanList encodes the entries of a reply, in their order. A batch of consecutive new entries is one span.
//
//	+-------+----------------+-----------+------------------------------------+-----------------------------------+
//	| kind  | first: ms      | first:    | only spanRange: last: ms uvarint   | only spanAgain: idleMS varint,    |
//	| u8    | varint         | seq uvar. | after first's, seq uvarint         | deliveries varint                 |
//	+-------+----------------+-----------+------------------------------------+-----------------------------------+
//
// The ms of first is the difference from that of the span before.
type SpanList struct {
	Count    int    // of the entries
	Open     IDSpan // the last span, which is not in b
	b        []byte
	beforeMS uint64
}

// The kinds of spans.
const (
	spanSingle = iota
	spanRange
	spanAgain
)

// Add begins a span with one entry.
func (l *SpanList) Add(s IDSpan) {
	if l.Count > 0 {
		l.closeSpan()
	}
	l.Open = s
	l.Count++
}

func (l *SpanList) closeSpan() {
	s, kind := &l.Open, byte(spanSingle)
	if s.Again {
		kind = spanAgain
	} else if s.First != s.Last {
		kind = spanRange
	}
	b := append(slices.Grow(l.b, 16), kind)
	b = binary.AppendVarint(b, int64(s.First.MS-l.beforeMS))
	b = binary.AppendUvarint(b, s.First.Seq)
	switch kind {
	case spanRange:
		b = binary.AppendUvarint(b, s.Last.MS-s.First.MS)
		b = binary.AppendUvarint(b, s.Last.Seq)
	case spanAgain:
		b = binary.AppendVarint(b, s.IdleMS)
		b = binary.AppendVarint(b, s.Deliveries)
	}
	l.b = b
	l.beforeMS = s.First.MS
}

// Finish returns the spans of a reply with so many entries, or nil if they are not all listed.
func (l *SpanList) Finish(entries int) []byte {
	if l.Count != entries {
		return nil
	}
	l.closeSpan()
	return l.b
}

// EachSpan calls f on the spans that a SpanList has encoded, until f fails.
func EachSpan(b []byte, f func(IDSpan) error) error {
	r := keyspace.NewReader(b)
	for ms := uint64(0); len(r.Rest) > 0; {
		kind := r.U8()
		ms += uint64(r.Varint())
		s := IDSpan{First: streamid.ID{MS: ms, Seq: r.Uvarint()}, Again: kind == spanAgain}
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
