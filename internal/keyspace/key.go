package keyspace

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/format/changes"
	"millrace/internal/kv"
)

// Key is the metadata that keys of all types have. A data type embeds it in the struct that implements [Value], so that a key
// takes one allocation.
//
//	+------+---------+-------------------+------------------+----------------+----------------+------------------+
//	| type | version | expireAtMS varint | modified uvarint | number uvarint | length uvarint | Value.AppendMeta |
//	| u8   | u8      |                   |                  |                |                |                  |
//	+------+---------+-------------------+------------------+----------------+----------------+------------------+
type Key struct {
	Name []byte
	// Value is the struct that embeds this Key.
	Value Value
	// ExpireAtMS is the deadline, in milliseconds since the Unix epoch; zero means none. Only [Tx.SetDeadline] changes it.
	ExpireAtMS int64
	// Modified is the number of the last modification; see [Tx.Modify].
	Modified uint64
	// Number is the number of the modification that created the value, so no other value of the shard has it.
	Number uint64
	// Length is the number of entries, elements or bytes.
	Length uint64
	// Prefix begins the keys of all records of the value, and contains Number (layout.go). It is nil before [Tx.Register].
	Prefix []byte

	// Flow counts the changes of a list or a sorted set since the census was last told. It is not stored.
	Flow changes.Flow

	Type Type
	// Partitioned says that the key is one of several that clients see as one, so commands on it need a check of their route.
	Partitioned bool
	// Hidden says that commands which list or count keys leave the key out. Only a partition is hidden.
	Hidden bool
	// Gone says that the key was removed, so Flush must not write it again.
	Gone bool

	dirty   bool   // whether Flush has to write it
	queued  bool   // whether it is in Store.dirty; it stays there after Tx.WriteOut
	unnoted bool   // whether the census has yet to hear of its name
	touched uint64 // value of Store.round when the key was last touched
}

// MetaVersion is the first version of the metadata of every type. Lower numbers belong to feature level 1, which only package legacy reads.
const MetaVersion = 3

// Expired reports whether the deadline of k has passed at nowMS.
func (k *Key) Expired(nowMS int64) bool { return k.ExpireAtMS != 0 && k.ExpireAtMS <= nowMS }

// Large reports whether the metadata alone tells that k has more than [PointDeleteMax] records.
func (k *Key) Large() bool {
	c, ok := k.Value.(Composite)
	return k.Value.RecordCount() > PointDeleteMax || ok && c.Parts() > PointDeleteMax
}

// Append appends the stored form of k to b.
func (k *Key) Append(b []byte) []byte {
	at := len(b)
	b = binary.AppendVarint(append(b, byte(k.Type), 0), k.ExpireAtMS)
	b = binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(b, k.Modified), k.Number), k.Length)
	b, version := k.Value.AppendMeta(b)
	b[at+1] = version
	return b
}

// DecodeKey reads the metadata of the key name. The result shares no memory with name or b.
func (ts Types) DecodeKey(name, b []byte) (*Key, error) {
	r := NewReader(b)
	t, version, err := ts.readType(name, &r)
	if err != nil {
		return nil, err
	}
	expireAtMS, modified, number, length := r.Varint(), r.Uvarint(), r.Uvarint(), r.Uvarint()
	k, ok := t.Decode(version, r.Rest)
	if r.Bad || !ok {
		return nil, fmt.Errorf("stream: head of %q cannot be decoded", name)
	}
	k.Name, k.Type, k.Prefix = append([]byte(nil), name...), t.Number, ValuePrefix(kv.Slot(name), number)
	k.ExpireAtMS, k.Modified, k.Number, k.Length = expireAtMS, modified, number, length
	return k, nil
}

// readType reads the first two bytes of the metadata of the key name.
func (ts Types) readType(name []byte, r *Reader) (t *DataType, version byte, err error) {
	number, version := Type(r.U8()), r.U8()
	if t = ts.Of(number); t == nil || !t.knows(version) {
		return nil, 0, fmt.Errorf("stream: head of %q has type %d, version %d: not known here", name, number, version)
	}
	return t, version, nil
}

// flush writes k into b. It builds keys and values in buf, and returns buf, which may have grown, for the next call.
func (k *Key) flush(b kv.Batch, buf []byte) (_ []byte, err error) {
	if k.Gone {
		return buf, nil
	}
	if c, ok := k.Value.(Composite); ok {
		buf, err = c.FlushParts(b, buf)
	}
	if err == nil {
		k.dirty = false
		buf = appendMetaKey(buf[:0], k.Name)
		n := len(buf)
		buf = k.Append(buf)
		err = b.Set(buf[:n], buf[n:])
	}
	if err != nil {
		return buf, fmt.Errorf("stream: write the head of %q: %w", k.Name, err)
	}
	return buf, nil
}
