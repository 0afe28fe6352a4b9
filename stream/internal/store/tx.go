package store

import (
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/format/cold"
	"millrace/internal/format/detail"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// Each XADD changes the length and the last ID of its stream, and each XREADGROUP changes a group and a consumer. If
// every command decoded and wrote these records, that would cost more than its entries do. So commands change decoded
// copies in memory, and each changed record is written once for a whole batch.
//
// The copies belong to a Head (head.go), which is the metadata of one stream. A command gets the Head from Tx.Stream,
// changes it in place, and marks it with Tx.Dirty or Tx.Modify. Work that several changes can share waits for one of
// four points. Package state calls them, from the inside out. EndCall is a method of stream.Tx, which embeds this Tx:
//
//	after each   method            work
//	command      Tx.EndCommand     makes the bounds exact that deletions have left loose
//	call         Tx.EndCall        applies retention policies, and checks whether child partitions may go on
//	Raft record  State.EndRecord   writes the new entries of each stream as a block
//	batch        State.FlushKeys   writes the changed heads, groups, consumers and pending entries
//
// A call is one command, or all commands of an EXEC. For example, a replica applies two Raft records in one batch:
//
//	step             in memory                       written to the batch
//	XADD s 1-0 f a   Length 1, open block 1-0
//	XADD s 2-0 f b   Length 2, open block 1-0 2-0
//	EndRecord                                        the block 1-0 2-0
//	XADD s 3-0 f c   Length 3, open block 3-0
//	EndRecord                                        the entry 3-0
//	FlushKeys                                        the head of s, with Length 3
//
// Another replica may apply the same two records in two batches, or restart between them with empty caches. It writes
// the head twice, but ends with the same bytes. The whole stack relies on these invariants:
//
//   - No stored byte and no reply depends on where a batch ends, or on the contents of a cache. FlushKeys only writes;
//     all decisions are made at the three earlier points.
//   - Work costs the same units (Tx.Step) whether or not a cache has served it, because the budget can refuse a call.
//     A walk that only fills a cache is free.
//   - A refusal is a reply, and all replicas compute the same one. A Go error from a write stops this replica.
//     The exceptions are keyspace.ErrOverspent and a *cold.Miss, after which package state undoes the call.
//   - A read has no batch, and changes no stored record. It usually has no State either, and runs on a view.
//   - Nothing happens by a replica's own clock. Timed work runs in a command that the leader proposes; see stream/due.go.
//
// keys.go draws the keys of a stream's records, and stream/type.go lists the commands.

// Tx adds the state of streams to the transaction of the key space.
type Tx struct {
	keyspace.Tx

	State *State // nil in a read
	// Journal and Moves are those of the shard in a read, and otherwise nil.
	Journal *Journal
	Moves   *Moves
	Notes   *Notes // of the view of a read; nil: none are kept

	Waited    bool // whether the command has waited; see stream.Blocked
	NoSpace   bool // whether the leader has said that the disks are nearly full; see _DUE
	Mirroring bool // whether a mirror has sent the call; see _MIRRORED
	// Unanswered says that only the size of the command's reply matters on this replica; see groups/read_take.go.
	Unanswered bool
	// KnewToken says that an XADD has added nothing because its idempotent ID was known. Whoever wants to know clears it first.
	KnewToken bool

	// blockBytes counts the blocks that the call has read to look up entries. All replicas count alike. The bytes are not
	// taken from the budget, because a call must not be refused for the way in which its entries are stored.
	blockBytes int

	ColdUsed  map[cold.Ref]bool // the cold blocks that the call has used
	ColdBytes int               // their plain bytes
	Missing   *cold.Miss        // the blocks without which the call must not succeed; see cold_miss.go
	missHead  *Head             // their stream

	changedGaps map[string]Gaps // by key, until Tx.storeGaps; nil: none

	closedIter *EntryIter // for the next Tx.EntryIter; nil: it is taken, or there is none
	unsettled  []*Head    // heads to settle when the command ends; see Tx.Unsettle
	emptied    [][]byte   // keys of holes to delete when the command ends; see Tx.dropEmptied
	loosened   []loosened // bounds to make exact when the command ends; see Tx.tightenPending
	Ruled      []*Head    // streams with a policy that the call has changed; see retention.ApplyPolicies
	Debtors    *debtors   // changed origins, and partitions for which children wait; see partitions.WatchCuts
	searches   []*Group   // groups with an open iterator; see Tx.searchRun
}

// Notes are what the reads on one view share about streams.
type Notes struct {
	// Decoded counts the groups and consumers that the reads have decoded, as State.decoded does.
	Decoded int
}

// Reset prepares tx for a new call, and keeps only its buffers. A write has a State. A read may have the notes of its view.
// The caller then sets the fields of the embedded transaction.
func (tx *Tx) Reset(s *State, n *Notes) {
	keyBuf, valueBuf, closedIter := tx.KeyBuf, tx.ValueBuf, tx.closedIter
	if cap(valueBuf) > 1<<20 { // otherwise each shard would keep the room for its largest value
		valueBuf = nil
	}
	unsettled, loosened, searches, ruled := tx.unsettled, tx.loosened, tx.searches, tx.Ruled
	*tx = Tx{}
	tx.KeyBuf, tx.ValueBuf, tx.closedIter = keyBuf, valueBuf, closedIter
	if s != nil {
		tx.UseCaches(s)
		tx.unsettled, tx.loosened, tx.searches, tx.Ruled = unsettled[:0], loosened[:0], searches[:0], ruled[:0]
	}
	tx.Notes = n
}

// UseCaches lets a read see the keys and groups that s has in memory. Only the owner of s may call it.
func (tx *Tx) UseCaches(s *State) { tx.State, tx.Store = s, s.Store }

// TxOf returns the Tx that embeds tx. The Observer of tx embeds that Tx in turn, and so has its method self.
func TxOf(tx *keyspace.Tx) *Tx { return tx.Observer.(interface{ self() *Tx }).self() }

func (tx *Tx) self() *Tx { return tx }

// WithTx turns a function over a Tx into the Run of a command.
func WithTx(run func(*Tx, [][]byte) (resp.Value, error)) func(*keyspace.Tx, [][]byte) (resp.Value, error) {
	return func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return run(TxOf(tx), argv) }
}

