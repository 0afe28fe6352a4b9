package store

import (
	"encoding/binary"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// EndsHead is the part of a head about the keys of KindEnd, which list the entries with a deadline by time; see retention/entry_ttl.go.
//
//	+---------------+--------------------------------------------+
//	| count uvarint | only if that is not 0: first, sweep: each  |
//	|               | AtMS uvarint, id: short ID; again u8       |
//	+---------------+--------------------------------------------+
type EndsHead struct {
	Count uint64
	First EntryEnd // no key is before it
	Sweep EntryEnd // where retention.SweepEnds goes on; zero: it is not under way
	Again bool     // whether a new entry may have a key already, because XSETID has gone back
}

// EntryEnd is the deadline of an entry.
type EntryEnd struct {
	AtMS int64
	ID   streamid.ID
}

func (e *EndsHead) append(b []byte) []byte {
	b = binary.AppendUvarint(b, e.Count)
	if e.Count == 0 {
		return b
	}
	for _, end := range [...]EntryEnd{e.First, e.Sweep} {
		b = end.ID.AppendShort(binary.AppendUvarint(b, uint64(end.AtMS)))
	}
	if e.Again {
		return append(b, 1)
	}
	return append(b, 0)
}

func readEnds(r *keyspace.Reader) (e EndsHead) {
	if e.Count = r.Uvarint(); e.Count > 0 {
		e.First = EntryEnd{int64(r.Uvarint()), protocol.ReadShortID(r)}
		e.Sweep = EntryEnd{int64(r.Uvarint()), protocol.ReadShortID(r)}
		e.Again = r.U8() != 0
	}
	return e
}

func (e *EndsHead) print() string {
	return fmt.Sprintf(" ends={count:%d first:%s sweep:%s again:%t}", e.Count, e.First.print(), e.Sweep.print(), e.Again)
}

func (e EntryEnd) print() string {
	return fmt.Sprintf("{atMS:%d id:%s}", e.AtMS, printHalves(e.ID, " "))
}

// Less reports whether the key of e is before that of o.
func (e EntryEnd) Less(o EntryEnd) bool {
	return e.AtMS < o.AtMS || e.AtMS == o.AtMS && e.ID.Less(o.ID)
}

// Key returns the key of e in the stream h.
//
//	 0      2        4        12    13       21     29
//	+------+--------+--------+-----+--------+------+------+
//	| slot | 0xFFFD | number | 'l' | AtMS   | ms   | seq  |
//	| u16  | u16    | u64    |     | u64    | u64  | u64  |
//	+------+--------+--------+-----+--------+------+------+
func (e EntryEnd) Key(h *Head) []byte {
	k := append(append(make([]byte, 0, len(h.Prefix)+9+streamid.Size), h.Prefix...), KindEnd)
	return e.ID.AppendBytes(binary.BigEndian.AppendUint64(k, uint64(e.AtMS)))
}

// EndOfKey returns the deadline in a key, of which rest is the part after the kind.
func EndOfKey(rest []byte) (e EntryEnd, ok bool) {
	if len(rest) != 8+streamid.Size {
		return e, false
	}
	return EntryEnd{int64(binary.BigEndian.Uint64(rest)), IDOfKey(rest)}, true
}

// EndsFrom returns the range [lo, hi) of the keys of KindEnd of h from e on.
func (h *Head) EndsFrom(e EntryEnd) (lo, hi []byte) {
	return e.Key(h), append(slices.Clone(h.Prefix), KindEnd+1)
}

// Over reports whether an entry has a deadline that has passed.
func (e *EndsHead) Over(raw []byte, nowMS int64) bool {
	if e.Count == 0 || e.First.AtMS > nowMS {
		return false
	}
	atMS := EndOf(raw)
	return atMS != 0 && atMS <= nowMS
}

// Ended reports whether the entry with the record raw counts as deleted, because its time is over. _DUE deletes it soon.
func (tx *Tx) Ended(h *Head, raw []byte) bool {
	return tx.Level >= level.ExpiredEntriesAreGone && h.Ends.Over(raw, tx.NowMS)
}

// addEnd notes that the entry id of h, which is new, ends at atMS.
func (tx *Tx) addEnd(h *Head, id streamid.ID, atMS int64) error {
	h.NoteExpiring()
	e := EntryEnd{atMS, id}
	key, found := e.Key(h), false
	var err error
	if h.Ends.Count == 0 {
		h.Ends = EndsHead{First: e}
	} else if h.Ends.Again {
		_, found, err = tx.KV.Get(key)
	}
	if err = keyspace.FirstError(err, tx.Batch.Set(key, nil)); err != nil {
		return fmt.Errorf("put the deadline of entry %v of %q: %w", id, h.Name, err)
	}
	if e.Less(h.Ends.First) {
		h.Ends.First = e
	}
	if !found {
		h.Ends.Count++
	}
	if h.Ends.Piled(h) {
		atMS = tx.NowMS
	}
	return tx.Wake(h, atMS)
}

// spareEnds is the number of keys without an entry that a stream may have in any case.
const spareEnds = 1024

// Piled reports whether at least half of the keys have no entry any more, and more than spareEnds.
func (e *EndsHead) Piled(h *Head) bool { return e.Count > 2*h.Length+spareEnds }
