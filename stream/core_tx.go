package stream

import (
	"fmt"
	"sync/atomic"

	"millrace/internal/format/cold"
	"millrace/internal/format/database"
	"millrace/kv"
	"millrace/resp"
)

// Tx gives a command access to the state. A read has a view. A write has a batch, which it
// also reads through. It also has the State, with the heads that earlier commands of the
// batch changed and that Flush has not written yet.
type Tx struct {
	// NowMS is the shard's time, in milliseconds since the Unix epoch. It never goes back.
	NowMS int64
	// Level is the feature level whose rules a write follows: the highest of the shard's records so far. A read gets the
	// level of the last record, which differs between replicas.
	Level uint8

	firstSlot, lastSlot uint16 // of the shard

	db database.Number // of the command that runs, and of those that it runs itself

	kv    kv.Reader
	batch kv.Batch // nil in a read
	state *State   // nil in a read

	seen  map[string]*Head // the heads that a read has decoded; nil before the first
	notes *notes           // of the view of a read; nil: none are kept
	draws *atomic.Uint64   // see generatorFor; nil in a write
	drawn uint64           // generators that the call has used

	lookups *Lookups  // of names in a read; nil: not counted
	ahead   lookahead // of the command that runs; see lookAhead
	walked  int       // elements walked over; see walk
	budget  int       // units that the call may spend; see core_budget.go
	within  int       // bytes of memory that the replies of a read may take; zero: as many as its commands allow
	taken   int       // bytes that they take; math.MaxInt if they would take more than within
	scratch int       // bytes of strings and tables that the commands of a read have used, whatever they answer
	spent   int       // units that it has spent
	deleted int       // records that removals have deleted one by one; see core_remove.go
	waited  bool      // whether the command has waited; see Blocked.Read
	noSpace bool      // whether the leader has said that the disks are nearly full; see WithoutSpace
	changed bool      // whether the command has changed a name

	// blockBytes counts the blocks that the call has read to look up entries. All replicas count alike. The bytes are not
	// taken from the budget, because a call must not be refused for the way in which its entries are stored.
	blockBytes int

	coldUsed  map[cold.Ref]bool // the cold blocks that the call has used
	coldBytes int               // their plain bytes
	miss      *cold.Miss        // the blocks without which the call must not succeed; see cold_miss.go
	missHead  *Head             // their stream

	changedGaps map[string]gaps // by key, until Tx.storeGaps; nil: none

	ofPart int // the number of the latest command that a _DELIVER has run, from 1; zero in other calls

	hasScript bool            // whether the call has the budget of scripts; see Tx.allowScripts
	inScript  bool            // whether a script runs the command
	meter     *tombstoneMeter // nil before the first script
	abort     *resp.Value     // the refusal with which a script has the whole call undone; nil: none

	publishedBytes int // of the channels and messages of the call; see maxPublished

	mirroring bool // whether a mirror has sent the call; see _MIRRORED

	metPartitioned bool // whether the command has loaded the head of a root or a partition; see Tx.read
	redirected     bool // whether the check of its keys has answered a redirect

	reply [1]resp.Value // of a read that is a single command

	listBuf          []byte     // for the next entryList of a read; nil: it is taken, or there is none
	keyBuf, valueBuf []byte     // for the key and the value being built; reused
	closedIter       *entryIter // for the next Tx.entryIter; nil: it is taken, or there is none
	unsettled        []*Head    // heads to settle when the command ends; see Tx.unsettle
	emptied          [][]byte   // keys of holes to delete when the command ends; see Tx.dropEmptied
	loosened         []loosened // bounds to make exact when the command ends; see Tx.tightenPending
	ruled            []*Head    // streams with a policy that the call has changed; see Tx.applyPolicies
	debtors          *debtors   // changed partitions for which children wait; see Tx.watchCuts
	searches         []*group   // groups with an open iterator; see Tx.searchRun
}

// end makes all bounds exact that a command has left loose.
func (tx *Tx) end() error {
	for _, h := range tx.unsettled {
		if err := tx.settle(h); err != nil {
			return err
		}
		if h.hasCold() && !h.gone {
			if err := tx.dropPassedSegments(h); err != nil {
				return err
			}
		}
	}
	tx.unsettled = tx.unsettled[:0]
	return firstError(tx.dropEmptied(), tx.tightenPending())
}