// Close closes the iterators of a write, and stores the changes that only tx has.
func (tx *Tx) Close() error { return keyspace.FirstError(tx.closeSearches(), tx.storeGaps()) }

// BlockUnits returns the units for the blocks that the call has read. They are not part of its budget.
func (tx *Tx) BlockUnits() int { return tx.blockBytes / keyspace.ReadUnit }

// EndCommand makes all bounds exact that a command has left loose.
func (tx *Tx) EndCommand() error {
	for _, h := range tx.unsettled {
		if err := tx.Settle(h); err != nil {
			return err
		}
		if h.HasCold() && !h.Gone {
			if err := tx.DropPassedSegments(h); err != nil {
				return err
			}
		}
	}
	tx.unsettled = tx.unsettled[:0]
	return keyspace.FirstError(tx.dropEmptied(), tx.tightenPending())
}

// Stream returns the stream at name, or nil when there is none. It returns a refusal when
// the name holds another type.
func (tx *Tx) Stream(name []byte) (*Head, *resp.Value, error) {
	k, refusal, err := tx.KeyOf(name, keyspace.TypeStream)
	if k == nil {
		return nil, refusal, err
	}
	h := k.Value.(*Head)
	return h, nil, tx.CatchUp(h)
}

// NamedStream is Stream for a command that Redis lacks. Its refusal names the key.
func (tx *Tx) NamedStream(name []byte) (*Head, *resp.Value, error) {
	h, refusal, err := tx.Stream(name)
	if refusal != nil {
		refusal = tx.NamingKey(refusal, name)
	}
	return h, refusal, err
}

// NamingKey attaches a key to a refusal, as the client has written it.
func (tx *Tx) NamingKey(refusal *resp.Value, key []byte) *resp.Value {
	return detail.Attach(*refusal, "key "+detail.Quote(tx.DB.Name(key)))
}

