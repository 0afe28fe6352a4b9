package keyspace

import (
	"bytes"
	"encoding/binary"

	"github.com/google/btree"
	"github.com/zeebo/xxh3"

	"millrace/internal/kv"
)

const (
	// writeCost is the number of units for a write, including its commit.
	writeCost = 1
	// lookupCost is the number of units for finding a record in the storage, or for the start of a walk.
	lookupCost = 3
	// versionsUnit is how many deleted or overwritten versions a read may pass for one unit.
	versionsUnit = 12
	// rangeCost is the number of units for a range tombstone, and rangesUnit how many earlier ones add another.
	rangeCost  = 16
	rangesUnit = 4
	// cachedSpots is about how many writes of a batch fit the processor's caches. In a larger one, reads and writes cost more.
	cachedSpots = 50_000
	// largeValue is the size from which a value counts twice. Its command leaves copies behind faster than the collector frees them.
	largeValue = 1 << 20
	// spotBytes is the memory of a spot in a meter.
	spotBytes = 96
)

// meter is the batch of an EXEC or a script from feature level 4 on. It takes units and memory for each write. These
// are the same on all replicas, because all changed keys are flushed before the call begins. Streams are the exception: their caches
// decide when a record is written. So the meter ignores their writes, and their commands pay by a formula; see meter_streams.go.
//
// A read steps over the tombstones and old versions in its way, so a loop of HDEL and HGETALL takes quadratic time. The storage's
// own count of steps differs between replicas. So the meter notes where the call has written, and a read pays for those writes
// between the key where it starts and the key that it finds.
//
// Only reads that no cache can save are metered; see isMetered. Streams and lists keep their tombstones out of the way by themselves.
type meter struct {
	kv.Batch
	tx              *Tx
	modified        uint64 // System.Modified before the call
	written         *btree.BTreeG[spot]
	streams         streamMeter
	ranges, removed int        // the range tombstones of the call so far, and the length of Store.Removed up to which they are counted
	kinds           [256]bool  // see DataType.MeteredKinds
	named           [64]uint64 // hashes of the keys that commands have named lately, each at the index of its last bits
}

// A spot stands for the keys that begin with the same bytes. Nearly always that is one key.
type spot struct {
	key     spotKey
	writes  int32
	deleted bool // whether the last write was a deletion
}

type spotKey [48]byte

func spotOf(key []byte) (p spot) {
	copy(p.key[:], key)
	return p
}

func (p spot) less(q spot) bool { return bytes.Compare(p.key[:], q.key[:]) < 0 }

// StartMeter gives an EXEC or a script its budgets. The caller has flushed all changed keys.
func (tx *Tx) StartMeter(units int, memory Memory) {
	m := &tx.Store.meter
	if m.written == nil {
		m.written = btree.NewG(16, spot.less)
		for _, t := range tx.Types {
			for _, kind := range []byte(t.MeteredKinds) {
				m.kinds[kind] = true
			}
		}
		m.streams.init(tx.Types)
	}
	m.Batch, m.tx, m.modified = tx.Batch, tx, tx.Store.Sys.Modified
	m.ranges, m.removed = 0, len(tx.Store.Removed)
	tx.KV, tx.Batch = m, m
	tx.Budget, tx.Memory = units, memory
	clear(m.named[:])
}

// StopMeter frees the memory of the meter, if the call has one.
func (tx *Tx) StopMeter() {
	if m := &tx.Store.meter; m.Batch != nil {
		tx.KV, tx.Batch, m.Batch = m.Batch, m.Batch, nil
		m.written.Clear(true)
		m.streams.reset()
	}
}

// Metered reports whether the call is between StartMeter and StopMeter.
func (tx *Tx) Metered() bool { return tx.Store != nil && tx.Store.meter.Batch != nil }

// SpendOnKey takes the units for looking up a key that a command of a metered call names. A key that the call has
// just named is free, because every replica has it in its cache.
func (tx *Tx) SpendOnKey(name []byte) {
	named, hash := &tx.Store.meter.named, xxh3.Hash(name)
	if last := &named[hash%uint64(len(named))]; *last != hash {
		*last = hash
		tx.Spend(lookupCost)
	}
}

// Exhausted reports whether the meter has spent a budget. A loop that only writes asks, because no write fails for that.
func (tx *Tx) Exhausted() bool { return tx.Metered() && tx.Spent > tx.Budget }

// isMetered reports whether a key belongs to the index of a slot, or to the elements of a value.
func (m *meter) isMetered(key []byte) bool {
	if len(key) < 4 {
		return false
	}
	n := binary.BigEndian.Uint16(key[2:])
	return n == IndexLen || n == ValueLen && len(key) > ValuePrefixLen && m.kinds[key[ValuePrefixLen]]
}

// isNew reports whether a metered key belongs to a value that the call has created. The storage has no such key.
func (m *meter) isNew(key []byte) bool {
	return binary.BigEndian.Uint16(key[2:]) == ValueLen && binary.BigEndian.Uint64(key[4:]) > m.modified
}

// Set implements kv.Batch.
func (m *meter) Set(key, value []byte) error {
	m.pay(key, len(value), false)
	return m.Batch.Set(key, value)
}

