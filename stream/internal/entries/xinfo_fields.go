package entries

import (
	"millrace/internal/base/level"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// InfoFields returns the fields that both forms of XINFO STREAM answer. It reads at most so many chunks.
func InfoFields(tx *store.Tx, h *store.Head, chunks uint64) ([]resp.Value, error) {
	keys, nodes, err := radixTree(tx, h, chunks)
	if err != nil {
		return nil, err
	}
	pids, iids, err := liveIIDs(tx, h)
	if err != nil {
		return nil, err
	}
	return []resp.Value{
		resp.BulkString("length"), resp.Int(int64(h.Length)),
		resp.BulkString("radix-tree-keys"), resp.Int(int64(keys)),
		resp.BulkString("radix-tree-nodes"), resp.Int(int64(nodes)),
		resp.BulkString("last-generated-id"), IDReply(h.Last),
		resp.BulkString("max-deleted-entry-id"), IDReply(h.MaxDeleted),
		resp.BulkString("entries-added"), resp.Int(int64(h.Added)),
		resp.BulkString("recorded-first-entry-id"), IDReply(h.First),
		resp.BulkString("idmp-duration"), resp.Int(int64(h.IDMP.Seconds)),
		resp.BulkString("idmp-maxsize"), resp.Int(int64(h.IDMP.MaxSize)),
		resp.BulkString("pids-tracked"), resp.Int(int64(pids)),
		resp.BulkString("iids-tracked"), resp.Int(int64(iids)),
		resp.BulkString("iids-added"), resp.Int(int64(h.IDMP.Added)),
		resp.BulkString("iids-duplicates"), resp.Int(int64(h.IDMP.Duplicates)),
	}, nil
}

// RadixSample returns the number of chunks that radixTree reads. For a longer stream it extrapolates from them, because
// monitors ask every few seconds, and the tree does not even exist here.
func RadixSample(tx *store.Tx) uint64 {
	if tx.Level < level.RadixTreeIsSampled {
		return 10_000
	}
	return 256
}

// radixTree returns the number of keys and of tree nodes in the radix tree in which Redis
// would keep the chunks of h. There is one key, of 16 bytes, for each chunk. The tree nodes
// are:
//
//   - the root
//   - a leaf for each key
//   - a branch at each byte where keys differ first
//   - a run for the bytes between two of the above, if the way has more than its first byte
//
// For example, one key alone has two: the root, which is a run of 16 bytes, and the leaf.
func radixTree(tx *store.Tx, h *store.Head, most uint64) (keys, nodes uint64, err error) {
	if h.Chunks == 0 {
		return 0, 1, nil
	}
	t := radixCounter{}
	if h.Chunks > 1 {
		front, err := tx.ChunkOf(h, h.First)
		if err != nil {
			return 0, 0, err
		}
		lo, hi := tx.Bounds(h, store.KindChunk, front.First, h.Tail.First)
		err = tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
			t.add([streamid.Size]byte(key[len(key)-streamid.Size:]))
			return t.keys < most, tx.Step(1)
		})
		if err != nil {
			return 0, 0, err
		}
	}
	if t.keys < most {
		t.add([streamid.Size]byte(h.Tail.First.AppendBytes(nil)))
	}
	nodes = t.nodes
	if t.keys < h.Chunks {
		nodes = nodes / t.keys * h.Chunks
		if tx.Level >= level.RadixTreeIsSampled {
			nodes = t.nodes * h.Chunks / t.keys
		}
	}
	return h.Chunks, nodes, nil
}

// radixCounter counts the nodes of a radix tree whose keys are added in ascending order.
type radixCounter struct {
	keys, nodes uint64
	last        [streamid.Size]byte // the last key
	branch      [streamid.Size]bool // the bytes of the last key at which the tree branches
}

// add counts the nodes that one more key adds to the tree.
func (t *radixCounter) add(key [streamid.Size]byte) {
	defer func() { t.last = key; t.keys++ }()
	if t.keys == 0 {
		t.nodes = 2 // a run of 16 bytes from the root, and the leaf
		return
	}
	d := 0 // the first byte that differs from the last key
	for d < streamid.Size-1 && key[d] == t.last[d] {
		d++
	}
	if !t.branch[d] {
		// A new branch at d cuts the way between the branches around it in two. The run
		// of that way, if any, becomes a run before d, the branch, and a run after d.
		up, down := -1, streamid.Size
		for i := range d {
			if t.branch[i] {
				up = i
			}
		}
		for i := streamid.Size - 1; i > d; i-- {
			if t.branch[i] {
				down = i
			}
		}
		t.nodes += 1 + stretch(up, d) + stretch(d, down) - stretch(up, down)
		t.branch[d] = true
	}
	for i := d + 1; i < streamid.Size; i++ {
		t.branch[i] = false
	}
	t.nodes += 1 + stretch(d, streamid.Size)
}

// stretch returns the number of runs between a branch at up and the branch or the end at down: 1
// when there are bytes between them, otherwise 0.
func stretch(up, down int) uint64 {
	if down-up > 1 {
		return 1
	}
	return 0
}
