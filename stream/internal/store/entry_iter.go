package store

import (
	"bytes"
	"fmt"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/streamid"
)

// EntryIter walks the live entries of a stream, whether they are stored alone, in blocks, in the open block, or cold.
// It shows the entries that there were when it was opened, but may leave out those that were deleted since.
// When a move returns false, Close tells whether the entries ended or a read failed.
type EntryIter struct {
	Tx       *Tx
	H        *Head
	from, to streamid.ID // of the entries, both included

	cold   *coldIter // nil if the range has no cold entries; otherwise from is the first hot ID
	inCold bool      // whether the iterator stands at a cold entry

	stored kv.Iterator // nil if all entries are cold or in the open block
	open   Block       // the open block, which follows the stored ones

	In       *Block      // &Decoded or &open; nil if the iterator is in no block
	At       int         // index in In
	Valid    bool        // whether that is a live entry within the bounds
	Decoded  Block       // where stored stands; an entry that is stored alone has no value here
	floor    streamid.ID // no other stored block ends between here and the end of Decoded
	Holes    Holes       // of In
	modified uint64      // Head.Modified when Holes was read

	metered bool   // whether the blocks that it reads count for Tx.blockBytes
	key     []byte // of the latest search
	Err     error
}

// EntryIter returns an iterator over the entries from from to to, both included. It
// narrows the bounds to the live entries, so that the iterator does not have to skip the
// tombstones of trimmed entries. The caller closes it.
func (tx *Tx) EntryIter(h *Head, from, to streamid.ID) (*EntryIter, error) {
	it := tx.closedIter
	if tx.closedIter = nil; it == nil {
		it = new(EntryIter)
	}
	it.Tx, it.H, it.from, it.to = tx, h, streamid.Greater(from, h.First), to
	if h.LastEntry.Less(to) {
		it.to = h.LastEntry
	}
	if h.IsCold(it.from) {
		it.cold, it.from = tx.ColdIter(h, it.from, it.to), streamid.Following(h.Tier.Last)
		if h.IsCold(it.to) {
			return it, nil
		}
	}
	if h.Open != nil {
		if it.open = h.Open.Block; !it.from.Less(it.open.IDs[0]) {
			return it, nil
		}
	}
	n := len(it.keyOf(it.from))
	it.key = h.AppendEntriesEnd(it.key, h.Span.End(streamid.Greater(it.from, it.to)))
	var err error
	if it.stored, err = tx.KV.Iter(it.key[:n:n], it.key[n:]); err != nil {
		return nil, fmt.Errorf("iterate over entries of %q: %w", h.Name, err)
	}
	return it, nil
}

// Close returns the first error of the iterator, which must not be used afterwards.
func (it *EntryIter) Close() error {
	err := it.Err
	if it.cold != nil {
		err = keyspace.FirstError(err, it.cold.Err)
	}
	if it.stored != nil {
		err = keyspace.FirstError(it.stored.Error(), err, it.stored.Close())
	}
	if err != nil {
		err = fmt.Errorf("iterate over entries of %q: %w", it.H.Name, err)
	}
	it.Decoded.reset()
	it.Tx.closedIter = it
	*it = EntryIter{Decoded: it.Decoded, key: it.key}
	return err
}

// ID returns the ID of the entry at which the iterator stands.
func (it *EntryIter) ID() streamid.ID {
	if it.inCold {
		return it.cold.ID()
	}
	return it.In.IDs[it.At]
}

// Value returns the value of that entry. It is valid until the next move.
func (it *EntryIter) Value() []byte {
	if it.inCold {
		return it.cold.Value()
	}
	if it.Alone() {
		return it.stored.Value()
	}
	return it.In.Values[it.At]
}

// Alone reports whether the entry is stored under a key of its own.
func (it *EntryIter) Alone() bool {
	return !it.inCold && it.In == &it.Decoded && len(it.Decoded.IDs) == 1
}

// StoredBytes returns the bytes of a hot entry with its share of the key and the rows of its block.
func (it *EntryIter) StoredBytes() uint64 {
	const keyBytes, rowBytes = keyspace.ValuePrefixLen + 1 + streamid.Size, 3
	n := len(it.Value()) + keyBytes/len(it.In.IDs)
	if len(it.In.IDs) > 1 {
		n += rowBytes
	}
	return uint64(n)
}

// First moves to the first entry.
func (it *EntryIter) First() bool { return it.Seek(streamid.ID{}) }

// Seek moves to the first entry from id on.
func (it *EntryIter) Seek(id streamid.ID) bool {
	if it.cold != nil && it.inColdPart(it.cold.seek(id)) {
		return it.inCold
	}
	it.Place(streamid.Greater(id, it.from))
	return it.forward()
}

// find moves to the entry id, and reports whether there is one. It is cheapest when the IDs of the calls rise.
func (it *EntryIter) find(id streamid.ID) bool {
	if it.cold != nil && it.inColdPart(it.cold.find(id)) {
		return it.inCold
	}
	it.Valid = !id.Less(it.from) && !it.to.Less(id) && it.Place(id) && !it.Holes.Has(it.At)
	return it.Valid
}

