package keyspace

import (
	"bytes"
	"fmt"
	"sync/atomic"

	"millrace/internal/base/replybuf"
	"millrace/internal/format/changes"
	"millrace/internal/format/database"
	"millrace/internal/kv"
	"millrace/resp"
)

// Tx gives the commands of one call access to the key space. A read has a view. A write has a batch, which it also reads
// through, and the Store with the keys that earlier commands of the batch have changed.
//
// Most commands need only a few of its parts:
//
//	to find or create a key      KeyOf, Register
//	to read and write records    KV, Batch, Scan; KeyBuf and ValueBuf save allocations
//	to pay for work              Step, StepRead, StepWrite; Walk for each element that no argument names
//	after a change               Modify, or Remove; TouchKey if calls may wait for the key
//
// The machine sets all fields. A command changes only the buffers and the counts of its own work.
type Tx struct {
	// NowMS is the shard's time, in milliseconds since the Unix epoch. Only a reset sets it back; see [Tx.PeakMS].
	NowMS int64
	// Level is the feature level whose rules a write follows: the highest of the shard's records so far. A read gets the
	// level of the last record, which differs between replicas.
	Level uint8

	FirstSlot, LastSlot uint16          // of the shard
	DB                  database.Number // of the command that runs, and of those that it runs itself

	KV    kv.Reader
	Batch kv.Batch // nil in a read
	Store *Store   // nil in a read

	Types    Types
	Machine  Machine
	Observer Observer

	Seen    map[string]*Key // the keys that a read has decoded; nil before the first
	Lookups *Lookups        // counts the keys that a read looks up; nil: they are not counted
	Changes *changes.Log    // of the replica, in a read; may be nil
	Draws   *atomic.Uint64  // counts the random choices of all reads, so that they differ; nil in a write
	Drawn   uint64          // random choices of the call

	KeySampler *KeySampler // for [Tx.Served]; nil: keys are not counted

	Budget  int // units that the call may spend; see budget.go
	Spent   int // units that it has spent
	Walked  int // elements that it has walked over; see [Tx.Walk]
	Deleted int // records that removals have deleted one by one; see remove.go
	Within  int // bytes of memory that the replies of a read may take; zero: as many as its commands allow
	Taken   int // bytes that they take; math.MaxInt if they would take more than Within
	Scratch int // bytes of strings and tables that the commands of a read have used, whatever they answer

	// Lists lends the memory for the long lists in the reply to a single read. It is nil in all other calls.
	Lists *replybuf.Builder

	Memory  Memory // of an EXEC or a script; see memory.go
	Written Written

	PublishedBytes int // of the channels and messages of the call
	namesDropped   int // by the call; see [Tx.EachKeyWithPrefix]

	Trial          bool // whether the call has only the budget TrialWork
	InScript       bool // whether a script runs the command
	OutOfSpace     bool // whether an XADD of the call was refused for lack of room; see op.WithoutSpace
	Changed        bool // whether the command has changed a key
	MetPartitioned bool // whether the command has loaded a key that is Partitioned

	KeyBuf, ValueBuf []byte // for the record that is being built; reused
}

// Written has two counts of the bytes that a call has written. They overlap.
type Written struct {
	Paid    int // with [Tx.StepWrite]
	Metered int // of the keys and values that the meter has seen
	// Replaced is the part of either count that has only taken the place of a string's old value.
	Replaced int
}

// HasSlot reports whether a slot belongs to the shard.
func (tx *Tx) HasSlot(slot uint16) bool { return tx.FirstSlot <= slot && slot <= tx.LastSlot }

// Key returns the key name, or nil when there is none or its deadline has passed. A write also removes an expired key. All
// commands of a batch share the result, so a caller that changes it also calls [Tx.Modify] or [Tx.MarkDirty].
func (tx *Tx) Key(name []byte) (*Key, error) {
	k, err := tx.LoadKey(name)
	if err != nil {
		return nil, err
	}
	live := k != nil && !tx.Lapsed(k)
	tx.Lookups.add(live)
	if live || k == nil {
		return k, nil
	}
	if tx.Batch == nil {
		return nil, nil
	}
	return nil, tx.Remove(k)
}

