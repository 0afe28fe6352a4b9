package streams

import (
	"bytes"
	"fmt"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
)

// entryIter walks the live entries of a stream, whether they are stored alone, in blocks, in the open block, or cold.
// It shows the entries that there were when it was opened, but may leave out those that were deleted since.
// When a move returns false, close tells whether the entries ended or a read failed.
type entryIter struct {
	tx       *Tx
	h        *Head
	from, to ID // of the entries, both included

	cold   *coldIter // nil if the range has no cold entries; otherwise from is the first hot ID
	inCold bool      // whether the iterator stands at a cold entry

	stored kv.Iterator // nil if all entries are cold or in the open block
	open   block       // the open block, which follows the stored ones

	in       *block // &decoded or &open; nil if the iterator is in no block
	at       int    // index in it
	valid    bool   // whether that is a live entry within the bounds
	decoded  block  // where stored stands; an entry that is stored alone has no value here
	floor    ID     // no other stored block ends between here and the end of decoded
	holes    holes  // of in
	modified uint64 // Head.Modified when holes was read

	metered bool   // whether the blocks that it reads count for Tx.blockBytes
	key     []byte // of the latest search
	err     error
}

// entryIter returns an iterator over the entries from from to to, both included. It
// narrows the bounds to the live entries, so that the iterator does not have to skip the
// tombstones of trimmed entries. The caller closes it.
func (tx *Tx) entryIter(h *Head, from, to ID) (*entryIter, error) {
	it := tx.closedIter
	if tx.closedIter = nil; it == nil {
		it = new(entryIter)
	}
	it.tx, it.h, it.from, it.to = tx, h, maxID(from, h.First), to
	if h.LastEntry.Less(to) {
		it.to = h.LastEntry
	}
	if h.isCold(it.from) {
		it.cold, it.from = tx.coldIter(h, it.from, it.to), following(h.tier.last)
		if h.isCold(it.to) {
			return it, nil
		}
	}
	if h.open != nil {
		if it.open = h.open.block; !it.from.Less(it.open.ids[0]) {
			return it, nil
		}
	}
	n := len(it.keyOf(it.from))
	it.key = h.appendEntriesEnd(it.key, h.span.end(maxID(it.from, it.to)))
	var err error
	if it.stored, err = tx.KV.Iter(it.key[:n:n], it.key[n:]); err != nil {
		return nil, fmt.Errorf("iterate over entries of %q: %w", h.Name, err)
	}
	return it, nil
}

// close returns the first error of the iterator, which must not be used afterwards.
func (it *entryIter) close() error {
	err := it.err
	if it.cold != nil {
		err = keyspace.FirstError(err, it.cold.err)
	}
	if it.stored != nil {
		err = keyspace.FirstError(it.stored.Error(), err, it.stored.Close())
	}
	if err != nil {
		err = fmt.Errorf("iterate over entries of %q: %w", it.h.Name, err)
	}
	it.decoded.reset()
	it.tx.closedIter = it
	*it = entryIter{decoded: it.decoded, key: it.key}
	return err
}

// id returns the ID of the entry at which the iterator stands.
func (it *entryIter) id() ID {
	if it.inCold {
		return it.cold.id()
	}
	return it.in.ids[it.at]
}

// value returns the value of that entry. It is valid until the next move.
func (it *entryIter) value() []byte {
	if it.inCold {
		return it.cold.value()
	}
	if it.alone() {
		return it.stored.Value()
	}
	return it.in.values[it.at]
}

// alone reports whether the entry is stored under a key of its own.
func (it *entryIter) alone() bool {
	return !it.inCold && it.in == &it.decoded && len(it.decoded.ids) == 1
}

// storedBytes returns the bytes of a hot entry with its share of the key and the rows of its block.
func (it *entryIter) storedBytes() uint64 {
	const keyBytes, rowBytes = keyspace.ValuePrefixLen + 1 + idBytes, 3
	n := len(it.value()) + keyBytes/len(it.in.ids)
	if len(it.in.ids) > 1 {
		n += rowBytes
	}
	return uint64(n)
}

