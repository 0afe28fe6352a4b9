package script

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/resp"
)

// This file has the budget of scripts in records of feature level 3, where work and memory are paid in the same units.

var errLevel3Budget = resp.Err(fmt.Sprintf("OVERBUDGET The script needs more work than one call may do, and was undone. "+
	"Let it do less at a time, or raise the parameter script-budget (1 to %d).", maxBudgetFactor))

// stepScriptLevel3 takes the units for fetching a script. A call that repeats one script pays less, because it is compiled by then.
func stepScriptLevel3(tx *keyspace.Tx, sha digest, source []byte) error {
	if last := &stateOf(tx).lastScript; *last != sha {
		*last = sha
		return tx.Step(len(source) / sourceUnit)
	}
	return tx.StepRead(len(source))
}

// tombstonesUnit is how many tombstones a read may pass for one unit.
const tombstonesUnit = 32

// tombstoneMeter is the batch of a running script. A read steps over the tombstones in its way, so a loop of HDEL and HGETALL
// takes quadratic time for a linear number of commands. The storage cannot say how many steps a read has taken, because that
// differs between replicas. So a read pays for all tombstones that may be in its way, if the scripts of this call have left them.
// An iterator also steps over the old versions of a key that was written again, so these count as tombstones.
//
// It counts only keys for which no cache decides whether they are read: elements and the index. The metadata of a deleted key
// is not read again, because keyspace.Store remembers the deletion.
// Streams and lists keep their tombstones out of the way by themselves.
type tombstoneMeter struct {
	kv.Batch
	tx      *keyspace.Tx
	byKey   map[string]int // for Get, which passes the older versions of a deleted key
	byRange map[string]int // for Iter; see rangeOf
	sets    map[string]int // of each key of a range, since its last Delete
	metered [256]bool      // by kind; see keyspace.DataType.MeteredKinds
}

// meteredBatch returns the batch for a script. All scripts of a call share one.
func meteredBatch(tx *keyspace.Tx) *tombstoneMeter {
	s := stateOf(tx)
	if s.meter == nil {
		s.meter = &tombstoneMeter{Batch: tx.Batch, tx: tx, byKey: map[string]int{}, byRange: map[string]int{}, sets: map[string]int{}}
		for _, t := range tx.Types {
			for _, kind := range []byte(t.MeteredKinds) {
				s.meter.metered[kind] = true
			}
		}
	}
	return s.meter
}

// Set implements kv.Batch.
func (m *tombstoneMeter) Set(key, value []byte) error {
	if walk := m.rangeOf(key); walk != nil {
		if m.sets[string(key)]++; m.sets[string(key)] > 1 {
			m.byRange[string(walk)]++
		}
	}
	return m.Batch.Set(key, value)
}

// Delete implements kv.Batch.
func (m *tombstoneMeter) Delete(key []byte) error {
	if walk := m.rangeOf(key); walk != nil {
		m.byKey[string(key)] += max(m.sets[string(key)], 1)
		delete(m.sets, string(key))
		m.byRange[string(walk)]++
	}
	return m.Batch.Delete(key)
}

// Get implements kv.Reader.
func (m *tombstoneMeter) Get(key []byte) ([]byte, bool, error) {
	m.tx.Spend(m.byKey[string(key)] / tombstonesUnit)
	return m.Batch.Get(key)
}

// Iter implements kv.Reader.
func (m *tombstoneMeter) Iter(lo, hi []byte) (kv.Iterator, error) {
	m.tx.Spend(m.byRange[string(m.rangeOf(lo))] / tombstonesUnit)
	return m.Batch.Iter(lo, hi)
}

// rangeOf returns the prefix that a key shares with the others of a walk: the elements of one kind of one value, or the
// index of a slot. It returns nil for other keys.
func (m *tombstoneMeter) rangeOf(key []byte) []byte {
	if len(key) < 4 {
		return nil
	}
	switch n := binary.BigEndian.Uint16(key[2:]); {
	case n == keyspace.IndexLen:
		return key[:4]
	case n == keyspace.ValueLen && len(key) > keyspace.ValuePrefixLen && m.metered[key[keyspace.ValuePrefixLen]]:
		return key[:keyspace.ValuePrefixLen+1]
	}
	return nil
}
