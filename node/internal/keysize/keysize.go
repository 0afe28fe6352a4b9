// Package keysize tells how large the keys of a state are, so that an operator finds those that fill a disk.
//
// A [Walk] reads a view of Pebble beside the shards. It writes nothing, takes no lock of a shard, and holds one key at a time.
// It gets the lengths of large values without reading them. Sizes are those before compression.
package keysize

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/format/database"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/state"
)

const (
	// exactRecords is the number of records up to which a value is measured whole.
	exactRecords = 4096
	// samples is the number of records of each kind from which the size of a longer value is estimated.
	samples = 32
	// longRecords is the number of records that are measured if the samples do not explain the bytes on disk.
	longRecords = 500_000
)

// Key is a key with its size.
type Key struct {
	DB database.Number
	// Name is the name that clients use. A partition has the name of its stream. Name is valid only during the call that gets it.
	Name      []byte
	Partition bool
	Type      string
	Bytes     uint64
}

// Walk measures the keys of a database of Pebble.
type Walk struct {
	DB    *pebble.DB
	NowMS int64
	// Wanted chooses the keys to measure.
	Wanted func(db database.Number, name []byte) bool
	// Late reports whether the step has to end. A step passes at least one key.
	Late func() bool
}

// Step calls visit with the keys that have their metadata in [from, end) and have not expired. It returns the place
// at which the next step begins, which is end after the last key.
func (w *Walk) Step(from, end []byte, visit func(Key)) (next []byte, err error) {
	view := w.DB.NewSnapshot()
	defer func() { err = errors.Join(err, view.Close()) }()
	metas, err := view.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: end})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, metas.Close()) }()
	records, err := view.NewIter(nil)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, records.Close()) }()
	s := step{w, view, records}
	for ok := metas.First(); ok; {
		if name, isMeta := keyspace.ParseMetaKey(metas.Key()); isMeta {
			if err := s.key(name, metas.Value(), visit); err != nil {
				return nil, fmt.Errorf("measure %.64q: %w", name, err)
			}
			ok = metas.Next()
		} else { // the metadata come first in each slot
			slot := binary.BigEndian.Uint16(metas.Key())
			_, nextSlot := kv.SlotBounds(slot, slot)
			ok = metas.SeekGE(nextSlot)
		}
		if ok && w.Late() {
			return bytes.Clone(metas.Key()), nil
		}
	}
	return end, nil
}

// step is a Walk on one view.
type step struct {
	*Walk
	view    *pebble.Snapshot
	records *pebble.Iterator // its bounds are those of the value that is being measured
}

// key calls visit with the key that has a stored name and this metadata, if it is wanted.
func (s *step) key(stored, meta []byte, visit func(Key)) error {
	k, err := state.DecodeKey(stored, meta)
	if err != nil || k.Expired(s.NowMS) {
		return err
	}
	name := stored
	if root, _, ok := partition.ParseName(stored); ok && k.Hidden {
		name = root
	}
	db := database.Of(name)
	if name = db.Name(name); !s.Wanted(db, name) {
		return nil
	}
	size, err := s.valueBytes(k)
	if err == nil {
		size += uint64(2*len(stored) + len(meta)) // the index has the name too
		visit(Key{DB: db, Name: name, Partition: k.Hidden, Type: state.TypeName(k.Type), Bytes: size})
	}
	return err
}

// valueBytes returns the size of the records of k: exactly for a short value, and as an estimate for a long one.
//
// Samples miss a few large elements among many small ones, such as 100 jobs of 5 MB behind 50,000 of 200 bytes. Pebble's estimate
// notices them, but it cannot replace the samples: it lacks the memtables, and it charges a value for the large values of
// its neighbours in a table. So it only decides whether more records are measured, and stands in for a value too long for that.
func (s *step) valueBytes(k *keyspace.Key) (uint64, error) {
	if sized, ok := k.Value.(keyspace.Sized); ok {
		return sized.RecordBytes(), nil
	}
	lo, hi := k.Prefix, keyspace.After(k.Prefix)
	s.records.SetBounds(lo, hi)
	s.records.First()
	measured := s.measure(exactRecords)
	if !s.records.Valid() {
		return measured, s.records.Error()
	}
	sampled, err := state.SampleSize(pebblekv.Reader{R: s.view}, k, samples)
	if err != nil {
		return 0, err
	}
	onDisk, err := s.DB.EstimateDiskUsage(lo, hi)
	if estimate := max(measured, sampled); err != nil || onDisk <= 2*estimate {
		return estimate, err
	}
	if measured += s.measure(longRecords); !s.records.Valid() {
		return measured, s.records.Error()
	}
	return max(measured, onDisk), nil
}

// measure adds up the next n records, or fewer if the value ends.
func (s *step) measure(n int) (size uint64) {
	for ; n > 0 && s.records.Valid(); n-- {
		value := s.records.LazyValue()
		size += uint64(len(s.records.Key()) + value.Len())
		s.records.Next()
	}
	return size
}