// Lapsed reports whether the deadline of k has passed, and k does not rest; see Observer.KeyRests.
func (tx *Tx) Lapsed(k *Key) bool {
	return k.Expired(tx.NowMS) && (k.Type != TypeStream || tx.Observer == nil || !tx.Observer.KeyRests(k))
}

// KeyOf is Key for a command on one type. It returns a refusal when the key holds another type than t.
func (tx *Tx) KeyOf(name []byte, t Type) (*Key, *resp.Value, error) {
	k, err := tx.Key(name)
	if err != nil || k == nil {
		return nil, nil, err
	}
	if k.Type != t {
		return nil, &ErrWrongType, nil
	}
	return k, nil, nil
}

// LoadKey is Key, but ignores the deadline.
func (tx *Tx) LoadKey(name []byte) (k *Key, err error) {
	var known bool
	if tx.Store == nil {
		k, known = tx.Seen[string(name)]
	} else if k, known = tx.Store.cached[string(name)]; !known {
		_, known = tx.Store.dropped[string(name)]
	}
	if !known {
		if k, err = tx.ReadKey(name); k == nil {
			if err == nil && tx.Metered() { // scripts ask for the same missing keys again and again
				tx.Store.noteMissing(name)
			}
			return nil, err
		}
		tx.cache(k)
	}
	if k != nil && k.Partitioned {
		tx.MetPartitioned = true
	}
	return k, nil
}

// ReadKey decodes the stored metadata of a key, past the caches. It returns nil if there is none.
func (tx *Tx) ReadKey(name []byte) (*Key, error) {
	v, found, err := tx.KV.Get(MetaKey(name))
	if err != nil {
		return nil, fmt.Errorf("read head of %q: %w", name, err)
	}
	if !found {
		return nil, nil
	}
	return tx.Types.DecodeKey(name, v)
}

func (tx *Tx) cache(k *Key) {
	if s := tx.Store; s != nil {
		s.cached[string(k.Name)] = k
		s.cachedNames += len(k.Name)
		s.untrimmed += keyBytes + len(k.Name)
		return
	}
	if tx.Seen == nil {
		tx.Seen = make(map[string]*Key, 1)
	}
	tx.Seen[string(k.Name)] = k
}

// Register adds a new key, whose name must be missing. The caller has set Name, Type and Value; k keeps the memory of Name.
func (tx *Tx) Register(k *Key) error {
	err := tx.addName(k)
	k.Number = k.Modified
	k.Prefix = ValuePrefix(kv.Slot(k.Name), k.Number)
	if n, ok := tx.missingNoter(); ok && err == nil {
		n.NoteNewValue(k.Prefix)
	}
	return err
}

// Rename gives k another name, which must be missing and in the same slot. The records of the value are under its number, so they
// stay where they are, however many they are.
func (tx *Tx) Rename(k *Key, name []byte) error { return tx.RenameAs(k, name, func() {}) }

// RenameAs is Rename, and calls change while k has no name. Only then may Key.Hidden and Key.Partitioned change, because names are counted by them.
func (tx *Tx) RenameAs(k *Key, name []byte, change func()) error {
	from, atMS := k.Name, k.ExpireAtMS
	if err := tx.dropName(k); err != nil {
		return err
	}
	k.Name = bytes.Clone(name)
	change()
	err := FirstError(tx.addName(k), tx.SetDeadline(k, atMS), tx.Observer.KeyRenamed(k, from))
	tx.Touch(k.Name)
	return err
}