// idKey returns the key of h's record of kind at id. It is valid until the next key is
// built.
func (tx *Tx) idKey(h *Head, kind byte, id ID) []byte {
	tx.keyBuf = id.appendBytes(append(append(tx.keyBuf[:0], h.prefix...), kind))
	return tx.keyBuf
}

// bounds returns the range [lo, hi) of the keys of h's records of kind from from to to, both
// included. It is valid until the next key is built.
func (tx *Tx) bounds(h *Head, kind byte, from, to ID) (lo, hi []byte) {
	b := from.appendBytes(append(append(tx.keyBuf[:0], h.prefix...), kind))
	n := len(b)
	b = to.appendBytes(append(append(b, h.prefix...), kind))
	b = append(b, 0) // right after to
	tx.keyBuf = b
	return b[:n:n], b[n:]
}

// wrongType is the refusal of a command on a name that holds another type.
var wrongType = resp.Err("WRONGTYPE Operation against a key holding the wrong kind of value")

// head returns the head at name, or nil when there is none or its deadline has passed. A
// write also removes an expired name. All commands of a batch share the result, so a caller
// that changes it also calls tx.dirty.
func (tx *Tx) head(name []byte) (*Head, error) {
	h, err := tx.loadHead(name)
	if err != nil {
		return nil, err
	}
	live := h != nil && !h.expired(tx.NowMS)
	tx.lookups.add(live)
	if live || h == nil {
		return h, nil
	}
	if tx.batch == nil {
		return nil, nil
	}
	return nil, tx.remove(h)
}

// loadHead is head, but ignores the deadline.
func (tx *Tx) loadHead(name []byte) (*Head, error) {
	heads := tx.seen
	if tx.state != nil {
		heads = tx.state.cached
	}
	h, ok := heads[string(name)]
	if !ok && tx.state != nil {
		_, ok = tx.state.dropped[string(name)]
	}
	if !ok {
		v, found, err := tx.kv.Get(headKey(name))
		if err != nil {
			return nil, fmt.Errorf("read head of %q: %w", name, err)
		}
		if found {
			if h, err = decodeHead(name, v); err != nil {
				return nil, err
			}
			if tx.state == nil && tx.seen == nil {
				tx.seen = make(map[string]*Head, 1)
				heads = tx.seen
			}
			heads[string(name)] = h
			if tx.state != nil {
				tx.state.cachedNames += len(name)
			}
		}
	}
	if h != nil && h.part != nil {
		tx.metPartitioned = true
	}
	return h, nil
}

// headOf returns the head at name, or nil when there is none. It returns a refusal when the
// name holds another type than t.
func (tx *Tx) headOf(name []byte, t Type) (*Head, *resp.Value, error) {
	h, err := tx.head(name)
	if err != nil || h == nil {
		return nil, nil, err
	}
	if h.Type != t {
		return nil, &wrongType, nil
	}
	return h, nil, nil
}

// stream returns the stream at name, or nil when there is none. It returns a refusal when
// the name holds another type.
func (tx *Tx) stream(name []byte) (*Head, *resp.Value, error) {
	h, refusal, err := tx.headOf(name, TypeStream)
	if h == nil {
		return nil, refusal, err
	}
	return h, nil, tx.catchUp(h)
}

// createStream creates an empty stream at name, which must be missing.
func (tx *Tx) createStream(name []byte) (*Head, error) {
	h := newStreamHead(append([]byte(nil), name...), tx.settings())
	return h, tx.register(h)
}

// register adds the new value of h under its name.
func (tx *Tx) register(h *Head) error {
	err := tx.addName(h)
	h.Number = h.Modified
	h.prefix = valuePrefix(kv.Slot(h.Name), h.Number)
	return err
}

