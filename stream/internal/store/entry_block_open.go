package store

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A block is open from its first entry to the end of the record. It is only in memory then, and iterators show it behind
// the stored entries. It is sealed, which means written, earlier when it is full, when the next ID is too far away, when
// one of its entries is deleted, when a command needs the stored records, or before a call that may have to be undone.
//
// Reading entries never seals a block. Whether a command reads or finds the entries in a cache differs between
// replicas, and their blocks must not.

// openBlock is the last block of a stream while a record appends to it.
type openBlock struct {
	Block
	bytes int // of its entries
}

// openBlocks holds the open blocks of a State, and the memory of their entries. That memory is used again only between
// calls, because an iterator may still show a block that was sealed.
type openBlocks struct {
	inRecord bool    // between BeginRecord and EndRecord
	Heads    []*Head // that have had an open block since the last sealAll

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
func (s *State) BeginRecord() { s.Open.inRecord = true }

// EndRecord writes the entries of the record into b.
func (s *State) EndRecord(b kv.Batch) error {
	s.Open.inRecord = false
	return s.Open.sealAll(b)
}

// StoreEntry stores an entry behind all others of h, and returns its value, which is valid until the next one is built.
// The entry ends at endMS; zero means never.
func (tx *Tx) StoreEntry(h *Head, id streamid.ID, words [][]byte, endMS int64) ([]byte, error) {
	if endMS != 0 {
		if err := tx.addEnd(h, id, endMS); err != nil {
			return nil, err
		}
	}
	o := &tx.State.Open
	most := 2 * binary.MaxVarintLen64
	for _, w := range words {
		most += binary.MaxVarintLen32 + len(w)
	}
	if tx.Level < level.EntryBlocks || most > maxBlockBytes/2 {
		tx.ValueBuf = appendEntryEnd(protocol.AppendEntry(tx.ValueBuf[:0], words), endMS)
		if err := keyspace.FirstError(tx.Seal(h), tx.Batch.Set(tx.IDKey(h, KindEntry, id), tx.ValueBuf)); err != nil {
			return nil, fmt.Errorf("put entry %v of %q: %w", id, h.Name, err)
		}
		return tx.ValueBuf, nil
	}
	if cap(o.slab)-len(o.slab) < most {
		o.slab = make([]byte, 0, min(max(2*cap(o.slab), most, minSlabBytes), maxSlabBytes))
	}
	start := len(o.slab)
	o.slab = appendEntryEnd(protocol.AppendEntry(o.slab, words), endMS)
	value := o.slab[start:len(o.slab):len(o.slab)]
	return value, o.add(tx.Batch, h, id, value)
}

// add appends an entry to the open block of h, or to a new one.
func (o *openBlocks) add(b kv.Batch, h *Head, id streamid.ID, value []byte) error {
	if h.Open == nil {
		o.Heads = append(o.Heads, h)
	} else if len(h.Open.IDs) == MaxBlockEntries || h.Open.bytes+len(value) > maxBlockBytes || !mayShareBlock(h.Open.IDs[0], id) {
		if err := o.seal(b, h); err != nil {
			return err
		}
	}
	if h.Open != nil {
		h.Span.include(h.Open.IDs[0], id, h.First)
	} else if n := len(o.spare); n > 0 {
		h.Open, o.spare = o.spare[n-1], o.spare[:n-1]
	} else {
		h.Open = new(openBlock)
	}
	h.Open.Add(id, value)
	h.Open.bytes += len(value)
	return nil
}

// Seal writes the open block of h, if there is one. A read has none.
func (tx *Tx) Seal(h *Head) error {
	if h.Open == nil {
		return nil
	}
	return tx.State.Open.seal(tx.Batch, h)
}

func (o *openBlocks) seal(b kv.Batch, h *Head) error {
	open := h.Open
	if open == nil {
		return nil
	}
	h.Open = nil
	if len(o.sealed)+len(o.spare) < maxSpareBlocks {
		o.sealed = append(o.sealed, open)
	}
	return o.Write(b, h, open.Block)
}

// Write stores some entries of h under one key.
func (o *openBlocks) Write(b kv.Batch, h *Head, entries Block) error {
	o.key = entries.Last().AppendBytes(append(append(o.key[:0], h.Prefix...), KindEntry))
	value := entries.Values[0]
	if len(entries.IDs) > 1 {
		o.key, o.value = append(o.key, blockSuffix), entries.append(o.value[:0])
		value = o.value
	}
	if err := b.Set(o.key, value); err != nil {
		return fmt.Errorf("put entries up to %v of %q: %w", entries.Last(), h.Name, err)
	}
	return nil
}

// sealAll writes all open blocks. No command may be running.
func (o *openBlocks) sealAll(b kv.Batch) error {
	for _, h := range o.Heads {
		if err := o.seal(b, h); err != nil {
			return err
		}
	}
	o.reset()
	return nil
}

// reset forgets the open blocks, and frees the memory of all entries for the next ones.
func (o *openBlocks) reset() {
	clear(o.Heads)
	for _, open := range o.sealed {
		open.reset()
		open.bytes = 0
	}
	o.spare = append(o.spare, o.sealed...)
	o.Heads, o.sealed, o.slab = o.Heads[:0], o.sealed[:0], o.slab[:0]
}
