package streams

import (
	"encoding/binary"
	"fmt"
	"math/bits"

	"millrace/internal/state/keyspace"
)

// A deletion from a block of several entries does not write the block again. It sets a bit in a small record beside it.
// The deletion of the last live entry removes both. The entries before Head.First are deleted too, and need no bit.
// For example, XDEL of 1-2 and then of 1-0 from the block 1-0, 1-1, 1-2 sets bit 2 and moves First to 1-1.
//
// A block that lives on is written again without its deleted entries half a minute later; see entries_block_reclaim.go.

// holes has bit i set if entry i of a block is deleted. Its key has kindHoles and the block's last ID.
//
//	+---------------+-----------------+
//	| bits 0 to 63  | bits 64 to 127  |
//	| u64           | u64             |
//	+---------------+-----------------+
type holes [maxBlockEntries / 64]uint64

func (d *holes) has(i int) bool { return d[i/64]>>(i%64)&1 != 0 }
func (d *holes) set(i int)      { d[i/64] |= 1 << (i % 64) }

func (d *holes) append(b []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, d[0]), d[1])
}

func decodeHoles(value []byte) (holes, error) {
	r := keyspace.NewReader(value)
	d := holes{r.U64(), r.U64()}
	if !r.Done() || d == (holes{}) {
		return holes{}, fmt.Errorf("stream: holes %x cannot be decoded", value)
	}
	return d, nil
}

// print lists the indexes of the deleted entries.
func (d *holes) print() string {
	at := make([]int, 0, bits.OnesCount64(d[0])+bits.OnesCount64(d[1]))
	for i := range maxBlockEntries {
		if d.has(i) {
			at = append(at, i)
		}
	}
	return fmt.Sprint(at)
}

// holesOf returns the holes of the block that ends with last.
func (tx *Tx) holesOf(h *Head, last ID) (holes, error) {
	if !h.garbage.mayHaveHoles(last) {
		return holes{}, nil
	}
	var key [keyspace.ValuePrefixLen + 1 + idBytes]byte // not tx.KeyBuf, because an iterator may move while a caller holds a key
	value, ok, err := tx.KV.Get(last.appendBytes(append(append(key[:0], h.Prefix...), kindHoles)))
	if err != nil || !ok {
		return holes{}, err
	}
	return decodeHoles(value)
}

// erase deletes the stored entry id, which is live. The caller updates the counts and the ends of the stream.
// erase moves Head.First if id is there and the next live entry is in the same block.
func (c *entryCursor) erase(id ID) error {
	tx, h := c.tx, c.h
	if h.isCold(id) {
		return c.eraseCold(id)
	}
	if h.tier != nil {
		h.tier.upload.noteDeleted(id)
	}
	if h.open != nil && h.open.spans(id) {
		if err := tx.seal(h); err != nil {
			return err
		}
	}
	if h.span.none() {
		return tx.Batch.Delete(tx.idKey(h, kindEntry, id))
	}
	if err := c.findStored(id); err != nil {
		return err
	}
	it := c.it
	if it.alone() {
		return tx.Batch.Delete(tx.idKey(h, kindEntry, id))
	}
	b, last := it.in, it.in.last()
	if it.modified != h.Modified {
		var err error
		if it.holes, err = tx.holesOf(h, last); err != nil {
			return err
		}
	}
	live, _ := b.search(h.First)
	for live < len(b.ids) && (live == it.at || it.holes.has(live)) {
		live++
	}
	switch {
	case live == len(b.ids):
		if it.holes != (holes{}) {
			tx.emptied = append(tx.emptied, last.appendBytes(h.namedKey(kindHoles, nil)))
		}
		return tx.Batch.Delete(tx.blockKey(h, last))
	case id == h.First:
		h.First = b.ids[live]
		return tx.reclaimLater(h)
	}
	it.holes.set(it.at)
	h.garbage.noteHoles(last)
	var value [16]byte
	return keyspace.FirstError(tx.Batch.Set(tx.idKey(h, kindHoles, last), it.holes.append(value[:0])), tx.reclaimLater(h))
}

// findStored moves c.it to the entry id, which is live and in no open block.
func (c *entryCursor) findStored(id ID) error {
	if c.it != nil && c.it.find(id) && c.it.in == &c.it.decoded {
		return nil
	}
	if err := c.close(); err != nil { // it may be older than the block
		return err
	}
	ok, err := c.find(id)
	if err == nil && !ok {
		err = fmt.Errorf("stream: the entry %v of %q is not stored", id, c.h.Name)
	}
	return err
}

// erased tells c that Head.Modified has changed only for its own deletion, so that the holes it knows are current.
func (c *entryCursor) erased() {
	if c.it != nil {
		c.it.modified = c.h.Modified
	}
}

// dropEmptied deletes the holes of the blocks that the command has deleted. They stay until it ends, because an iterator that
// was opened before still finds such a block, and must not show entries that earlier commands deleted.
func (tx *Tx) dropEmptied() error {
	for _, key := range tx.emptied {
		if err := tx.Batch.Delete(key); err != nil {
			return fmt.Errorf("delete %s: %w", printKey(key), err)
		}
	}
	tx.emptied = nil
	return nil
}