// first moves to the first entry.
func (it *entryIter) first() bool { return it.seek(ID{}) }

// seek moves to the first entry from id on.
func (it *entryIter) seek(id ID) bool {
	if it.cold != nil && it.inColdPart(it.cold.seek(id)) {
		return it.inCold
	}
	it.place(maxID(id, it.from))
	return it.forward()
}

// find moves to the entry id, and reports whether there is one. It is cheapest when the IDs of the calls rise.
func (it *entryIter) find(id ID) bool {
	if it.cold != nil && it.inColdPart(it.cold.find(id)) {
		return it.inCold
	}
	it.valid = !id.Less(it.from) && !it.to.Less(id) && it.place(id) && !it.holes.has(it.at)
	return it.valid
}

// next moves to the next entry.
func (it *entryIter) next() bool {
	switch {
	case !it.inCold:
		it.at++
	case it.inColdPart(it.cold.move(+1)):
		return it.inCold
	default:
		it.place(it.from)
	}
	return it.forward()
}

// last moves to the last entry.
func (it *entryIter) last() bool { return it.lastHot() || it.lastCold() }

// lastHot moves to the last entry that is not cold.
func (it *entryIter) lastHot() bool {
	it.inCold = false
	endsWithStored := it.stored != nil && len(it.open.ids) == 0 && it.to == it.h.LastEntry
	if endsWithStored { // after a seek forward, the first step back would search each level again
		it.enter(it.stored.Last())
	}
	if it.place(it.to) {
		return it.backward()
	}
	if it.in == nil && it.err == nil { // no block ends at to or later
		it.enter(it.stored != nil && it.stored.Last())
		it.at = len(it.decoded.ids)
	}
	it.at--
	return it.backward()
}

// prev moves to the entry before.
func (it *entryIter) prev() bool {
	if it.inCold {
		return it.inColdPart(it.cold.move(-1)) && it.inCold
	}
	it.at--
	return it.backward() || it.lastCold()
}

// place moves to the first entry from id on, live or not, and reports whether that is id.
func (it *entryIter) place(id ID) (found bool) {
	switch {
	case it.in == &it.decoded && !id.Less(it.floor) && !it.decoded.last().Less(id):
	case it.stored == nil || len(it.open.ids) > 0 && !id.Less(it.open.ids[0]):
		it.enterOpen()
	case !it.enter(it.seekStored(id)):
		it.enterOpen()
	case id.Less(it.floor): // so that other missing IDs before this block do not read it again
		it.floor = id
	}
	if it.in != nil {
		it.at, found = it.in.search(id)
	}
	return found
}

// seekStored moves stored to the first block that ends at id or later. It tries a few steps before it searches.
func (it *entryIter) seekStored(id ID) bool {
	key := it.keyOf(id)
	if it.in == &it.decoded && it.decoded.last().Less(id) {
		for range cursorSteps {
			if !it.stored.Next() {
				return false
			}
			if bytes.Compare(it.stored.Key(), key) >= 0 {
				return true
			}
		}
	}
	return it.stored.SeekGE(key)
}

func (it *entryIter) keyOf(id ID) []byte {
	it.key = id.appendBytes(append(append(it.key[:0], it.h.Prefix...), kindEntry))
	return it.key
}

// forward moves on to a live entry, unless the iterator stands at one.
func (it *entryIter) forward() bool {
	for it.valid = false; it.in != nil; it.at = 0 {
		for ; it.at < len(it.in.ids); it.at++ {
			if !it.holes.has(it.at) {
				it.valid = !it.to.Less(it.id())
				return it.valid
			}
		}
		if it.in == &it.open || !it.in.last().Less(it.to) {
			break
		}
		if !it.enter(it.stored.Next()) {
			it.enterOpen()
		}
	}
	return false
}

