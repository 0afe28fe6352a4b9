package groups

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// XINFO describes streams, groups and consumers.
var xinfo = keyspace.Command{
	Command: command.Command{
		Name: "xinfo", Arity: -2,
		Categories: []string{"slow"},
		Since:      "5.0.0", Group: "stream",
		Summary:    "Describes streams, groups and consumers.",
		Complexity: "As each subcommand says.",
	},
	Subs: []*keyspace.Command{
		&xinfoConsumers,
		&xinfoGroups,
		&xinfoHelp,
		&xinfoStream,
	},
}

// XINFO HELP: lists the subcommands.
var xinfoHelp = keyspace.Command{
	Command: command.Command{
		Name: "xinfo|help", Arity: 2, Flags: command.Loading | command.Stale,
		Categories: []string{"stream", "slow"},
		Since:      "5.0.0", Group: "stream",
		Summary:    "Lists the subcommands, with a sentence on each.",
		Complexity: "O(1)",
	},
	Run: store.WithTx(func(*store.Tx, [][]byte) (resp.Value, error) {
		return keyspace.HelpText(
			"XINFO <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
			"CONSUMERS <key> <groupname>",
			"    Describe each consumer of a group.",
			"GROUPS <key> [POLICY]",
			"    Describe each group of a stream. POLICY describes when they deliver entries again.",
			"STREAM <key> [FULL [COUNT <count>] | POLICY | COUNTS]",
			"    Describe a stream; FULL adds entries, groups and consumers. POLICY describes which entries it deletes by itself. COUNTS reads no entry.",
			"HELP",
			"    List the subcommands.",
		), nil
	}),
}

// XINFO STREAM key [FULL [COUNT count] | POLICY | COUNTS]: answers a map about the stream, and with FULL also
// its entries, groups and consumers. POLICY answers another map, about the entries that the stream deletes by
// itself. It is Millrace's own, because some clients refuse fields that they do not know. COUNTS leaves out the first
// and the last entry, and so never needs the bucket of tiered storage.
var xinfoStream = keyspace.Command{
	Command: command.Command{
		Name: "xinfo|stream", Arity: -3, Flags: command.ReadOnly,
		Usage: "key variant:[FULL full:([COUNT count:int]) | POLICY | COUNTS]",
		History: []string{
			"6.0.0 `FULL` is new.",
			"7.0.0 Five fields are new: of a stream, `entries-added`, `max-deleted-entry-id`, `recorded-first-entry-id`; of a group, `entries-read` and `lag`.",
			"7.2.0 `active-time` is new, and `seen-time` is that of the last attempt to read.",
			"8.6.0 Six fields on idempotent producers are new: `idmp-maxsize` and `idmp-duration`, `iids-duplicates` and `iids-added`, `pids-tracked` and `iids-tracked`.",
		},
		Keys:       command.Keys{First: 2, Last: 2, Step: 1, Access: "RO access"},
		Categories: []string{"read", "stream", "slow"},
		Since:      "5.0.0", Group: "stream",
		Summary:    "Describes a stream, and on request each of its entries, groups and consumers, or its policy.",
		Complexity: "O(C) for C chunks, of which at most 10,000 are read; with FULL, O(C+N) for N entries, groups and consumers in the answer.",
	},
	Run: store.WithTx(runXInfoStream),
}

func runXInfoStream(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	h, refusal, err := tx.Stream(argv[2])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil:
		return keyspace.ErrNoSuchKey, nil
	}
	if len(argv) == 4 && command.IsWord(argv[3], "POLICY") {
		p, err := retention.ShownPolicy(tx, h)
		return entries.WithKeyless(retention.PolicyFields(tx, h, p), h.Keyless()), err
	}
	a, refusal := protocol.ParseStreamInfo(argv)
	if refusal != nil {
		return *refusal, nil
	}
	out, err := StreamFields(tx, h, RadixSample(tx))
	if err != nil {
		return resp.Value{}, err
	}
	if a.Full {
		list, err := entries.ReadEntries(tx, h, streamid.ID{}, streamid.Max, a.Count, false)
		if err != nil || list.IsErr() {
			return list, err
		}
		groups, err := FullGroups(tx, h, a.Count)
		if err != nil {
			return entries.SizedReply(tx, groups, err)
		}
		out = append(out, resp.BulkString("entries"), list, resp.BulkString("groups"), groups)
		return resp.Map(out...), nil
	}
	if out = append(out, resp.BulkString("groups"), resp.Int(int64(h.GroupCount))); a.Counts {
		return resp.Map(out...), nil
	}
	first, err := entryOrNull(tx, h, h.First)
	if err != nil {
		return resp.Value{}, err
	}
	last, err := entryOrNull(tx, h, h.LastEntry)
	if err != nil {
		return resp.Value{}, err
	}
	out = append(out,
		resp.BulkString("first-entry"), first,
		resp.BulkString("last-entry"), last)
	return resp.Map(out...), nil
}

// StreamFields returns the fields that both forms of XINFO STREAM answer. It reads at most so many chunks.
func StreamFields(tx *store.Tx, h *store.Head, chunks uint64) ([]resp.Value, error) {
	keys, nodes, err := radixTree(tx, h, chunks)
	if err != nil {
		return nil, err
	}
	pids, iids, err := entries.LiveIIDs(tx, h)
	if err != nil {
		return nil, err
	}
	return []resp.Value{
		resp.BulkString("length"), resp.Int(int64(h.Length)),
		resp.BulkString("radix-tree-keys"), resp.Int(int64(keys)),
		resp.BulkString("radix-tree-nodes"), resp.Int(int64(nodes)),
		resp.BulkString("last-generated-id"), store.IDValue(h.Last),
		resp.BulkString("max-deleted-entry-id"), store.IDValue(h.MaxDeleted),
		resp.BulkString("entries-added"), resp.Int(int64(h.Added)),
		resp.BulkString("recorded-first-entry-id"), store.IDValue(h.First),
		resp.BulkString("idmp-duration"), resp.Int(int64(h.IDMP.Seconds)),
		resp.BulkString("idmp-maxsize"), resp.Int(int64(h.IDMP.MaxSize)),
		resp.BulkString("pids-tracked"), resp.Int(int64(pids)),
		resp.BulkString("iids-tracked"), resp.Int(int64(iids)),
		resp.BulkString("iids-added"), resp.Int(int64(h.IDMP.Added)),
		resp.BulkString("iids-duplicates"), resp.Int(int64(h.IDMP.Duplicates)),
	}, nil
}

// entryOrNull returns the entry id of h as a reply, or null when there is none.
func entryOrNull(tx *store.Tx, h *store.Head, id streamid.ID) (resp.Value, error) {
	raw, ok, err := tx.GetEntry(h, id)
	if err != nil || !ok {
		return resp.Null(), err
	}
	b, err := entries.AppendEntryReply(nil, id, raw)
	return resp.Encoded(2, b), err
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
