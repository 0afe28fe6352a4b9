package streams

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sort"

	"millrace/internal/base/mutant"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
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

// maxRun is the greatest number of entries in a run. The record of a full run takes about
// 270 bytes, which XACK of one of its entries writes again.
const maxRun = 128

// run is a run of pending entries in memory. A run without entries only stands for the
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
type run struct {
	pendingEntry      // the same for all entries of the run
	start        ID   // in its keys: not above the first ID
	ids          []ID // in rising order

	end     ID           // no other run starts after start and up to here
	stored  bool         // whether the run has keys
	indexed pendingEntry // as the stored index keys have it
	dirty   bool         // whether flushRuns has to write it
}

// These bits store turn.late and turn.delayed.
const lateBit, delayedBit = 0x80, 0x40

func (r *run) append(dst []byte) []byte {
	if r.turn == (turn{}) {
		dst = append(dst, runVersion)
	} else {
		dst = append(dst, runVersionMore)
	}
	dst = binary.AppendUvarint(dst, r.cid)
	dst = binary.AppendUvarint(dst, r.time)
	dst = binary.AppendUvarint(dst, r.deliveries)
	if r.turn != (turn{}) {
		state := byte(r.state)
		if r.late {
			state |= lateBit
		}
		if r.delayed {
			state |= delayedBit
		}
		dst = binary.AppendUvarint(append(dst, state), r.at)
		dst = binary.AppendUvarint(dst, r.owner)
	}
	dst = binary.AppendUvarint(dst, uint64(len(r.ids)))
	last := r.start
	for _, id := range r.ids {
		seq := id.Seq
		if id.MS == last.MS {
			seq -= last.Seq
		}
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, id.MS-last.MS), seq)
		last = id
	}
	return dst
}

// describe reads the part of a run's record before the IDs into r. It returns the rest.
func (r *run) describe(b []byte) (keyspace.Reader, error) {
	f := keyspace.NewReader(b)
	v := f.U8()
	if v != runVersion && v != runVersionMore {
		return f, fmt.Errorf("stream: run of pending entries has version %d: not known here", v)
	}
	r.pendingEntry = pendingEntry{cid: f.Uvarint(), time: f.Uvarint(), deliveries: f.Uvarint()}
	if v == runVersionMore {
		state := f.U8()
		r.turn = turn{state: turnState(state &^ (lateBit | delayedBit)), at: f.Uvarint(), owner: f.Uvarint()}
		r.late, r.delayed = state&lateBit != 0, state&delayedBit != 0
	}
	return f, nil
}

// decode reads the record of a run that starts at start into r. It reuses the memory of r.ids.
func (r *run) decode(start ID, b []byte) error {
	f, err := r.describe(b)
	if err != nil {
		return err
	}
	n := f.Uvarint()
	if n == 0 || n > maxRun {
		f.Bad = true
	}
	r.start, r.ids = start, r.ids[:0]
	last := start
	for i := uint64(0); i < n && !f.Bad; i++ {
		id := ID{f.Uvarint(), f.Uvarint()}
		if id.MS == 0 {
			id.Seq += last.Seq
		}
		id.MS += last.MS
		if id.Less(last) || i > 0 && id == last {
			f.Bad = true
		}
		r.ids = append(r.ids, id)
		last = id
	}
	return f.Err("run of pending entries", nil)
}

func (r *run) print() string {
	next := ""
	if r.state != turnNone {
		next = fmt.Sprintf(" turn=%d,%d,%d", r.state, r.at, r.owner)
	}
	return fmt.Sprintf("cid=%d time=%d deliveries=%d%s ids=%v", r.cid, r.time, r.deliveries, next, r.ids)
}

// find returns the index of id in the run, or where it belongs.
func (r *run) find(id ID) (int, bool) {
	if n := len(r.ids); n == 0 || r.ids[n-1].Less(id) {
		return n, false
	}
	return slices.BinarySearchFunc(r.ids, id, ID.Compare)
}

// takes reports whether an entry p can join the run.
func (r *run) takes(p pendingEntry) bool {
	return len(r.ids) > 0 && len(r.ids) < maxRun && r.pendingEntry == p
}

// insert adds id to the run, in which it is not.
func (r *run) insert(id ID) {
	i, _ := r.find(id)
	r.ids = slices.Insert(r.ids, i, id)
}

// removeAt removes the entry with index i.
func (r *run) removeAt(i int) {
	if i == 0 {
		r.ids = r.ids[1:]
		return
	}
	r.ids = slices.Delete(r.ids, i, i+1)
}

// split cuts off the entries with index n and above. They become a run of their own, or nil
// if there are none. Both share memory, but no element of it.
func (r *run) split(n int) *run {
	if n == len(r.ids) {
		return nil
	}
	rest := &run{pendingEntry: r.pendingEntry, start: r.ids[n], ids: r.ids[n:], end: r.end}
	if mutant.SplitLosesEntry && len(rest.ids) > 1 {
		rest.ids = rest.ids[1:]
	}
	r.ids = r.ids[:n:n]
	return rest
}

// write puts the record of r, and the index keys that differ from the stored ones, into b.
func (r *run) write(b kv.Batch, prefix []byte, gid uint64, buf []byte) ([]byte, error) {
	buf = appendPendingKey(buf[:0], prefix, gid, r.start)
	n := len(buf)
	buf = r.append(buf)
	err := b.Set(buf[:n], buf[n:])
	if !r.stored || r.indexed.cid != r.cid {
		if r.stored && r.indexed.cid != 0 && err == nil {
			buf = appendOwnedKey(buf[:0], prefix, gid, r.indexed.cid, r.start)
			err = b.Delete(buf)
		}
		if r.cid != 0 && err == nil {
			buf = appendOwnedKey(buf[:0], prefix, gid, r.cid, r.start)
			err = b.Set(buf, nil)
		}
	}
	if !r.stored || r.indexed.due() != r.due() {
		if r.stored && err == nil {
			buf = appendDueKey(buf[:0], prefix, gid, r.indexed.due(), r.start)
			err = b.Delete(buf)
		}
		if err == nil {
			buf = appendDueKey(buf[:0], prefix, gid, r.due(), r.start)
			err = b.Set(buf, nil)
		}
	}
	r.stored, r.indexed = true, r.pendingEntry
	return buf, err
}

// erase deletes the stored keys of r from b.
func (r *run) erase(b kv.Batch, prefix []byte, gid uint64, buf []byte) ([]byte, error) {
	if !r.stored {
		return buf, nil
	}
	r.stored = false
	buf = appendPendingKey(buf[:0], prefix, gid, r.start)
	err := b.Delete(buf)
	if r.indexed.cid != 0 && err == nil {
		buf = appendOwnedKey(buf[:0], prefix, gid, r.indexed.cid, r.start)
		err = b.Delete(buf)
	}
	if err == nil {
		buf = appendDueKey(buf[:0], prefix, gid, r.indexed.due(), r.start)
		err = b.Delete(buf)
	}
	return buf, err
}

// lastUpTo returns the index of the last of runs that starts at id or before, or -1.
func lastUpTo(runs []*run, id ID) int {
	if n := len(runs); n > 0 && !id.Less(runs[n-1].start) {
		return n - 1
	}
	return sort.Search(len(runs), func(i int) bool { return id.Less(runs[i].start) }) - 1
}