// addName adds the name of k. Every name is added by addName and removed by dropName.
func (tx *Tx) addName(k *Key) error {
	sec, err := tx.SectionOf(k.Name)
	if err != nil {
		return err
	}
	sys := tx.Store.Sys
	tx.cache(k)
	delete(tx.Store.dropped, string(k.Name))
	tx.Store.added, k.unnoted = append(tx.Store.added, k), true
	sys.Keys++
	sec.Keys++
	tx.countKey(sec, k.Name, +1, 0)
	sys.Partitioned = sys.Partitioned || k.Partitioned
	if k.Hidden {
		sys.Partitions++
		sec.Partitions++
	}
	tx.ChangeSection(sec)
	tx.Modify(k)
	tx.NewKey(MetaKey(k.Name)) // Flush writes it
	if err := tx.Batch.Set(tx.NewKey(IndexKey(k.Name)), nil); err != nil {
		return fmt.Errorf("index %q: %w", k.Name, err)
	}
	return tx.Observer.KeyAdded(k)
}

// dropName removes the name of k with its deadline, but not the records of the value.
func (tx *Tx) dropName(k *Key) error {
	sec, err := tx.SectionOf(k.Name)
	s := tx.Store
	s.noteChange(k, true) // while k still has its deadline
	if err == nil {
		err = FirstError(tx.dropDeadline(k), tx.Observer.KeyDropping(k))
	}
	if err != nil {
		return err
	}
	tx.Changed = true
	tx.namesDropped++
	delete(s.cached, string(k.Name))
	s.dropped[string(k.Name)] = struct{}{}
	s.Sys.Keys--
	sec.Keys--
	tx.countKey(sec, k.Name, -1, 0)
	if k.Hidden {
		s.Sys.Partitions--
		sec.Partitions--
	}
	tx.ChangeSection(sec)
	tx.Touch(k.Name)
	if err := FirstError(tx.Batch.Delete(IndexKey(k.Name)), tx.Batch.Delete(MetaKey(k.Name))); err != nil {
		return fmt.Errorf("remove the name %q: %w", k.Name, err)
	}
	return nil
}

// Modify marks k as changed, and gives it the next modification number of the shard, so that an EXEC after a WATCH of the key
// fails. The numbers of all keys of a shard come from one counter, so that a key that is removed and created again has another.
func (tx *Tx) Modify(k *Key) {
	k.Modified = tx.TakeNumber()
	tx.MarkDirty(k)
}

// TakeNumber returns the next modification number of the shard. It is above the numbers of all values so far, and below all later ones.
func (tx *Tx) TakeNumber() uint64 {
	sys := tx.Store.Sys
	sys.Modified++
	sys.Dirty = true
	return sys.Modified
}

// MarkDirty is Modify for a change that WATCH does not see. As in Redis, those of consumer groups are of that kind.
func (tx *Tx) MarkDirty(k *Key) {
	tx.Changed = true
	tx.Observer.KeyChanged(k)
	tx.QueueFlush(k)
}

// QueueFlush is MarkDirty for a change that is neither counted nor observed.
func (tx *Tx) QueueFlush(k *Key) {
	if !k.dirty {
		k.dirty, k.queued = true, true
		tx.Store.dirty = append(tx.Store.dirty, k)
		if tx.Metered() && k.Type != TypeStream {
			tx.holdChanged(k)
		}
	}
}

// WriteOut writes k into the batch now, so that a scan of its records finds those that were only in memory. In a read it does nothing.
func (tx *Tx) WriteOut(k *Key) (err error) {
	if s := tx.Store; s != nil {
		tx.namesDropped++ // it leaves an old version of the metadata, which is as much in the way as a tombstone
		s.flushBuf, err = k.flush(tx.Batch, s.flushBuf)
	}
	return err
}

// Touch notes that calls which are blocked on name may be ready once this batch is committed.
func (tx *Tx) Touch(name []byte) {
	t := &tx.Store.touched
	if n := len(*t); n > 0 && string((*t)[n-1]) == string(name) {
		return
	}
	*t = append(*t, append([]byte(nil), name...))
}

// TouchKey is Touch for k. It is cheap to call for each of many entries.
func (tx *Tx) TouchKey(k *Key) {
	if s := tx.Store; k.touched != s.round {
		k.touched = s.round
		s.touched = append(s.touched, k.Name)
	}
}
