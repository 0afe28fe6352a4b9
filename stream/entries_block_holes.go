package streams

import (
	"encoding/binary"
	"fmt"
	"math/bits"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
)

// A deletion from a block of several entries does not write the block again. It sets a bit in a small record beside it.
// The deletion of the last live entry removes both. The entries before Head.First are deleted too, and need no bit.
// For example, XDEL of 1-2 and then of 1-0 from the block 1-0, 1-1, 1-2 sets bit 2 and moves First to 1-1.
//
// A block that lives on is written again without its deleted entries half a minute later; see Tx.reclaim.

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
	h.spared.front = nil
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
		return tx.dropBlock(h, last, it.holes)
	case id == h.First:
		h.First = b.ids[live]
		return tx.reclaimLater(h)
	}
	it.holes.set(it.at)
	return tx.putHoles(h, last, it.holes)
}

// dropBlock deletes the block that ends with last, and has the holes d.
func (tx *Tx) dropBlock(h *Head, last ID, d holes) error {
	if d != (holes{}) {
		tx.emptied = append(tx.emptied, last.appendBytes(h.namedKey(kindHoles, nil)))
	}
	return tx.Batch.Delete(tx.blockKey(h, last))
}

// putHoles stores the holes of the block that ends with last.
func (tx *Tx) putHoles(h *Head, last ID, d holes) error {
	h.garbage.noteHoles(last)
	var value [16]byte
	return keyspace.FirstError(tx.Batch.Set(tx.idKey(h, kindHoles, last), d.append(value[:0])), tx.reclaimLater(h))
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

// Deleted entries can stay stored: in a block that has live ones, or before Head.First (retention_trim_deferred.go). From
// level 3 on, the first such entry puts its stream on the agenda, and Tx.reclaim removes all of them. The delay lets a
// queue delete whole blocks, which need not be written again.

const (
	reclaimDelayMS = 30_000
	// rewriteUnits are the units of a duty for a block that it writes again: those of a stream allow 1 MiB.
	rewriteUnits = 16
)

// garbageHead is the part of a head about deleted entries that are still stored.
//
//	+---------------+----------------------+
//	| dueMS uvarint | from, to: short IDs  |
//	+---------------+----------------------+
type garbageHead struct {
	dueMS int64 // when reclaim begins; zero: there is nothing to do
	// from and to bound the keys of holes, both included; 0-0: there are none. The holes of a block that a trim has
	// removed stay until reclaim finds them.
	from, to ID
}

func (g *garbageHead) append(b []byte) []byte {
	return g.to.appendShort(g.from.appendShort(binary.AppendUvarint(b, uint64(g.dueMS))))
}

func readGarbage(r *keyspace.Reader) garbageHead {
	return garbageHead{dueMS: int64(r.Uvarint()), from: readShortID(r), to: readShortID(r)}
}

// mayHaveHoles reports whether the block that ends with last is within the bounds.
func (g *garbageHead) mayHaveHoles(last ID) bool { return !last.Less(g.from) && !g.to.Less(last) }

// noteHoles widens the bounds for the block that ends with last.
func (g *garbageHead) noteHoles(last ID) {
	if g.to.IsZero() || last.Less(g.from) {
		g.from = last
	}
	g.to = maxID(g.to, last)
}

// reclaimLater makes sure that reclaim will run for h.
func (tx *Tx) reclaimLater(h *Head) error {
	if h.garbage.dueMS != 0 || tx.Level < level.Three {
		return nil
	}
	return tx.setReclaim(h, tx.NowMS+reclaimDelayMS)
}

// setReclaim makes reclaim due for h at atMS. Zero means never.
func (tx *Tx) setReclaim(h *Head, atMS int64) error { return tx.setDue(h, h.AgendaMS, atMS) }

// reclaim removes the deleted entries of h from the key space. It counts units as a duty does. No
// command sees a change, so it also runs for a mirrored stream.
func (tx *Tx) reclaim(h *Head, most int) (units int, err error) {
	if err := keyspace.FirstError(tx.EndCommand(), tx.seal(h)); err != nil {
		return 0, err
	}
	units = int(min(h.trimmed.count, tx.rangeMin()))
	if err := tx.dropTrimmed(h, tx.rangeMin()); err != nil || h.span.none() {
		return units, err
	}
	if tx.noSpace { // a block that is written again takes room before it frees any
		return units, tx.reclaimLater(h)
	}
	n, err := tx.rewriteHoled(h, most-units)
	switch units += n; {
	case err != nil:
		return units, err
	case !h.garbage.to.IsZero():
		return units, tx.setReclaim(h, tx.NowMS)
	case h.Length == 0:
		return units, nil
	}
	return units + rewriteUnits, tx.rewriteBlockOf(h, h.First)
}

// rewriteHoled writes the first blocks with holes again, for about most units, and narrows the bounds of the holes.
func (tx *Tx) rewriteHoled(h *Head, most int) (units int, err error) {
	g := &h.garbage
	if g.to.IsZero() {
		return 0, nil
	}
	var lasts []ID
	lo, hi := h.idSpan(kindHoles, g.from, g.to)
	next := ID{}
	err = tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
		last := idOfKey(key)
		if units >= max(most, 1) {
			next = last
			return false, nil
		}
		lasts = append(lasts, last)
		if units++; h.Length > 0 && !last.Less(h.First) {
			units += rewriteUnits
		}
		return true, nil
	})
	for _, last := range lasts {
		if err == nil && h.Length > 0 && !last.Less(h.First) {
			err = tx.rewriteBlockOf(h, last)
		} else if err == nil {
			err = tx.Batch.Delete(tx.idKey(h, kindHoles, last))
		}
	}
	if g.from = next; next.IsZero() {
		g.to = ID{}
	}
	return units, err
}

