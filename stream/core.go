package streams

import (
	"millrace/internal/format/cold"
	"millrace/internal/format/detail"
	"millrace/internal/keyspace"
	"millrace/resp"
)

// Each XADD changes the length and the last ID of its stream, and each XREADGROUP changes a group and a consumer. If
// every command decoded and wrote these records, that would cost more than its entries do. So commands change decoded
// copies in memory, and each changed record is written once for a whole batch.
//
// The copies belong to a Head (core_head.go), which is the metadata of one stream. A command gets the Head from Tx.stream,
// changes it in place, and marks it with Tx.dirty or Tx.Modify. Work that several changes can share waits for one of
// four points. Package state calls them, from the inside out:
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
// the head twice, but ends with the same bytes. The whole package relies on these invariants:
//
//   - No stored byte and no reply depends on where a batch ends, or on the contents of a cache. FlushKeys only writes;
//     all decisions are made at the three earlier points.
//   - Work costs the same units (Tx.Step) whether or not a cache has served it, because the budget can refuse a call.
//     A walk that only fills a cache is free.
//   - A refusal is a reply, and all replicas compute the same one. A Go error from a write stops this replica.
//     The exceptions are keyspace.ErrOverspent and a *cold.Miss, after which package state undoes the call.
//   - A read has no batch, and changes no stored record. It usually has no State either, and runs on a view.
//   - Nothing happens by a replica's own clock. Timed work runs in a command that the leader proposes; see core_due.go.
//
// core_keys.go draws the keys of a stream's records, and core_type.go lists the commands.

// Tx adds the state of streams to the transaction of the key space.
type Tx struct {
	keyspace.Tx

	state *State // nil in a read
	// Journal is that of the shard in a read, and otherwise nil.
	Journal *Journal
	notes   *Notes // of the view of a read; nil: none are kept

	waited    bool // whether the command has waited; see Blocked.Read
	noSpace   bool // whether the leader has said that the disks are nearly full; see _DUE
	mirroring bool // whether a mirror has sent the call; see _MIRRORED

	// blockBytes counts the blocks that the call has read to look up entries. All replicas count alike. The bytes are not
	// taken from the budget, because a call must not be refused for the way in which its entries are stored.
	blockBytes int

	coldUsed  map[cold.Ref]bool // the cold blocks that the call has used
	coldBytes int               // their plain bytes
	miss      *cold.Miss        // the blocks without which the call must not succeed; see cold_miss.go
	missHead  *Head             // their stream

	changedGaps map[string]gaps // by key, until Tx.storeGaps; nil: none

	listBuf    []byte     // for the next entryList of a read; nil: it is taken, or there is none
	closedIter *entryIter // for the next Tx.entryIter; nil: it is taken, or there is none
	unsettled  []*Head    // heads to settle when the command ends; see Tx.unsettle
	emptied    [][]byte   // keys of holes to delete when the command ends; see Tx.dropEmptied
	loosened   []loosened // bounds to make exact when the command ends; see Tx.tightenPending
	ruled      []*Head    // streams with a policy that the call has changed; see Tx.applyPolicies
	debtors    *debtors   // changed origins, and partitions for which children wait; see Tx.watchCuts
	searches   []*group   // groups with an open iterator; see Tx.searchRun
}

// Notes are what the reads on one view share about streams.
type Notes struct {
	// Decoded counts the groups and consumers that the reads have decoded, as State.decoded does.
	Decoded int
	listBuf []byte // memory of a list of entries, which the next command may use; see Tx.keepList
}

// Reset prepares tx for a new call, and keeps only its buffers. A write has a State. A read may have the notes of its view.
// The caller then sets the fields of the embedded transaction.
func (tx *Tx) Reset(s *State, n *Notes) {
	keyBuf, valueBuf, closedIter := tx.KeyBuf, tx.ValueBuf, tx.closedIter
	if cap(valueBuf) > 1<<20 { // otherwise each shard would keep the room for its largest value
		valueBuf = nil
	}
	unsettled, loosened, searches, ruled := tx.unsettled, tx.loosened, tx.searches, tx.ruled
	*tx = Tx{}
	tx.KeyBuf, tx.ValueBuf, tx.closedIter = keyBuf, valueBuf, closedIter
	if s != nil {
		tx.UseCaches(s)
		tx.unsettled, tx.loosened, tx.searches, tx.ruled = unsettled[:0], loosened[:0], searches[:0], ruled[:0]
	}
	if n != nil {
		tx.notes, tx.listBuf, n.listBuf = n, n.listBuf, nil
	}
}

// UseCaches lets a read see the keys and groups that s has in memory. Only the owner of s may call it.
func (tx *Tx) UseCaches(s *State) { tx.state, tx.Store = s, s.Store }