// addName adds the name of h. Every name is added by addName and removed by dropName.
func (tx *Tx) addName(h *Head) error {
	sec, err := tx.sectionOf(h.Name)
	if err != nil {
		return err
	}
	tx.state.cached[string(h.Name)] = h
	tx.state.cachedNames += len(h.Name)
	delete(tx.state.dropped, string(h.Name))
	tx.state.sys.keys++
	sec.names++
	tx.countName(sec, h.Name, +1, 0)
	if h.part != nil {
		tx.state.sys.partitioned = true
	}
	if h.isPartition() {
		tx.state.sys.partitions++
		sec.partitions++
	}
	tx.changeSection(sec)
	tx.modified(h)
	if err := tx.batch.Set(indexKey(h.Name), nil); err != nil {
		return fmt.Errorf("index %q: %w", h.Name, err)
	}
	if h.Type == TypeStream {
		return firstError(tx.putHint(h), tx.inherit(h))
	}
	if h.Type == TypeZSet || h.Type == TypeList { // pops wait only while there is none
		tx.touchHead(h)
	}
	return nil
}

// dropName removes the name of h with its deadline, but not the records of the value.
func (tx *Tx) dropName(h *Head) error {
	sec, err := tx.sectionOf(h.Name)
	if err == nil {
		err = firstError(tx.dropDeadline(h), tx.setDue(h, 0, 0), tx.dropHint(h))
	}
	if err != nil {
		return err
	}
	tx.changed = true
	delete(tx.state.cached, string(h.Name))
	tx.state.dropped[string(h.Name)] = struct{}{}
	tx.state.sys.keys--
	sec.names--
	tx.countName(sec, h.Name, -1, 0)
	if h.isPartition() {
		tx.state.sys.partitions--
		sec.partitions--
	}
	tx.changeSection(sec)
	tx.touch(h.Name)
	if err := firstError(tx.batch.Delete(indexKey(h.Name)), tx.batch.Delete(headKey(h.Name))); err != nil {
		return fmt.Errorf("remove the name %q: %w", h.Name, err)
	}
	return nil
}

// modified gives h the next modification number of the shard, so that an EXEC after a WATCH
// of the name fails. As in Redis, changes of groups and pending entries are not
// modifications. The numbers of all names of a shard come from one counter, so that a name
// that is removed and created again has another number.
func (tx *Tx) modified(h *Head) {
	sys := tx.state.sys
	sys.modified++
	sys.dirty = true
	h.Modified = sys.modified
	tx.dirty(h)
}

// dirty marks h as changed, so that Flush writes it.
func (tx *Tx) dirty(h *Head) {
	tx.changed = true
	if p := h.policy; p != nil && !p.noted {
		p.noted = true
		tx.ruled = append(tx.ruled, h)
	}
	if h.part != nil && h.part.owes > 0 {
		tx.noteDebtor(h, nil)
	}
	tx.queueFlush(h)
}

// queueFlush is dirty for a change that gives the policy of h nothing to do.
func (tx *Tx) queueFlush(h *Head) {
	if !h.dirty {
		h.dirty = true
		tx.state.dirty = append(tx.state.dirty, h)
	}
}

// touch records that calls blocked on name may be ready once this batch is committed.
func (tx *Tx) touch(name []byte) {
	t := &tx.state.touched
	if n := len(*t); n > 0 && string((*t)[n-1]) == string(name) {
		return
	}
	*t = append(*t, append([]byte(nil), name...))
}

// touchHead is touch for h. It is cheap to call for each of many entries.
func (tx *Tx) touchHead(h *Head) {
	if h.touched != tx.state.round {
		h.touched = tx.state.round
		tx.state.touched = append(tx.state.touched, h.Name)
	}
}

// scan calls f on the records in [lo, hi) in order until f returns false or an error. key
// and value are valid only during the call.
func (tx *Tx) scan(lo, hi []byte, f func(key, value []byte) (bool, error)) (err error) {
	return tx.scanFrom(lo, hi, nil, f)
}

// scanFrom is scan, but it starts at the last key in [lo, hi) up to first, if there is one.
func (tx *Tx) scanFrom(lo, hi, first []byte, f func(key, value []byte) (bool, error)) (err error) {
	it, err := tx.kv.Iter(lo, hi)
	if err != nil {
		return err
	}
	defer func() {
		if e := it.Close(); err == nil {
			err = e
		}
	}()
	ok := first != nil && it.SeekLT(append(first, 0))
	for ok = ok || it.First(); ok; ok = it.Next() {
		more, err := f(it.Key(), it.Value())
		if err != nil || !more {
			return err
		}
	}
	return it.Error()
}