// backward moves back to a live entry, unless the iterator stands at one.
func (it *entryIter) backward() bool {
	for it.valid = false; it.in != nil; it.at = len(it.decoded.ids) - 1 {
		for ; it.at >= 0; it.at-- {
			if !it.holes.has(it.at) {
				it.valid = !it.id().Less(it.from)
				return it.valid
			}
		}
		switch {
		case !it.from.Less(it.in.ids[0]):
			return false
		case it.in == &it.open:
			it.enter(it.stored.Last())
		default:
			it.enter(it.stored.Prev())
		}
	}
	return false
}

// enter decodes the block at which stored stands, if ok says that there is one. It reports whether the iterator is in it.
func (it *entryIter) enter(ok bool) bool {
	it.in, it.holes = nil, holes{}
	if !ok {
		if it.stored != nil {
			it.err = keyspace.FirstError(it.err, it.stored.Error())
		}
		return false
	}
	var err error
	switch last, several, ok := parseEntryKey(it.stored.Key()[keyspace.ValuePrefixLen+1:]); {
	case !ok:
		err = fmt.Errorf("stream: %s is no key of entries", printKey(it.stored.Key()))
	case several:
		value := it.stored.Value()
		if it.metered {
			it.tx.blockBytes += len(value)
		}
		if err = it.decoded.decode(last, value); err == nil {
			it.holes, err = it.tx.holesOf(it.h, last)
			it.modified = it.h.Modified
		}
	default:
		it.decoded.reset()
		it.decoded.ids = append(it.decoded.ids, last)
	}
	if it.err = keyspace.FirstError(it.err, err); it.err == nil {
		it.in, it.floor = &it.decoded, it.decoded.ids[0]
	}
	return it.err == nil
}

// enterOpen moves to the open block, if there is one and no read has failed.
func (it *entryIter) enterOpen() {
	it.in, it.holes = nil, holes{}
	if len(it.open.ids) > 0 && it.err == nil {
		it.in = &it.open
	}
}

// entryCursor looks up entries of a stream by their IDs. Where the IDs rise, most look-ups stay in a block or
// cost one step of an iterator.
type entryCursor struct {
	tx *Tx
	h  *Head
	// narrow makes each look-up open an iterator for its ID alone. Otherwise the cursor sees the entries as they were at
	// its first look-up.
	narrow bool
	// prepaid says that the caller has counted the block, because other replicas may find the entry in a cache.
	prepaid bool
	it      *entryIter // nil until the first look-up
}

// maxWalkBlockBytes bounds the blocks that a call reads for pending entries that its words do not name. Each of them may
// lie in another block: otherwise one XAUTOCLAIM that looks at 100,000 would read 3 GiB.
const maxWalkBlockBytes = 32 << 20

// exhausted reports whether a walk over pending entries has to end before its next look-up. It allows each walk one
// look-up, so that all commands of an EXEC and all streams of an XREADGROUP make progress.
func (c *entryCursor) exhausted() bool { return c.it != nil && c.tx.blockBytes >= maxWalkBlockBytes }

// entryCursor returns a cursor over the entries of h. The caller closes it.
func (tx *Tx) entryCursor(h *Head) *entryCursor { return &entryCursor{tx: tx, h: h} }

// get returns the value of the entry id, and whether there is one. The value is valid until the next look-up.
func (c *entryCursor) get(id ID) (raw []byte, ok bool, err error) {
	if ok, err = c.find(id); !ok {
		return nil, false, err
	}
	raw = c.it.value()
	if c.it.alone() {
		err = c.it.stored.Error()
	}
	return raw, err == nil, err
}

// find moves c.it to the entry id, and reports whether there is one.
func (c *entryCursor) find(id ID) (ok bool, err error) {
	from, to := ID{}, MaxID
	if c.narrow {
		from, to, err = id, id, c.close()
	}
	if c.it == nil && err == nil {
		c.it, err = c.tx.entryIter(c.h, from, to)
	}
	if err != nil {
		return false, err
	}
	c.it.metered = !c.prepaid
	if ok = c.it.find(id); c.it.err != nil {
		return false, c.close()
	}
	return ok, nil
}

// close closes the iterator. The next look-up opens another.
func (c *entryCursor) close() error {
	it := c.it
	if c.it = nil; it == nil {
		return nil
	}
	return it.close()
}
