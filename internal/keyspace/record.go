package keyspace

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/base/wire"
)

// Reader reads the fields of a stored record. Callers read all fields and then call Err once.
type Reader struct{ wire.Reader }

// NewReader returns a Reader of b.
func NewReader(b []byte) Reader { return Reader{wire.Reader{Rest: b}} }

// Err returns an error when a field could not be read or bytes are left over. The error
// names the sort of the record and the name that it belongs to.
func (r *Reader) Err(what string, name []byte) error {
	if !r.Done() {
		return fmt.Errorf("stream: %s of %q cannot be decoded", what, name)
	}
	return nil
}

// HasKeys reports whether there is a key in [lo, hi).
func (tx *Tx) HasKeys(lo, hi []byte) (found bool, err error) {
	err = tx.Scan(lo, hi, func(_, _ []byte) (bool, error) {
		found = true
		return false, nil
	})
	return found, err
}

// Scan calls f on the records in [lo, hi) in order until f returns false or an error. key
// and value are valid only during the call.
func (tx *Tx) Scan(lo, hi []byte, f func(key, value []byte) (bool, error)) (err error) {
	return tx.ScanFrom(lo, hi, nil, f)
}

// ScanFrom is Scan, but it starts at the last key in [lo, hi) up to first, if there is one.
func (tx *Tx) ScanFrom(lo, hi, first []byte, f func(key, value []byte) (bool, error)) (err error) {
	it, err := tx.KV.Iter(lo, hi)
	if err != nil {
		return err
	}
	defer func() {
		if e := it.Close(); err == nil {
			err = e
		}
	}()
	ok := first != nil && it.SeekLT(append(first, 0))
	for ok = ok || it.First(); ok; ok = it.Next() {
		more, err := f(it.Key(), it.Value())
		if err != nil || !more {
			return err
		}
	}
	return it.Error()
}

// AppendUvarints appends each number as a uvarint.
func AppendUvarints(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

// RecordWalk serves Value.EachRecord. It calls Visit on records, and takes a unit for each, until Visit returns false or an error.
type RecordWalk struct {
	Tx    *Tx
	Visit func(key, value []byte) (bool, error)
	// Done says that Visit has returned false. Span and One then do nothing.
	Done bool
}

func (w *RecordWalk) take(key, value []byte) (bool, error) {
	more, err := w.Visit(key, value)
	if w.Done = !more; err == nil && more {
		err = w.Tx.Step(1)
	}
	return more, err
}

// Span visits the records in [lo, hi).
func (w *RecordWalk) Span(lo, hi []byte) error {
	if w.Done {
		return nil
	}
	return w.Tx.Scan(lo, hi, w.take)
}

// One visits a single record, whose value is nil if it is missing. A record may have thousands of old versions, and unlike
// an iterator, this look-up does not cross them.
func (w *RecordWalk) One(key []byte) error {
	if w.Done {
		return nil
	}
	value, _, err := w.Tx.KV.Get(key)
	if err == nil {
		_, err = w.take(key, value)
	}
	return err
}

// Tally adds up the sizes of some records of one kind, to estimate the size of all.
type Tally struct {
	Records, Bytes uint64
}

// Add counts a record.
func (t *Tally) Add(key, value []byte) {
	t.Records++
	t.Bytes += uint64(len(key) + len(value))
}

// Of returns the estimated size of count records. For example, after two records of 30
// bytes together, ten records have 150.
func (t *Tally) Of(count uint64) uint64 {
	if t.Records == 0 {
		return 0
	}
	return t.Bytes/t.Records*count + t.Bytes%t.Records*count/t.Records
}

// Sample estimates the size of the count records in [lo, hi) from the first n. It takes no step
// after the last record, because that may have many old versions.
func (tx *Tx) Sample(lo, hi []byte, count uint64, n int64) (uint64, error) {
	if count == 0 {
		return 0, nil
	}
	var t Tally
	err := tx.Scan(lo, hi, func(key, value []byte) (bool, error) {
		t.Add(key, value)
		return t.Records < min(uint64(n), count), tx.Step(1)
	})
	return t.Of(count), err
}

// MaxMeasured bounds the records that [Tx.Measure] reads.
const MaxMeasured = 100_000

// Measure returns the exact size of all records of v, or [ErrManyRecords] if there are more than MaxMeasured.
func (tx *Tx) Measure(v Value) (uint64, error) {
	var t Tally
	err := v.EachRecord(tx, func(key, value []byte) (bool, error) {
		t.Add(key, value)
		return t.Records <= MaxMeasured, nil
	})
	if err == nil && t.Records > MaxMeasured {
		return 0, ErrManyRecords
	}
	return t.Bytes, err
}
