package keyspace

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/base/wire"
)

// A TimeReset is what a shard keeps once its time was set back; see state.State.ResetTime. It exists from level.TimeResets on.
//
//	+--------------------------+-----------------------+-------------------------------+
//	| peakMS, fromMS: uvarints | leases, again: u8     | cursor: length uvarint, bytes |
//	+--------------------------+-----------------------+-------------------------------+
type TimeReset struct {
	PeakMS int64 // the latest time that the shard has had before a reset; zero: there was none
	// FromMS is the time before the last reset, while _DUE walks over the streams to bring their times back. Zero: no walk is under way.
	FromMS int64
	Leases bool   // leases may still end by the time before the reset
	Again  bool   // a stream has got a new name during the walk, so another walk follows
	Cursor string // where the walk goes on; see stream/reset.go
}

// Walks reports whether streams may still have times from before the last reset.
func (t *TimeReset) Walks() bool { return t.FromMS != 0 }

func (t *TimeReset) append(b []byte) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(t.PeakMS)), uint64(t.FromMS))
	return wire.AppendBytes(wire.AppendBool(wire.AppendBool(b, t.Leases), t.Again), []byte(t.Cursor))
}

func readTimeReset(r *Reader) TimeReset {
	t := TimeReset{PeakMS: int64(r.Uvarint()), FromMS: int64(r.Uvarint()), Leases: r.Bool(), Again: r.Bool(), Cursor: string(r.Bytes())}
	r.Require(t.PeakMS > 0)
	return t
}

// print describes t; it is empty if there was no reset.
func (t *TimeReset) print() string {
	switch {
	case t.PeakMS == 0:
		return ""
	case !t.Walks() && !t.Leases:
		return fmt.Sprintf(" peakMS=%d", t.PeakMS)
	}
	return fmt.Sprintf(" peakMS=%d reset=[fromMS=%d leases=%t again=%t cursor=%x]", t.PeakMS, t.FromMS, t.Leases, t.Again, t.Cursor)
}

// PeakMS returns the latest time that the shard has had. IDs and fences come from it, so that they never go back. It is
// NowMS, except from a reset until the clocks have caught up. Only a write may call it.
func (tx *Tx) PeakMS() int64 { return max(tx.NowMS, tx.Store.Sys.Reset.PeakMS) }
