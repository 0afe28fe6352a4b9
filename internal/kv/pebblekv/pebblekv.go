// Package pebblekv implements the ordered key space of package kv on Pebble.
package pebblekv

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"

	"millrace/internal/base/wire"
	"millrace/internal/kv"
)

// Reader reads a Pebble snapshot, database or indexed batch.
type Reader struct {
	R pebble.Reader
	// Decoded is what Notes returns. Nil keeps nothing.
	Decoded *any
}

// Notes implements kv.Noter.
func (r Reader) Notes() *any { return r.Decoded }

// Get implements kv.Reader.
func (r Reader) Get(key []byte) ([]byte, bool, error) {
	v, closer, err := r.R.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, err
	}
	out := append(make([]byte, 0, len(v)), v...)
	if err := closer.Close(); err != nil { // only here does Pebble report that it could not fetch a separated value
		return nil, false, err
	}
	return out, true, nil
}

// Iter implements kv.Reader.
func (r Reader) Iter(lo, hi []byte) (kv.Iterator, error) {
	it, err := r.R.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	if err != nil {
		return nil, err
	}
	return it, nil
}

// Batch writes an indexed Pebble batch, and reads through it.
type Batch struct {
	Reader
	B *pebble.Batch
}

// NewBatch wraps b, which must be indexed.
func NewBatch(b *pebble.Batch) Batch { return Batch{Reader{R: b}, b} }

// Set implements kv.Batch.
func (b Batch) Set(key, value []byte) error {
	if err := b.makeRoom(len(key) + len(value)); err != nil {
		return err
	}
	op := b.B.SetDeferred(len(key), len(value))
	copy(op.Key, key)
	wire.Copy(op.Value, value)
	return op.Finish()
}

// largeBatch is the size from which makeRoom grows a batch.
const largeBatch = 4 << 20

// makeRoom makes room for a write of n bytes in a large batch. Pebble would move the batch with one copy, which
// stops the whole node for too long; see wire.Copy. The index has only offsets, so it stays valid.
func (b Batch) makeRoom(n int) error {
	need := b.B.Len() + n + 1 + 2*binary.MaxVarintLen32 // with the kind and the two lengths
	if need < largeBatch {
		return nil
	}
	old := b.B.Repr()
	if need <= cap(old) {
		return nil
	}
	// The budgets of memory are powers of two. So is the capacity, and a full batch is not moved just before its end.
	grown := make([]byte, len(old), 1<<bits.Len(uint(need-1)))
	wire.Copy(grown, old)
	if err := b.B.SetRepr(grown); err != nil {
		return fmt.Errorf("grow a batch: %w", err)
	}
	return nil
}

// Delete implements kv.Batch.
func (b Batch) Delete(key []byte) error { return b.B.Delete(key, nil) }

// DeleteRange implements kv.Batch.
func (b Batch) DeleteRange(lo, hi []byte) error { return b.B.DeleteRange(lo, hi, nil) }

// Mark implements kv.Batch.
func (b Batch) Mark() kv.Mark { return kv.Mark{Bytes: b.B.Len(), Count: b.B.Count()} }

// countOffset is the place of the number of writes, a little-endian u32, in the encoding of
// a batch; see batchrepr.Header.
const countOffset = 8

// Undo implements kv.Batch. It builds the batch again from the writes before m, because
// Pebble cannot cut the index of a batch.
func (b Batch) Undo(m kv.Mark) error {
	kept := append([]byte(nil), b.B.Repr()[:m.Bytes]...)
	b.B.Reset()
	if m.Bytes <= batchrepr.HeaderLen {
		return nil
	}
	binary.LittleEndian.PutUint32(kept[countOffset:], m.Count)
	var before pebble.Batch
	if err := before.SetRepr(kept); err != nil {
		return fmt.Errorf("undo writes of a batch: %w", err)
	}
	if err := b.B.Apply(&before, nil); err != nil {
		return fmt.Errorf("undo writes of a batch: %w", err)
	}
	return nil
}
