package keyspace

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