// txOf returns the Tx that embeds tx. The Observer of tx embeds that Tx in turn, and so has its method self.
func txOf(tx *keyspace.Tx) *Tx { return tx.Observer.(interface{ self() *Tx }).self() }

func (tx *Tx) self() *Tx { return tx }

// withTx turns a function of this package into the Run of a command.
func withTx(run func(*Tx, [][]byte) (resp.Value, error)) func(*keyspace.Tx, [][]byte) (resp.Value, error) {
	return func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return run(txOf(tx), argv) }
}

// Close closes the iterators of a write, and stores the changes that only tx has.
func (tx *Tx) Close() error { return keyspace.FirstError(tx.closeSearches(), tx.storeGaps()) }

// BlockUnits returns the units for the blocks that the call has read. They are not part of its budget.
func (tx *Tx) BlockUnits() int { return tx.blockBytes / keyspace.ReadUnit }

// EndCommand makes all bounds exact that a command has left loose.
func (tx *Tx) EndCommand() error {
	for _, h := range tx.unsettled {
		if err := tx.settle(h); err != nil {
			return err
		}
		if h.hasCold() && !h.Gone {
			if err := tx.dropPassedSegments(h); err != nil {
				return err
			}
		}
	}
	tx.unsettled = tx.unsettled[:0]
	return keyspace.FirstError(tx.dropEmptied(), tx.tightenPending())
}

// idKey returns the key of h's record of kind at id. It is valid until the next key is
// built.
func (tx *Tx) idKey(h *Head, kind byte, id ID) []byte {
	tx.KeyBuf = id.appendBytes(append(append(tx.KeyBuf[:0], h.Prefix...), kind))
	return tx.KeyBuf
}

// bounds returns the range [lo, hi) of the keys of h's records of kind from from to to, both
// included. It is valid until the next key is built.
func (tx *Tx) bounds(h *Head, kind byte, from, to ID) (lo, hi []byte) {
	b := from.appendBytes(append(append(tx.KeyBuf[:0], h.Prefix...), kind))
	n := len(b)
	b = to.appendBytes(append(append(b, h.Prefix...), kind))
	b = append(b, 0) // right after to
	tx.KeyBuf = b
	return b[:n:n], b[n:]
}

// stream returns the stream at name, or nil when there is none. It returns a refusal when
// the name holds another type.
func (tx *Tx) stream(name []byte) (*Head, *resp.Value, error) {
	k, refusal, err := tx.KeyOf(name, keyspace.TypeStream)
	if k == nil {
		return nil, refusal, err
	}
	h := k.Value.(*Head)
	return h, nil, tx.catchUp(h)
}

// namedStream is stream for a command that Redis lacks. Its refusal names the key.
func (tx *Tx) namedStream(name []byte) (*Head, *resp.Value, error) {
	h, refusal, err := tx.stream(name)
	if refusal != nil {
		refusal = tx.namingKey(refusal, name)
	}
	return h, refusal, err
}

// namingKey attaches a key to a refusal, as the client has written it.
func (tx *Tx) namingKey(refusal *resp.Value, key []byte) *resp.Value {
	return detail.Attach(*refusal, "key "+detail.Quote(tx.DB.Name(key)))
}

// createStream creates an empty stream at name, which must be missing.
func (tx *Tx) createStream(name []byte) (*Head, error) {
	h := newStreamHead(append([]byte(nil), name...), tx.Settings())
	return h, tx.Register(&h.Key)
}

// otherType stands for any key that is no stream: it exists, and has none of the features of a stream. Nothing may change it.
var otherType = new(Head)

// headOf returns the head of a stream, otherType for another key, and nil for nil.
func headOf(k *keyspace.Key) *Head {
	if k == nil {
		return nil
	}
	if h, ok := k.Value.(*Head); ok {
		return h
	}
	return otherType
}

// head is keyspace.Tx.Key for code that meets keys of any type; see headOf.
func (tx *Tx) head(name []byte) (*Head, error) {
	k, err := tx.Key(name)
	return headOf(k), err
}

// loadHead is head, but ignores the deadline.
func (tx *Tx) loadHead(name []byte) (*Head, error) {
	k, err := tx.LoadKey(name)
	return headOf(k), err
}

// dirty is keyspace.Tx.MarkDirty without the detour through the Observer, because each entry calls it.
func (tx *Tx) dirty(h *Head) {
	tx.Changed = true
	tx.noteChange(h)
	tx.QueueFlush(&h.Key)
}

// noteChange notes the work that a change of h leaves for the end of the call.
func (tx *Tx) noteChange(h *Head) {
	if p := h.policy; p != nil && !p.noted {
		p.noted = true
		tx.ruled = append(tx.ruled, h)
	}
	if h.part != nil && (h.part.owes > 0 || h.isOrigin()) {
		tx.noteDebtor(h, nil)
	}
}
