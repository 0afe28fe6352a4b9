package streams

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
)

// A block is open from its first entry to the end of the record. It is only in memory then, and iterators show it behind
// the stored entries. It is sealed, which means written, earlier when it is full, when the next ID is too far away, when
// one of its entries is deleted, when a command needs the stored records, or before a call that may have to be undone.
//
// Reading entries never seals a block. Whether a command reads or finds the entries in a cache differs between
// replicas, and their blocks must not.

// openBlock is the last block of a stream while a record appends to it.
type openBlock struct {
	block
	bytes int // of its entries
}

// openBlocks holds the open blocks of a State, and the memory of their entries. That memory is used again only between
// calls, because an iterator may still show a block that was sealed.
type openBlocks struct {
	inRecord bool    // between BeginRecord and EndRecord
	heads    []*Head // that have had an open block since the last sealAll

	slab          []byte       // the latest entries, of all streams
	sealed, spare []*openBlock // for later streams: from the next sealAll on, and now
	key, value    []byte       // of the block that is being written
}

const (
	minSlabBytes = 4 << 10
	maxSlabBytes = 512 << 10
	// maxSpareBlocks bounds the empty blocks that a State keeps. Each takes at most 5 KiB.
	maxSpareBlocks = 256
)

// BeginRecord says that the following calls, up to EndRecord, are those of one record. The entries that they add
// to a stream share blocks. A call outside of a record is a record by itself.
func (s *State) BeginRecord() { s.open.inRecord = true }

// EndRecord writes the entries of the record into b.
func (s *State) EndRecord(b kv.Batch) error {
	s.open.inRecord = false
	return s.open.sealAll(b)
}

// storeEntry stores an entry behind all others of h, and returns its value, which is valid until the next one is built.
// The entry ends at endMS; zero means never.
func (tx *Tx) storeEntry(h *Head, id ID, words [][]byte, endMS int64) ([]byte, error) {
	if endMS != 0 {
		if err := tx.addEnd(h, id, endMS); err != nil {
			return nil, err
		}
	}
	o := &tx.state.open
	most := 2 * binary.MaxVarintLen64
	for _, w := range words {
		most += binary.MaxVarintLen32 + len(w)
	}
	if tx.Level < level.Three || most > maxBlockBytes/2 {
		tx.ValueBuf = appendEntryEnd(appendEntry(tx.ValueBuf[:0], words), endMS)
		if err := keyspace.FirstError(tx.seal(h), tx.Batch.Set(tx.idKey(h, kindEntry, id), tx.ValueBuf)); err != nil {
			return nil, fmt.Errorf("put entry %v of %q: %w", id, h.Name, err)
		}
		return tx.ValueBuf, nil
	}
	if cap(o.slab)-len(o.slab) < most {
		o.slab = make([]byte, 0, min(max(2*cap(o.slab), most, minSlabBytes), maxSlabBytes))
	}
	start := len(o.slab)
	o.slab = appendEntryEnd(appendEntry(o.slab, words), endMS)
	value := o.slab[start:len(o.slab):len(o.slab)]
	return value, o.add(tx.Batch, h, id, value)
}

// add appends an entry to the open block of h, or to a new one.
func (o *openBlocks) add(b kv.Batch, h *Head, id ID, value []byte) error {
	if h.open == nil {
		o.heads = append(o.heads, h)
	} else if len(h.open.ids) == maxBlockEntries || h.open.bytes+len(value) > maxBlockBytes || !mayShareBlock(h.open.ids[0], id) {
		if err := o.seal(b, h); err != nil {
			return err
		}
	}
	if h.open != nil {
		h.span.include(h.open.ids[0], id, h.First)
	} else if n := len(o.spare); n > 0 {
		h.open, o.spare = o.spare[n-1], o.spare[:n-1]
	} else {
		h.open = new(openBlock)
	}
	h.open.add(id, value)
	h.open.bytes += len(value)
	return nil
}

// seal writes the open block of h, if there is one. A read has none.
func (tx *Tx) seal(h *Head) error {
	if h.open == nil {
		return nil
	}
	return tx.state.open.seal(tx.Batch, h)
}

func (o *openBlocks) seal(b kv.Batch, h *Head) error {
	open := h.open
	if open == nil {
		return nil
	}
	h.open = nil
	if len(o.sealed)+len(o.spare) < maxSpareBlocks {
		o.sealed = append(o.sealed, open)
	}
	return o.write(b, h, open.block)
}

// write stores some entries of h under one key.
func (o *openBlocks) write(b kv.Batch, h *Head, entries block) error {
	o.key = entries.last().appendBytes(append(append(o.key[:0], h.Prefix...), kindEntry))
	value := entries.values[0]
	if len(entries.ids) > 1 {
		o.key, o.value = append(o.key, blockSuffix), entries.append(o.value[:0])
		value = o.value
	}
	if err := b.Set(o.key, value); err != nil {
		return fmt.Errorf("put entries up to %v of %q: %w", entries.last(), h.Name, err)
	}
	return nil
}

// sealAll writes all open blocks. No command may be running.
func (o *openBlocks) sealAll(b kv.Batch) error {
	for _, h := range o.heads {
		if err := o.seal(b, h); err != nil {
			return err
		}
	}
	o.reset()
	return nil
}

// reset forgets the open blocks, and frees the memory of all entries for the next ones.
func (o *openBlocks) reset() {
	clear(o.heads)
	for _, open := range o.sealed {
		open.reset()
		open.bytes = 0
	}
	o.spare = append(o.spare, o.sealed...)
	o.heads, o.sealed, o.slab = o.heads[:0], o.sealed[:0], o.slab[:0]
}
