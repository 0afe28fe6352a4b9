package store

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sort"

	"millrace/internal/base/mutant"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// The pending entries of a group are stored in runs. A run holds entries that have the same
// owner, time of delivery and number of deliveries, such as those that one XREADGROUP
// delivers. The runs of a group do not overlap: all IDs of a run lie between its start and
// the start of the next run. For example, c1 reads five entries and c2 reads three:
//
//	1-0  cid=1 time=1000 deliveries=1 ids=[1-0 2-0 3-0 4-0 5-0]
//	6-0  cid=2 time=1000 deliveries=1 ids=[6-0 7-0 8-0]
//
// XACK of 2-0 writes the first run without it. XCLAIM of 3-0 for c2 splits the run:
//
//	1-0  cid=1 time=1000 deliveries=1 ids=[1-0]
//	3-0  cid=2 time=2000 deliveries=2 ids=[3-0]
//	4-0  cid=1 time=1000 deliveries=1 ids=[4-0 5-0]
//
// The start is in the keys of the run, so it stays when the first entry is acknowledged.

// MaxRun is the greatest number of entries in a run. The record of a full run takes about
// 270 bytes, which XACK of one of its entries writes again.
const MaxRun = 128

// Run is a run of pending entries in memory. A run without entries only stands for the
// range that it covers; see pending_run_cache.go.
//
//	+---------+----------------------------------------------------------------------+
//	| version | cid uvarint | time uvarint | deliveries uvarint | number uvarint     |
//	| u8 = 2  | of each entry: ms uvarint, seq uvarint                               |
//	| u8 = 3  | the same, but before number: state u8, at uvarint, owner uvarint     |
//	+---------+----------------------------------------------------------------------+
//
// ms is the difference to the ID before, or to the start of the run. If it is zero, seq is a
// difference too. For example, after 5-1 the bytes of 5-2 are 0 and 1, and those of 7-2 are
// 2 and 2. From level 5 on, lateBit may be added to the state, and from level.TimeResets on, delayedBit.
type Run struct {
	PendingEntry               // the same for all entries of the run
	Start        streamid.ID   // in its keys: not above the first ID
	IDs          []streamid.ID // in rising order

	end     streamid.ID  // no other run starts after Start and up to here
	stored  bool         // whether the run has keys
	indexed PendingEntry // as the stored index keys have it
	dirty   bool         // whether flushRuns has to write it
}

// These bits store Turn.Late and Turn.Delayed.
const lateBit, delayedBit = 0x80, 0x40

// Append appends the record of r to dst.
func (r *Run) Append(dst []byte) []byte {
	if r.Turn == (protocol.Turn{}) {
		dst = append(dst, runVersion)
	} else {
		dst = append(dst, runVersionMore)
	}
	dst = binary.AppendUvarint(dst, r.CID)
	dst = binary.AppendUvarint(dst, r.Time)
	dst = binary.AppendUvarint(dst, r.Deliveries)
	if r.Turn != (protocol.Turn{}) {
		state := byte(r.State)
		if r.Late {
			state |= lateBit
		}
		if r.Delayed {
			state |= delayedBit
		}
		dst = binary.AppendUvarint(append(dst, state), r.At)
		dst = binary.AppendUvarint(dst, r.Owner)
	}
	dst = binary.AppendUvarint(dst, uint64(len(r.IDs)))
	last := r.Start
	for _, id := range r.IDs {
		seq := id.Seq
		if id.MS == last.MS {
			seq -= last.Seq
		}
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, id.MS-last.MS), seq)
		last = id
	}
	return dst
}

// Describe reads the part of a run's record before the IDs into r. It returns the rest.
func (r *Run) Describe(b []byte) (keyspace.Reader, error) {
	f := keyspace.NewReader(b)
	v := f.U8()
	if v != runVersion && v != runVersionMore {
		return f, fmt.Errorf("stream: run of pending entries has version %d: not known here", v)
	}
	r.PendingEntry = PendingEntry{CID: f.Uvarint(), Time: f.Uvarint(), Deliveries: f.Uvarint()}
	if v == runVersionMore {
		state := f.U8()
		r.Turn = protocol.Turn{State: protocol.TurnState(state &^ (lateBit | delayedBit)), At: f.Uvarint(), Owner: f.Uvarint()}
		r.Late, r.Delayed = state&lateBit != 0, state&delayedBit != 0
	}
	return f, nil
}

// Decode reads the record of a run that starts at start into r. It reuses the memory of r.IDs.
func (r *Run) Decode(start streamid.ID, b []byte) error {
	f, err := r.Describe(b)
	if err != nil {
		return err
	}
	n := f.Uvarint()
	if n == 0 || n > MaxRun {
		f.Bad = true
	}
	r.Start, r.IDs = start, r.IDs[:0]
	last := start
	for i := uint64(0); i < n && !f.Bad; i++ {
		id := streamid.ID{MS: f.Uvarint(), Seq: f.Uvarint()}
		if id.MS == 0 {
			id.Seq += last.Seq
		}
		id.MS += last.MS
		if id.Less(last) || i > 0 && id == last {
			f.Bad = true
		}
		r.IDs = append(r.IDs, id)
		last = id
	}
	return f.Err("run of pending entries", nil)
}

