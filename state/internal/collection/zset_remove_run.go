package collection

import (
	"bytes"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
)

// A member stands in both of its keys, so its two tombstones are as large as two copies of it. Laravel removes all due jobs
// at once, and those tombstones would take half of its script's memory. So a large run of neighbouring members goes by ranges:
//
//   - Its keys in the order of scores are adjacent, so one range tombstone covers them.
//   - Its keys by name lie among those of the other members. If few others stay, a second range tombstone covers all keys by name,
//     and those of the others are written again. Otherwise each gets its own tombstone.

// minRunBytes is the size from which a run is worth range tombstones, which slow later reads until the next flush.
const minRunBytes = 1 << 20

// goesAsRun reports whether dropRun removes the members of t.
func (t *taken) goesAsRun(tx *keyspace.Tx) bool {
	return tx.Level >= level.RunsDeleteRanges && tx.Metered() && t.bytes >= minRunBytes
}

// dropRun removes members of m that are neighbours in the order of scores, rising or falling.
func dropRun(tx *keyspace.Tx, m *meta, members []takenMember) error {
	short := make([]takenMember, 0, len(members))
	for _, e := range members {
		if !isLong(e.name) {
			short = append(short, e)
		} else if err := keyspace.FirstError(dropMember(tx, m, e.name, e.score), tx.Step(0)); err != nil { // its bucket may stay
			return err
		}
	}
	if len(short) == 0 {
		return nil
	}
	r := newRun(short)
	for _, e := range short {
		m.forget(e.score)
	}
	tx.MarkDirty(&m.Key)
	scores := append(bytes.Clone(m.Prefix), kindScore)
	err := keyspace.FirstError(
		r.deleteNames(tx, m),
		tx.Batch.DeleteRange(append(bytes.Clone(scores), r.first...), append(append(scores, r.last...), 0)))
	if err != nil {
		return fmt.Errorf("delete %d members of %q: %w", len(short), m.Name, err)
	}
	return nil
}

// A run is a series of neighbours in the order of scores, without the long ones.
type run struct {
	members     []takenMember
	first, last []byte // the least and the greatest, as from appendScored
	nameBytes   int
}

func newRun(members []takenMember) run {
	a, z := members[0], members[len(members)-1]
	r := run{members: members, first: appendScored(nil, a.score, a.name), last: appendScored(nil, z.score, z.name)}
	if bytes.Compare(r.first, r.last) > 0 {
		r.first, r.last = r.last, r.first
	}
	for _, e := range members {
		r.nameBytes += len(e.name)
	}
	return r
}

// deleteNames deletes the keys that name the members of r. m.Length no longer counts them.
func (r *run) deleteNames(tx *keyspace.Tx, m *meta) error {
	lo := append(bytes.Clone(m.Prefix), kindMember)
	hi := keyspace.After(lo)
	others, few, err := r.others(tx, m, lo, hi)
	if err != nil {
		return err
	}
	if !few {
		for _, e := range r.members {
			if err := keyspace.FirstError(deleteElement(tx, m, e.name), tx.Step(len(e.name)/keyspace.WriteUnit)); err != nil {
				return err
			}
		}
		return nil
	}
	err = tx.Batch.DeleteRange(lo, hi)
	for _, o := range others {
		if err == nil {
			err = keyspace.FirstError(tx.Batch.Set(o.key, o.record), tx.Step(len(o.key)/keyspace.WriteUnit))
		}
	}
	return err
}

// nameRecord is the key that names a member, and its record.
type nameRecord struct{ key, record []byte }

// others returns the records in [lo, hi) of the members outside r, if these are few: at most half as many as r has, with at
// most half its bytes.
func (r *run) others(tx *keyspace.Tx, m *meta, lo, hi []byte) (others []nameRecord, few bool, err error) {
	if m.Length > uint64(len(r.members)/2) {
		return nil, false, nil
	}
	if m.Length == 0 {
		return nil, true, nil
	}
	bytesLeft := r.nameBytes / 2
	var scored []byte
	err = tx.Scan(lo, hi, func(key, record []byte) (bool, error) {
		score, number, err := decodeMember(record)
		_, name, ok := parseElementKey(key[len(lo):])
		if err != nil || !ok {
			return false, keyspace.FirstError(err, fmt.Errorf("stream: %x names no member", key))
		}
		scored = appendScored(scored[:0], score, name)
		inRun := number == 0 && bytes.Compare(r.first, scored) <= 0 && bytes.Compare(scored, r.last) <= 0
		if !inRun {
			others = append(others, nameRecord{bytes.Clone(key), bytes.Clone(record)})
			bytesLeft -= len(name)
		}
		return bytesLeft >= 0 && uint64(len(others)) < m.Length, tx.Step(1 + len(key)/keyspace.ReadUnit)
	})
	return others, bytesLeft >= 0, err
}
