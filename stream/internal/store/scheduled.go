package store

import (
	"fmt"

	"millrace/internal/keyspace"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// SchedHead is the part of a head about scheduled entries.
//
//	+-------------------------------------------------------+-----------------+
//	| last, count, repeating, bytes, StuckUntilMS: uvarints | first: short ID |
//	+-------------------------------------------------------+-----------------+
type SchedHead struct {
	Last      uint64 // the number of the newest ticket
	Count     uint64 // scheduled entries, the repeating ones included
	Repeating uint64
	Bytes     uint64      // of their fields and values, as they are stored
	First     streamid.ID // no ticket is before it
	// No entry is added before this time, because the disks were full at the last try. Zero: they were not.
	StuckUntilMS uint64
}

func (s *SchedHead) append(b []byte) []byte {
	return s.First.AppendShort(keyspace.AppendUvarints(b, s.Last, s.Count, s.Repeating, s.Bytes, s.StuckUntilMS))
}

func readSched(r *keyspace.Reader) SchedHead {
	return SchedHead{Last: r.Uvarint(), Count: r.Uvarint(), Repeating: r.Uvarint(), Bytes: r.Uvarint(), StuckUntilMS: r.Uvarint(), First: protocol.ReadShortID(r)}
}

func (s *SchedHead) print() string {
	return fmt.Sprintf(" sched={last:%d count:%d repeating:%d bytes:%d first:%s stuckUntilMS:%d}",
		s.Last, s.Count, s.Repeating, s.Bytes, printHalves(s.First, " "), s.StuckUntilMS)
}

// NewTicket returns the ticket of a new scheduled entry that is due at dueMS. The caller marks h as changed.
func (h *Head) NewTicket(dueMS int64) streamid.ID {
	if h.IsPartition() {
		h.Sched.Last = h.Part.nextSeq(h.Sched.Last)
	} else {
		h.Sched.Last++
	}
	return streamid.ID{MS: uint64(dueMS), Seq: h.Sched.Last}
}

// EachScheduled calls f on the records of the scheduled entries from a ticket on, until f returns false or an error.
func (tx *Tx) EachScheduled(h *Head, from streamid.ID, f func(ticket streamid.ID, record []byte) (bool, error)) error {
	return tx.EachScheduledIn(h, from, streamid.Max, f)
}

// EachScheduledIn is EachScheduled up to a ticket.
func (tx *Tx) EachScheduledIn(h *Head, from, to streamid.ID, f func(ticket streamid.ID, record []byte) (bool, error)) error {
	if h.Sched.Count == 0 || to.Less(h.Sched.First) {
		return nil
	}
	if from.Less(h.Sched.First) {
		from = h.Sched.First
	}
	left := h.Sched.Count // behind the last one there may be many deleted ones
	lo, hi := h.IDSpan(KindScheduled, from, to)
	return tx.Scan(lo, hi, func(key, value []byte) (bool, error) {
		more, err := f(IDOfKey(key), value)
		left--
		return more && left > 0, keyspace.FirstError(err, tx.Step(1))
	})
}
