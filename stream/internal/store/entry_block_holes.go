package store

import (
	"encoding/binary"
	"fmt"
	"math/bits"

	"millrace/internal/keyspace"
	"millrace/stream/streamid"
)

// A deletion from a block of several entries does not write the block again. It sets a bit in a small record beside it.
// The deletion of the last live entry removes both. The entries before Head.First are deleted too, and need no bit.
// For example, XDEL of 1-2 and then of 1-0 from the block 1-0, 1-1, 1-2 sets bit 2 and moves First to 1-1.
//
// A block that lives on is written again without its deleted entries half a minute later; see Tx.Reclaim.

// Holes has bit i set if entry i of a block is deleted. Its key has KindHoles and the block's last ID.
//
//	+---------------+-----------------+
//	| bits 0 to 63  | bits 64 to 127  |
//	| u64           | u64             |
//	+---------------+-----------------+
type Holes [MaxBlockEntries / 64]uint64

// Has reports whether the entry with index i is deleted.
func (d *Holes) Has(i int) bool { return d[i/64]>>(i%64)&1 != 0 }

// Set marks the entry with index i as deleted.
func (d *Holes) Set(i int) { d[i/64] |= 1 << (i % 64) }

func (d *Holes) append(b []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, d[0]), d[1])
}

// DecodeHoles reads the value of a record of KindHoles, which has at least one bit set.
func DecodeHoles(value []byte) (Holes, error) {
	r := keyspace.NewReader(value)
	d := Holes{r.U64(), r.U64()}
	if !r.Done() || d == (Holes{}) {
		return Holes{}, fmt.Errorf("stream: holes %x cannot be decoded", value)
	}
	return d, nil
}

// Print lists the indexes of the deleted entries.
func (d *Holes) Print() string {
	at := make([]int, 0, bits.OnesCount64(d[0])+bits.OnesCount64(d[1]))
	for i := range MaxBlockEntries {
		if d.Has(i) {
			at = append(at, i)
		}
	}
	return fmt.Sprint(at)
}

// holesOf returns the holes of the block that ends with last.
func (tx *Tx) holesOf(h *Head, last streamid.ID) (Holes, error) {
	if !h.Garbage.MayHaveHoles(last) {
		return Holes{}, nil
	}
	var key [keyspace.ValuePrefixLen + 1 + streamid.Size]byte // not tx.KeyBuf, because an iterator may move while a caller holds a key
	value, ok, err := tx.KV.Get(last.AppendBytes(append(append(key[:0], h.Prefix...), KindHoles)))
	if err != nil || !ok {
		return Holes{}, err
	}
	return DecodeHoles(value)
}

// DropBlock deletes the block that ends with last, and has the holes d.
func (tx *Tx) DropBlock(h *Head, last streamid.ID, d Holes) error {
	if d != (Holes{}) {
		tx.emptied = append(tx.emptied, last.AppendBytes(h.NamedKey(KindHoles, nil)))
	}
	return tx.Batch.Delete(tx.BlockKey(h, last))
}

// PutHoles stores the holes of the block that ends with last.
func (tx *Tx) PutHoles(h *Head, last streamid.ID, d Holes) error {
	h.Garbage.noteHoles(last)
	var value [16]byte
	return keyspace.FirstError(tx.Batch.Set(tx.IDKey(h, KindHoles, last), d.append(value[:0])), tx.ReclaimLater(h))
}

// dropEmptied deletes the holes of the blocks that the command has deleted. They stay until it ends, because an iterator that
// was opened before still finds such a block, and must not show entries that earlier commands deleted.
func (tx *Tx) dropEmptied() error {
	for _, key := range tx.emptied {
		if err := tx.Batch.Delete(key); err != nil {
			return fmt.Errorf("delete %s: %w", PrintKey(key), err)
		}
	}
	tx.emptied = nil
	return nil
}