// Print shows r in words.
func (r *Run) Print() string {
	next := ""
	if r.State != protocol.TurnNone {
		next = fmt.Sprintf(" turn=%d,%d,%d", r.State, r.At, r.Owner)
	}
	return fmt.Sprintf("cid=%d time=%d deliveries=%d%s ids=%v", r.CID, r.Time, r.Deliveries, next, r.IDs)
}

// Find returns the index of id in the run, or where it belongs.
func (r *Run) Find(id streamid.ID) (int, bool) {
	if n := len(r.IDs); n == 0 || r.IDs[n-1].Less(id) {
		return n, false
	}
	if r.IDs[0] == id { // most entries are acknowledged in their order
		return 0, true
	}
	return slices.BinarySearchFunc(r.IDs, id, streamid.ID.Compare)
}

// takes reports whether an entry p can join the run.
func (r *Run) takes(p PendingEntry) bool {
	return len(r.IDs) > 0 && len(r.IDs) < MaxRun && r.PendingEntry == p
}

// insert adds id to the run, in which it is not.
func (r *Run) insert(id streamid.ID) {
	i, _ := r.Find(id)
	r.IDs = slices.Insert(r.IDs, i, id)
}

// removeAt removes the entry with index i.
func (r *Run) removeAt(i int) {
	if i == 0 {
		r.IDs = r.IDs[1:]
		return
	}
	r.IDs = slices.Delete(r.IDs, i, i+1)
}

// split cuts off the entries with index n and above. They become a run of their own, or nil
// if there are none. Both share memory, but no element of it.
func (r *Run) split(n int) *Run {
	if n == len(r.IDs) {
		return nil
	}
	rest := &Run{PendingEntry: r.PendingEntry, Start: r.IDs[n], IDs: r.IDs[n:], end: r.end}
	if mutant.SplitLosesEntry && len(rest.IDs) > 1 {
		rest.IDs = rest.IDs[1:]
	}
	r.IDs = r.IDs[:n:n]
	return rest
}

// write puts the record of r, and the index keys that differ from the stored ones, into b.
func (r *Run) write(b kv.Batch, prefix []byte, gid uint64, buf []byte) ([]byte, error) {
	buf = AppendPendingKey(buf[:0], prefix, gid, r.Start)
	n := len(buf)
	buf = r.Append(buf)
	err := b.Set(buf[:n], buf[n:])
	if !r.stored || r.indexed.CID != r.CID {
		if r.stored && r.indexed.CID != 0 && err == nil {
			buf = AppendOwnedKey(buf[:0], prefix, gid, r.indexed.CID, r.Start)
			err = b.Delete(buf)
		}
		if r.CID != 0 && err == nil {
			buf = AppendOwnedKey(buf[:0], prefix, gid, r.CID, r.Start)
			err = b.Set(buf, nil)
		}
	}
	if !r.stored || r.indexed.Due() != r.Due() {
		if r.stored && err == nil {
			buf = AppendDueKey(buf[:0], prefix, gid, r.indexed.Due(), r.Start)
			err = b.Delete(buf)
		}
		if err == nil {
			buf = AppendDueKey(buf[:0], prefix, gid, r.Due(), r.Start)
			err = b.Set(buf, nil)
		}
	}
	r.stored, r.indexed = true, r.PendingEntry
	return buf, err
}

// erase deletes the stored keys of r from b.
func (r *Run) erase(b kv.Batch, prefix []byte, gid uint64, buf []byte) ([]byte, error) {
	if !r.stored {
		return buf, nil
	}
	r.stored = false
	buf = AppendPendingKey(buf[:0], prefix, gid, r.Start)
	err := b.Delete(buf)
	if r.indexed.CID != 0 && err == nil {
		buf = AppendOwnedKey(buf[:0], prefix, gid, r.indexed.CID, r.Start)
		err = b.Delete(buf)
	}
	if err == nil {
		buf = AppendDueKey(buf[:0], prefix, gid, r.indexed.Due(), r.Start)
		err = b.Delete(buf)
	}
	return buf, err
}

// lastUpTo returns the index of the last of runs that starts at id or before, or -1.
func lastUpTo(runs []*Run, id streamid.ID) int {
	if n := len(runs); n > 0 && !id.Less(runs[n-1].Start) {
		return n - 1
	}
	return sort.Search(len(runs), func(i int) bool { return id.Less(runs[i].Start) }) - 1
}