// Delete implements kv.Batch.
func (m *meter) Delete(key []byte) error {
	m.pay(key, 0, true)
	return m.Batch.Delete(key)
}

// DeleteRange implements kv.Batch.
func (m *meter) DeleteRange(lo, hi []byte) error {
	m.payRanges(1)
	return m.Batch.DeleteRange(lo, hi)
}

// payRanges takes the price of n range tombstones. After them, the next read sorts all of the batch again.
func (m *meter) payRanges(n int) {
	m.ranges += n
	m.tx.Spend(rangeCost + m.ranges/rangesUnit)
}

// FlushRemoved is Store.FlushRemoved for a command. The call pays only for its own ranges, because replicas may have written the
// earlier ones with another batch.
func (tx *Tx) FlushRemoved() error {
	s := tx.Store
	if !tx.Metered() {
		return s.FlushRemoved(tx.Batch)
	}
	if own := len(s.Removed) - s.meter.removed; own > 0 {
		s.meter.payRanges(own)
	}
	s.meter.removed = 0
	return s.FlushRemoved(s.meter.Batch)
}

// pay takes the price of a write. If that is too much, the command fails at its next step.
func (m *meter) pay(key []byte, valueLen int, deleted bool) {
	if m.streams.covers(key) {
		return
	}
	if !deleted {
		m.tx.Written.Metered += len(key) + valueLen
	}
	size := writeBytes + len(key) + valueLen
	if valueLen >= largeValue {
		size += valueLen
	}
	if m.isMetered(key) {
		p := spotOf(key)
		p.writes, p.deleted = 1, deleted
		if old, known := m.written.ReplaceOrInsert(p); known {
			p.writes += old.writes
			m.written.ReplaceOrInsert(p)
		} else {
			size += spotBytes
		}
		m.tx.Spend(m.written.Len() / (4 * cachedSpots))
	}
	m.tx.Spend(writeCost)
	m.tx.Hold(size)
}

// Get implements kv.Reader. A record that the call has written is found in the batch. If it is deleted, the storage also passes
// its older versions.
func (m *meter) Get(key []byte) ([]byte, bool, error) {
	if m.isMetered(key) {
		switch p, written := m.written.Get(spotOf(key)); {
		case !written && m.isNew(key):
			return nil, false, nil
		case !written:
			m.tx.Spend(lookupCost)
		case p.deleted:
			m.tx.Spend(lookupCost + int(p.writes)/versionsUnit)
		default:
			m.tx.Spend(1 + min(m.written.Len()/cachedSpots, lookupCost))
		}
	}
	return m.Batch.Get(key)
}

// Iter implements kv.Reader.
func (m *meter) Iter(lo, hi []byte) (kv.Iterator, error) {
	it, err := m.Batch.Iter(lo, hi)
	if err != nil || !m.isMetered(lo) {
		return it, err
	}
	m.tx.Spend(lookupCost)
	return &meteredIter{Iterator: it, meter: m, lo: spotOf(lo), hi: spotOf(hi)}, nil
}

// meteredIter pays for the writes of the call that it passes.
type meteredIter struct {
	kv.Iterator
	meter  *meter
	lo, hi spot // its bounds
	at     spot // it has paid for the writes here
	unpaid int  // versions passed, fewer than versionsUnit
}

func (it *meteredIter) First() bool { return it.forward(it.lo, true, it.Iterator.First()) }
func (it *meteredIter) Last() bool  { return it.backward(it.hi, true, it.Iterator.Last()) }
func (it *meteredIter) Next() bool  { return it.forward(it.at, false, it.Iterator.Next()) }
func (it *meteredIter) Prev() bool  { return it.backward(it.at, false, it.Iterator.Prev()) }

func (it *meteredIter) SeekGE(key []byte) bool {
	from := spotOf(key)
	if from.less(it.lo) {
		from = it.lo
	}
	return it.forward(from, true, it.Iterator.SeekGE(key))
}

func (it *meteredIter) SeekLT(key []byte) bool {
	from := spotOf(key)
	if it.hi.less(from) {
		from = it.hi
	}
	return it.backward(from, true, it.Iterator.SeekLT(key))
}

// forward pays for a move that has begun at from, and returns found. Only after a seek is from itself unpaid.
func (it *meteredIter) forward(from spot, seek, found bool) bool {
	if it.at = it.hi; found {
		it.at = spotOf(it.Key())
	}
	it.meter.written.AscendGreaterOrEqual(from, func(p spot) bool { return !it.at.less(p) && it.pass(p, seek || from.less(p)) })
	return found
}

// backward is forward for the other direction.
func (it *meteredIter) backward(from spot, seek, found bool) bool {
	if it.at = it.lo; found {
		it.at = spotOf(it.Key())
	}
	it.meter.written.DescendLessOrEqual(from, func(p spot) bool { return !p.less(it.at) && it.pass(p, seek || p.less(from)) })
	return found
}

// pass pays for the writes at p if they are unpaid, and reports whether the budget allows more.
func (it *meteredIter) pass(p spot, unpaid bool) bool {
	if unpaid {
		it.unpaid += int(p.writes)
	}
	units := it.unpaid / versionsUnit
	it.unpaid %= versionsUnit
	return it.meter.tx.Spend(units)
}
