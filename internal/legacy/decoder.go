package legacy

import (
	"encoding/binary"

	"millrace/stream/rdb"
)

// decoder reads the fields of a record. After the first field that is cut short, bad is set and the results mean nothing.
type decoder struct {
	rest []byte
	bad  bool
}

// take returns the next n bytes, which share memory with the record.
func (d *decoder) take(n uint64) []byte {
	if n > uint64(len(d.rest)) {
		d.bad = true
		return make([]byte, 8) // enough for the callers that decode a number
	}
	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) u8() byte      { return d.take(1)[0] }
func (d *decoder) u16() uint16   { return binary.BigEndian.Uint16(d.take(2)) }
func (d *decoder) u64() uint64   { return binary.BigEndian.Uint64(d.take(8)) }
func (d *decoder) id() rdb.ID    { return rdb.ID{MS: d.u64(), Seq: d.u64()} }
func (d *decoder) bytes() []byte { return d.take(d.uvarint()) }

func (d *decoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.rest)
	d.bad, d.rest = d.bad || n <= 0, d.rest[max(n, 0):]
	return v
}

func (d *decoder) varint() int64 {
	v, n := binary.Varint(d.rest)
	d.bad, d.rest = d.bad || n <= 0, d.rest[max(n, 0):]
	return v
}

// version reads the byte that begins most records, which is always 1.
func (d *decoder) version() {
	if d.u8() != 1 {
		d.bad = true
	}
}

// check returns an error about a record if one of the fields so far was bad.
func (d *decoder) check(record string) error {
	if d.bad {
		return damaged("%s cannot be decoded", record)
	}
	return nil
}
