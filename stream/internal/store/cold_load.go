package store

import (
	"encoding/binary"
	"fmt"
	"slices"

	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
)

// Loaded blocks are copies of cold blocks in the replicated state, for the writes that need their entries. They belong to
// the shard: after a split the first child has them. Each is the value of the system key with the tag kv.SystemBlock and
// its cold.Ref. One record with the tag kv.SystemLoaded lists them, the oldest first:
//
//	+----------+--------------+---+
//	| cold.Ref | AtMS uvarint | … |
//	+----------+--------------+---+
//
// A load drops the oldest blocks beyond the bounds, and _TIERSWEEP those beyond their time.
const (
	maxLoadedBytes  = 64 << 20 // stored
	MaxLoadedBlocks = 1024
	loadedForMS     = 60_000
	// maxDecodedBytes bounds the decoded copies of loaded blocks in a State. At the bound all are dropped.
	maxDecodedBytes = 4 << 20
)

// LoadedList is the decoded list of a shard's loaded blocks. Only Add and Tx.Unload change it, so that Has and Blocks agree.
type LoadedList struct {
	Blocks []LoadedBlock
	Has    map[cold.Ref]bool
	bytes  int
}

// LoadedBlock is a block in that list, with the time at which it was loaded.
type LoadedBlock struct {
	Ref  cold.Ref
	AtMS int64
}

// decodedBlocks is a cache of a State. A block in it is not at hand unless it is in the LoadedList too.
type decodedBlocks struct {
	blocks map[cold.Ref]*cold.Block
	bytes  int
}

// Add keeps b. It first drops all other blocks if they would take too much memory.
func (d *decodedBlocks) Add(ref cold.Ref, b *cold.Block) {
	if d.bytes += b.Memory(); d.blocks == nil || d.bytes > maxDecodedBytes {
		*d = decodedBlocks{make(map[cold.Ref]*cold.Block), b.Memory()}
	}
	d.blocks[ref] = b
}

// Add appends a block that l does not have.
func (l *LoadedList) Add(b LoadedBlock) {
	l.Blocks, l.Has[b.Ref] = append(l.Blocks, b), true
	l.bytes += int(b.Ref.Size)
}

// Stale reports whether the oldest block has had its time.
func (l *LoadedList) Stale(nowMS int64) bool {
	return len(l.Blocks) > 0 && l.Blocks[0].AtMS+loadedForMS <= nowMS
}

// DecodeLoaded reads the record that lists the loaded blocks.
func DecodeLoaded(value []byte) (*LoadedList, error) {
	l, r := &LoadedList{Has: make(map[cold.Ref]bool)}, keyspace.NewReader(value)
	for len(r.Rest) > 0 && !r.Bad {
		l.Add(LoadedBlock{cold.ReadRef(&r.Reader), int64(r.Uvarint())})
	}
	return l, r.Err("list of loaded blocks", nil)
}

// LoadedKey returns the key of the loaded copy of a block.
func (tx *Tx) LoadedKey(ref cold.Ref) []byte {
	return ref.Append(kv.SystemKey(tx.FirstSlot, kv.SystemBlock))
}

// Loaded returns the list of the loaded blocks.
func (tx *Tx) Loaded() (*LoadedList, error) {
	if tx.State != nil && tx.State.loaded != nil {
		return tx.State.loaded, nil
	}
	value, _, err := tx.KV.Get(kv.SystemKey(tx.FirstSlot, kv.SystemLoaded))
	if err != nil {
		return nil, fmt.Errorf("read the list of loaded blocks: %w", err)
	}
	l, err := DecodeLoaded(value)
	if err == nil && tx.State != nil {
		tx.State.loaded = l
	}
	return l, err
}

// loadedBlock returns a block for a write, or nil if it is not loaded.
func (tx *Tx) loadedBlock(ref cold.Ref) (*cold.Block, error) {
	if l, err := tx.Loaded(); err != nil || !l.Has[ref] {
		return nil, err
	}
	if b := tx.State.ColdBlocks.blocks[ref]; b != nil {
		return b, nil
	}
	b, err := tx.storedBlock(ref)
	if b == nil {
		return nil, keyspace.FirstError(err, fmt.Errorf("stream: the loaded block %v of %s is not stored", ref.Last, ref.Object))
	}
	tx.State.ColdBlocks.Add(ref, b)
	return b, nil
}

// viewedBlock returns a block for a read, or nil if it is not at hand.
func (tx *Tx) viewedBlock(ref cold.Ref) (*cold.Block, error) {
	if source, ok := tx.KV.(cold.Source); ok {
		if b := source.ColdBlock(ref); b != nil {
			return b, nil
		}
	}
	return tx.storedBlock(ref)
}

func (tx *Tx) storedBlock(ref cold.Ref) (*cold.Block, error) {
	stored, ok, err := tx.KV.Get(tx.LoadedKey(ref))
	if err != nil || !ok {
		return nil, err
	}
	b, err := ref.Decode(slices.Clone(stored))
	if err != nil {
		return nil, fmt.Errorf("stream: the loaded block %v of %s: %w", ref.Last, ref.Object, err)
	}
	return b, nil
}

// Unload drops the blocks that are too many or too old, and stores l.
func (tx *Tx) Unload(l *LoadedList) error {
	for l.bytes > maxLoadedBytes || len(l.Blocks) > MaxLoadedBlocks || l.Stale(tx.NowMS) {
		ref := l.Blocks[0].Ref
		l.Blocks, l.bytes = l.Blocks[1:], l.bytes-int(ref.Size)
		delete(l.Has, ref)
		if err := tx.Batch.Delete(tx.LoadedKey(ref)); err != nil {
			return err
		}
	}
	key := kv.SystemKey(tx.FirstSlot, kv.SystemLoaded)
	if len(l.Blocks) == 0 {
		tx.State.ColdBlocks = decodedBlocks{}
		return tx.Batch.Delete(key)
	}
	var value []byte
	for _, b := range l.Blocks {
		value = binary.AppendUvarint(b.Ref.Append(value), uint64(b.AtMS))
	}
	return tx.Batch.Set(key, value)
}