// rewriteBlockOf replaces the block that spans id by its live entries, if it has others. They get blocks of at most
// half as many entries, so that no entry is written more than eight times, however slowly its neighbours are deleted.
func (tx *Tx) rewriteBlockOf(h *Head, id ID) (err error) {
	if h.isCold(id) {
		return nil
	}
	it, err := tx.entryIter(h, h.hotFrom(), MaxID)
	if err != nil {
		return err
	}
	defer func() { err = keyspace.FirstError(err, it.close()) }()
	it.place(id)
	if it.in != &it.decoded || !it.decoded.spans(id) {
		return keyspace.FirstError(it.err, fmt.Errorf("stream: no block of %q spans %v", h.Name, id))
	}
	old := &it.decoded
	if it.alone() || it.holes == (holes{}) && !old.ids[0].Less(h.First) {
		return nil
	}
	h.spared.front = nil
	var live block
	for i, id := range old.ids {
		if !id.Less(h.First) && !it.holes.has(i) {
			live.add(id, old.values[i])
		}
	}
	err = tx.Batch.Delete(tx.blockKey(h, old.last()))
	if it.holes != (holes{}) {
		err = keyspace.FirstError(err, tx.Batch.Delete(tx.idKey(h, kindHoles, old.last())))
	}
	for at, half := 0, len(old.ids)/2; at < len(live.ids) && err == nil; at += half {
		end := min(at+half, len(live.ids))
		err = tx.state.open.write(tx.Batch, h, block{live.ids[at:end], live.values[at:end]})
	}
	return err
}

// clearAfter removes deleted entries and holes beyond last, which no live entry is beyond, because new entries may get
// their IDs. For example, after XDEL of 3-0 from the block 1-0, 3-0 and XSETID to 1-0, the entry 2-0 would lie inside that block.
func (tx *Tx) clearAfter(h *Head, last ID) error {
	g := &h.garbage
	if !last.Less(g.to) {
		return nil
	}
	if h.Length > 0 && h.open == nil {
		if err := tx.rewriteBlockOf(h, h.LastEntry); err != nil {
			return err
		}
	}
	_, lo := h.idSpan(kindHoles, last, last)
	_, hi := h.idSpan(kindHoles, g.to, g.to)
	if g.to = last; last.Less(g.from) {
		g.from, g.to = ID{}, ID{}
	}
	return tx.Batch.DeleteRange(lo, hi)
}