var errReservedName = resp.Err("WRONGPART The name is that of a partition which does not exist; ask XPART INFO again")

// RefuseNewStream returns the refusal of a client's command that would create a stream at name, or nil. A program with direct access
// may still use the name of a deleted partition, and no reader would see its entries. The shard cannot ask the root, so it goes by the name.
func (tx *Tx) RefuseNewStream(name []byte) *resp.Value {
	if tx.Level < level.PartitionNamesAreKept || !partition.IsReserved(name) {
		return nil
	}
	return &errReservedName
}

// CreateStream creates an empty stream at name, which must be missing.
func (tx *Tx) CreateStream(name []byte) (*Head, error) {
	h := NewStreamHead(append([]byte(nil), name...), tx.Settings())
	return h, tx.Register(&h.Key)
}

// OtherType stands for any key that is no stream: it exists, and has none of the features of a stream. Nothing may change it.
var OtherType = new(Head)

// HeadOf returns the head of a stream, OtherType for another key, and nil for nil.
func HeadOf(k *keyspace.Key) *Head {
	if k == nil {
		return nil
	}
	if h, ok := k.Value.(*Head); ok {
		return h
	}
	return OtherType
}

// Head is keyspace.Tx.Key for code that meets keys of any type; see HeadOf.
func (tx *Tx) Head(name []byte) (*Head, error) {
	k, err := tx.Key(name)
	return HeadOf(k), err
}

// LoadHead is Head, but ignores the deadline.
func (tx *Tx) LoadHead(name []byte) (*Head, error) {
	k, err := tx.LoadKey(name)
	return HeadOf(k), err
}

// Dirty is keyspace.Tx.MarkDirty without the detour through the Observer, because each entry calls it.
func (tx *Tx) Dirty(h *Head) {
	tx.Changed = true
	tx.NoteChange(h)
	tx.QueueFlush(&h.Key)
}

// NoteChange notes the work that a change of h leaves for the end of the call.
func (tx *Tx) NoteChange(h *Head) {
	if p := h.Policy; p != nil && !p.Noted {
		p.Noted = true
		tx.Ruled = append(tx.Ruled, h)
	}
	if h.Part != nil && (h.Part.Owes > 0 || h.IsOrigin()) {
		tx.NoteDebtor(h, nil)
	}
}

// Count counts an event n times. A read counts nothing.
func (tx *Tx) Count(e protocol.Event, n uint64) {
	if tx.State != nil && tx.State.Events != nil && n > 0 {
		tx.State.Events[e].Add(n)
	}
}

// GetID returns the ID that is stored under key, and whether there is one.
func (tx *Tx) GetID(key []byte) (id streamid.ID, ok bool, err error) {
	v, ok, err := tx.KV.Get(key)
	if err == nil && ok {
		id, err = protocol.StoredID(v)
	}
	return id, ok && err == nil, err
}

// FirstKey returns a copy of the first key in [lo, hi). It is an error when there is none.
func (tx *Tx) FirstKey(lo, hi []byte) ([]byte, error) {
	var first []byte
	err := tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
		first = append(first, key...)
		return false, nil
	})
	if err == nil && first == nil {
		err = fmt.Errorf("stream: there is no key from %s on, but a count is not zero", PrintKey(lo))
	}
	return first, err
}

// ScanHot is Tx.Scan for records that every batch writes again. The key space may keep
// thousands of old versions of such a key for a while. A step of the iterator would cross
// them all, so ScanHot searches for the next key instead.
func (tx *Tx) ScanHot(lo, hi []byte, f func(key, value []byte) (bool, error)) (err error) {
	it, err := tx.KV.Iter(lo, hi)
	if err != nil {
		return err
	}
	defer func() { err = keyspace.FirstError(err, it.Close()) }()
	next := append([]byte(nil), lo...)
	for it.SeekGE(next) {
		more, err := f(it.Key(), it.Value())
		if err != nil || !more {
			return err
		}
		next = append(append(next[:0], it.Key()...), 0)
	}
	return it.Error()
}
