package stream

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/internal/dump"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/partitions"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/internal/tier"
	"millrace/stream/protocol"
)

// The methods of this file make Tx a keyspace.Observer. They get keys of all types.

// KeyAdded gives a stream its hint for the keeper of the bucket, and the policy for its name.
func (tx *Tx) KeyAdded(k *keyspace.Key) error {
	if h, ok := k.Value.(*store.Head); ok {
		return keyspace.FirstError(tx.PutHint(h), tx.Inherit(h))
	}
	return nil
}

// KeyRests lets the copy in a mirror outlive its deadline, because the source may have put that off. It goes when the original has gone.
func (tx *Tx) KeyRests(k *keyspace.Key) bool {
	h := store.HeadOf(k)
	if !h.Carried {
		return false
	}
	m, err := partitions.CopiedBy(&tx.Tx, h)
	return m != nil || err != nil // nothing is deleted on a guess
}

// KeyChanged notes that a policy or a child partition may have work.
func (tx *Tx) KeyChanged(k *keyspace.Key) {
	if h, ok := k.Value.(*store.Head); ok {
		tx.NoteChange(h)
	}
}

// KeyDropping deletes the system keys that have the name of a stream.
func (tx *Tx) KeyDropping(k *keyspace.Key) error {
	h, ok := k.Value.(*store.Head)
	if !ok {
		return nil
	}
	h.Renamed.DutiesMS, h.Renamed.ReclaimMS = h.AgendaMS, h.Garbage.DueMS
	return keyspace.FirstError(tx.SetDue(h, 0, 0), tx.DropHint(h))
}

// KeyRemoving gives up the objects of a stream in the bucket, and its entries that are not written yet.
func (tx *Tx) KeyRemoving(k *keyspace.Key) error {
	h, ok := k.Value.(*store.Head)
	if !ok {
		return nil
	}
	h.WasCold = h.HasCold()
	err := removeTier(&tx.Tx, h)
	h.Open = nil
	return err
}

// RemovingAll is KeyRemoving for all streams of the shard.
func (tx *Tx) RemovingAll() error {
	for _, h := range tx.State.Open.Heads {
		h.Open = nil
	}
	return tier.OrphanAll(&tx.Tx)
}

// RefuseRename refuses a name that contradicts the settings of a stream.
func (tx *Tx) RefuseRename(k *keyspace.Key, name []byte) (*resp.Value, error) {
	if refusal, err := refuseName(&tx.Tx, store.HeadOf(k), name); err != nil || refusal != nil {
		return refusal, err
	}
	return refuseOwnLetters(&tx.Tx, store.HeadOf(k), name)
}

// KeyRenamed puts a stream back on the agenda. Cleanups follow the name whatever it holds now.
func (tx *Tx) KeyRenamed(k *keyspace.Key, from []byte) (err error) {
	if err := tx.keepPurgeable(k); err != nil {
		return err
	}
	if h, ok := k.Value.(*store.Head); ok {
		err = keyspace.FirstError(tx.Resume(h, h.Renamed.DutiesMS), tx.SetReclaim(h, h.Renamed.ReclaimMS))
		walkAgainAfterReset(&tx.Tx)
	}
	return keyspace.FirstError(err, groups.MoveCleanups(&tx.Tx, from, k.Name))
}

// CopySize leaves out trimmed entries, and refuses a stream with cold ones.
func (tx *Tx) CopySize(k *keyspace.Key) (uint64, *resp.Value) {
	h := store.HeadOf(k)
	if h.HasCold() {
		return 0, entries.RefuseWithCold("COPY")
	}
	return k.Value.RecordCount() - h.Trimmed.Count, nil
}

// RefuseCopy refuses a name that contradicts the settings of a stream.
func (tx *Tx) RefuseCopy(k *keyspace.Key, name []byte) (*resp.Value, error) {
	return refuseName(&tx.Tx, store.HeadOf(k), name)
}

// KeyCloned clears the fields that the copy of a stream does not inherit.
func (*Tx) KeyCloned(made *keyspace.Key) {
	if h, ok := made.Value.(*store.Head); ok {
		h.Trimmed = store.TrimmedHead{}    // because EachRecord leaves them out
		h.AgendaMS, h.Garbage.DueMS = 0, 0 // because the copy is not on the agenda yet
		h.Tier = nil                       // because an upload belongs to one stream
	}
}

// KeyCopied puts the copy of a stream on the agenda, and gives its groups what they need under the new name.
func (tx *Tx) KeyCopied(k, madeKey *keyspace.Key) error {
	if err := tx.keepPurgeable(madeKey); err != nil {
		return err
	}
	h, ok := k.Value.(*store.Head)
	if !ok {
		return nil
	}
	walkAgainAfterReset(&tx.Tx)
	made := store.HeadOf(madeKey)
	groups, err := tx.ListGroups(h)
	err = keyspace.FirstError(err, tx.Resume(made, h.AgendaMS), tx.SetReclaim(made, h.Garbage.DueMS))
	for _, g := range groups {
		if err == nil && g.Retry != nil && g.Retry.DeadLetter != "" {
			err = dump.DropDeadLetter(&tx.Tx, made, g.Name)
		}
		if err == nil && len(g.Leftovers) > 0 {
			err = tx.QueueCleanup(made.Name, g.Name)
		}
	}
	return err
}

// refuseName returns the refusal of RENAME or COPY if the rule of stream-policies for name contradicts the settings of h, or nil.
// A stream whose compaction waits already can take any name, and so can the copy in a mirror.
func refuseName(tx *store.Tx, h *store.Head, name []byte) (*resp.Value, error) {
	if tx.CompactionWaits(h) || tx.Mirroring {
		return nil, nil
	}
	return retention.RefuseCompacted(tx, name, h.Compaction.Field, h.Policy)
}

// refuseOwnLetters returns the refusal of a RENAME that would make h the DEAD-LETTER stream of one of its groups, or nil.
func refuseOwnLetters(tx *store.Tx, h *store.Head, name []byte) (*resp.Value, error) {
	if tx.Level < level.NoOwnDeadLetters || tx.Mirroring {
		return nil, nil
	}
	groups, err := tx.ListGroups(h)
	for _, g := range groups {
		if g.Retry != nil && len(name) > 0 && g.Retry.DeadLetter == string(name) {
			return &protocol.ErrDeadItself, nil
		}
	}
	return nil, keyspace.FirstError(err, tx.Step(len(groups)/retention.GroupsUnit))
}

// removeTier gives up the manifest and the upload of h, which is being removed.
func removeTier(tx *store.Tx, h *store.Head) error {
	if h.Tier == nil {
		return nil
	}
	if err := tx.AbandonUpload(h); err != nil {
		return err
	}
	h.Tier.Wanted, h.Tier.Draining = false, false
	if h.HasCold() {
		return tx.ReleaseCold(h)
	}
	return tx.NoteTier(h)
}
