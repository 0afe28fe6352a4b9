package streams

import (
	"encoding/binary"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// Loaded blocks are copies of cold blocks in the replicated state, for the writes that need their entries. They belong to
// the shard: after a split the first child has them. Each is the value of the system key with the tag kv.SystemBlock and
// its cold.Ref. One record with the tag kv.SystemLoaded lists them, the oldest first:
//
//	+----------+--------------+---+
//	| cold.Ref | atMS uvarint | … |
//	+----------+--------------+---+
//
// A load drops the oldest blocks beyond the bounds, and _TIERSWEEP those beyond their time.
const (
	maxLoadedBytes  = 64 << 20 // stored
	maxLoadedBlocks = 1024
	loadedForMS     = 60_000
	// maxDecodedBytes bounds the decoded copies of loaded blocks in a State. At the bound all are dropped.
	maxDecodedBytes = 4 << 20
)

type loadedList struct {
	blocks []loadedBlock
	has    map[cold.Ref]bool
	bytes  int
}

type loadedBlock struct {
	ref  cold.Ref
	atMS int64
}

// decodedBlocks is a cache of a State. A block in it is not at hand unless it is in the loadedList too.
type decodedBlocks struct {
	blocks map[cold.Ref]*cold.Block
	bytes  int
}

func (d *decodedBlocks) add(ref cold.Ref, b *cold.Block) {
	if d.bytes += b.Memory(); d.blocks == nil || d.bytes > maxDecodedBytes {
		*d = decodedBlocks{make(map[cold.Ref]*cold.Block), b.Memory()}
	}
	d.blocks[ref] = b
}

func (l *loadedList) add(b loadedBlock) {
	l.blocks, l.has[b.ref] = append(l.blocks, b), true
	l.bytes += int(b.ref.Size)
}

// stale reports whether the oldest block has had its time.
func (l *loadedList) stale(nowMS int64) bool {
	return len(l.blocks) > 0 && l.blocks[0].atMS+loadedForMS <= nowMS
}

func decodeLoaded(value []byte) (*loadedList, error) {
	l, r := &loadedList{has: make(map[cold.Ref]bool)}, keyspace.NewReader(value)
	for len(r.Rest) > 0 && !r.Bad {
		l.add(loadedBlock{cold.ReadRef(&r.Reader), int64(r.Uvarint())})
	}
	return l, r.Err("list of loaded blocks", nil)
}

func (tx *Tx) loadedKey(ref cold.Ref) []byte {
	return ref.Append(kv.SystemKey(tx.FirstSlot, kv.SystemBlock))
}

// loaded returns the list of the loaded blocks.
func (tx *Tx) loaded() (*loadedList, error) {
	if tx.state != nil && tx.state.loaded != nil {
		return tx.state.loaded, nil
	}
	value, _, err := tx.KV.Get(kv.SystemKey(tx.FirstSlot, kv.SystemLoaded))
	if err != nil {
		return nil, fmt.Errorf("read the list of loaded blocks: %w", err)
	}
	l, err := decodeLoaded(value)
	if err == nil && tx.state != nil {
		tx.state.loaded = l
	}
	return l, err
}

// loadedBlock returns a block for a write, or nil if it is not loaded.
func (tx *Tx) loadedBlock(ref cold.Ref) (*cold.Block, error) {
	if l, err := tx.loaded(); err != nil || !l.has[ref] {
		return nil, err
	}
	if b := tx.state.coldBlocks.blocks[ref]; b != nil {
		return b, nil
	}
	b, err := tx.storedBlock(ref)
	if b == nil {
		return nil, keyspace.FirstError(err, fmt.Errorf("stream: the loaded block %v of %s is not stored", ref.Last, ref.Object))
	}
	tx.state.coldBlocks.add(ref, b)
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
	stored, ok, err := tx.KV.Get(tx.loadedKey(ref))
	if err != nil || !ok {
		return nil, err
	}
	b, err := ref.Decode(slices.Clone(stored))
	if err != nil {
		return nil, fmt.Errorf("stream: the loaded block %v of %s: %w", ref.Last, ref.Object, err)
	}
	return b, nil
}

// unload drops the blocks that are too many or too old, and stores l.
func (tx *Tx) unload(l *loadedList) error {
	for l.bytes > maxLoadedBytes || len(l.blocks) > maxLoadedBlocks || l.stale(tx.NowMS) {
		ref := l.blocks[0].ref
		l.blocks, l.bytes = l.blocks[1:], l.bytes-int(ref.Size)
		delete(l.has, ref)
		if err := tx.Batch.Delete(tx.loadedKey(ref)); err != nil {
			return err
		}
	}
	key := kv.SystemKey(tx.FirstSlot, kv.SystemLoaded)
	if len(l.blocks) == 0 {
		tx.state.coldBlocks = decodedBlocks{}
		return tx.Batch.Delete(key)
	}
	var value []byte
	for _, b := range l.blocks {
		value = binary.AppendUvarint(b.ref.Append(value), uint64(b.atMS))
	}
	return tx.Batch.Set(key, value)
}

// _TIERLOAD ref block: stores a cold block for the writes that follow.
var tierLoad = keyspace.Command{
	Command: command.Command{
		Name: "_tierload", Arity: 3, Flags: command.Write | command.Internal, Group: "server",
		Summary: "Stores a block of cold entries for the writes that need it.",
	},
	Work: keyspace.Work{Fixed: 10 + maxLoadedBlocks},
	Run:  withTx(runTierLoad),
}

func runTierLoad(tx *Tx, argv [][]byte) (resp.Value, error) {
	r := wire.Reader{Rest: argv[1]}
	ref := cold.ReadRef(&r)
	if !r.Done() || tx.Level < level.Three || !tx.state.Sys.Tiered {
		return command.ErrSyntax, nil
	}
	l, err := tx.loaded()
	if err != nil || l.has[ref] {
		return resp.OK, err
	}
	b, damage := ref.Decode(slices.Clone(argv[2]))
	if damage != nil {
		return resp.Err("ERR " + cold.ErrDamaged.Error()), nil //nolint:nilerr // every replica refuses it
	}
	tx.state.coldBlocks.add(ref, b)
	l.add(loadedBlock{ref, tx.NowMS})
	return resp.OK, keyspace.FirstError(tx.StepWrite(len(argv[2])), tx.Batch.Set(tx.loadedKey(ref), argv[2]), tx.unload(l))
}