// Next moves to the next entry.
func (it *EntryIter) Next() bool {
	switch {
	case !it.inCold:
		it.At++
	case it.inColdPart(it.cold.move(+1)):
		return it.inCold
	default:
		it.Place(it.from)
	}
	return it.forward()
}

// Last moves to the last entry.
func (it *EntryIter) Last() bool { return it.lastHot() || it.lastCold() }

// lastHot moves to the last entry that is not cold.
func (it *EntryIter) lastHot() bool {
	it.inCold = false
	endsWithStored := it.stored != nil && len(it.open.IDs) == 0 && it.to == it.H.LastEntry
	if endsWithStored { // after a seek forward, the first step back would search each level again
		it.enter(it.stored.Last())
	}
	if it.Place(it.to) {
		return it.backward()
	}
	if it.In == nil && it.Err == nil { // no block ends at to or later
		it.enter(it.stored != nil && it.stored.Last())
		it.At = len(it.Decoded.IDs)
	}
	it.At--
	return it.backward()
}

// Prev moves to the entry before.
func (it *EntryIter) Prev() bool {
	if it.inCold {
		return it.inColdPart(it.cold.move(-1)) && it.inCold
	}
	it.At--
	return it.backward() || it.lastCold()
}

// Place moves to the first entry from id on, live or not, and reports whether that is id.
func (it *EntryIter) Place(id streamid.ID) (found bool) {
	switch {
	case it.In == &it.Decoded && !id.Less(it.floor) && !it.Decoded.Last().Less(id):
	case it.stored == nil || len(it.open.IDs) > 0 && !id.Less(it.open.IDs[0]):
		it.enterOpen()
	case !it.enter(it.seekStored(id)):
		it.enterOpen()
	case id.Less(it.floor): // so that other missing IDs before this block do not read it again
		it.floor = id
	}
	if it.In != nil {
		it.At, found = it.In.search(id)
	}
	return found
}

// seekStored moves stored to the first block that ends at id or later. It tries a few steps before it searches.
func (it *EntryIter) seekStored(id streamid.ID) bool {
	key := it.keyOf(id)
	if it.In == &it.Decoded && it.Decoded.Last().Less(id) {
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

func (it *EntryIter) keyOf(id streamid.ID) []byte {
	it.key = id.AppendBytes(append(append(it.key[:0], it.H.Prefix...), KindEntry))
	return it.key
}

// forward moves on to a live entry, unless the iterator stands at one.
func (it *EntryIter) forward() bool {
	for it.Valid = false; it.In != nil; it.At = 0 {
		for ; it.At < len(it.In.IDs); it.At++ {
			if !it.Holes.Has(it.At) {
				it.Valid = !it.to.Less(it.ID())
				return it.Valid
			}
		}
		if it.In == &it.open || !it.In.Last().Less(it.to) {
			break
		}
		if !it.enter(it.stored.Next()) {
			it.enterOpen()
		}
	}
	return false
}

// backward moves back to a live entry, unless the iterator stands at one.
func (it *EntryIter) backward() bool {
	for it.Valid = false; it.In != nil; it.At = len(it.Decoded.IDs) - 1 {
		for ; it.At >= 0; it.At-- {
			if !it.Holes.Has(it.At) {
				it.Valid = !it.ID().Less(it.from)
				return it.Valid
			}
		}
		switch {
		case !it.from.Less(it.In.IDs[0]):
			return false
		case it.In == &it.open:
			it.enter(it.stored.Last())
		default:
			it.enter(it.stored.Prev())
		}
	}
	return false
}

// enter decodes the block at which stored stands, if ok says that there is one. It reports whether the iterator is in it.
func (it *EntryIter) enter(ok bool) bool {
	it.In, it.Holes = nil, Holes{}
	if !ok {
		if it.stored != nil {
			it.Err = keyspace.FirstError(it.Err, it.stored.Error())
		}
		return false
	}
	var err error
	switch last, several, ok := ParseEntryKey(it.stored.Key()[keyspace.ValuePrefixLen+1:]); {
	case !ok:
		err = fmt.Errorf("stream: %s is no key of entries", PrintKey(it.stored.Key()))
	case several:
		value := it.stored.Value()
		if it.metered {
			it.Tx.blockBytes += len(value)
		}
		if err = it.Decoded.Decode(last, value); err == nil {
			it.Holes, err = it.Tx.holesOf(it.H, last)
			it.modified = it.H.Modified
		}
	default:
		it.Decoded.reset()
		it.Decoded.IDs = append(it.Decoded.IDs, last)
	}
	if it.Err = keyspace.FirstError(it.Err, err); it.Err == nil {
		it.In, it.floor = &it.Decoded, it.Decoded.IDs[0]
	}
	return it.Err == nil
}

// enterOpen moves to the open block, if there is one and no read has failed.
func (it *EntryIter) enterOpen() {
	it.In, it.Holes = nil, Holes{}
	if len(it.open.IDs) > 0 && it.Err == nil {
		it.In = &it.open
	}
}
