package streams

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/resp"
)

// The methods of this file make Tx a keyspace.Observer. They get keys of all types.

// KeyAdded gives a stream its hint for the keeper of the bucket, and the policy for its name.
func (tx *TopTx) KeyAdded(k *keyspace.Key) error {
	if h, ok := k.Value.(*Head); ok {
		return keyspace.FirstError(tx.putHint(h), tx.inherit(h))
	}
	return nil
}

// KeyRests lets the copy in a mirror outlive its deadline, because the source may have put that off. It goes when the original has gone.
func (tx *TopTx) KeyRests(k *keyspace.Key) bool {
	h := headOf(k)
	if !h.carried {
		return false
	}
	m, err := tx.copiedBy(h)
	return m != nil || err != nil // nothing is deleted on a guess
}

// KeyChanged notes that a policy or a child partition may have work.
func (tx *TopTx) KeyChanged(k *keyspace.Key) {
	if h, ok := k.Value.(*Head); ok {
		tx.noteChange(h)
	}
}

// KeyDropping deletes the system keys that have the name of a stream.
func (tx *TopTx) KeyDropping(k *keyspace.Key) error {
	h, ok := k.Value.(*Head)
	if !ok {
		return nil
	}
	h.renamed.dutiesMS, h.renamed.reclaimMS = h.AgendaMS, h.garbage.dueMS
	return keyspace.FirstError(tx.setDue(h, 0, 0), tx.dropHint(h))
}

// KeyRemoving gives up the objects of a stream in the bucket, and its entries that are not written yet.
func (tx *TopTx) KeyRemoving(k *keyspace.Key) error {
	h, ok := k.Value.(*Head)
	if !ok {
		return nil
	}
	h.wasCold = h.hasCold()
	err := tx.removeTier(h)
	h.open = nil
	return err
}

// RemovingAll is KeyRemoving for all streams of the shard.
func (tx *TopTx) RemovingAll() error {
	for _, h := range tx.state.open.heads {
		h.open = nil
	}
	return tx.orphanAll()
}

// RefuseRename refuses a name that contradicts the settings of a stream.
func (tx *TopTx) RefuseRename(k *keyspace.Key, name []byte) (*resp.Value, error) {
	if refusal, err := tx.refuseName(headOf(k), name); err != nil || refusal != nil {
		return refusal, err
	}
	return tx.refuseOwnLetters(headOf(k), name)
}

// KeyRenamed puts a stream back on the agenda. Cleanups follow the name whatever it holds now.
func (tx *TopTx) KeyRenamed(k *keyspace.Key, from []byte) (err error) {
	if h, ok := k.Value.(*Head); ok {
		err = keyspace.FirstError(tx.resume(h, h.renamed.dutiesMS), tx.setReclaim(h, h.renamed.reclaimMS))
		tx.walkAgain()
	}
	return keyspace.FirstError(err, tx.moveCleanups(from, k.Name))
}

// CopySize leaves out trimmed entries, and refuses a stream with cold ones.
func (tx *TopTx) CopySize(k *keyspace.Key) (uint64, *resp.Value) {
	h := headOf(k)
	if h.hasCold() {
		return 0, notWithCold("COPY")
	}
	return k.Value.RecordCount() - h.trimmed.count, nil
}

// RefuseCopy refuses a name that contradicts the settings of a stream.
func (tx *TopTx) RefuseCopy(k *keyspace.Key, name []byte) (*resp.Value, error) {
	return tx.refuseName(headOf(k), name)
}

// KeyCloned clears the fields that the copy of a stream does not inherit.
func (*TopTx) KeyCloned(made *keyspace.Key) {
	if h, ok := made.Value.(*Head); ok {
		h.trimmed = trimmedHead{}          // because eachRecord leaves them out
		h.AgendaMS, h.garbage.dueMS = 0, 0 // because the copy is not on the agenda yet
		h.tier = nil                       // because an upload belongs to one stream
	}
}

// KeyCopied puts the copy of a stream on the agenda, and gives its groups what they need under the new name.
func (tx *TopTx) KeyCopied(k, madeKey *keyspace.Key) error {
	h, ok := k.Value.(*Head)
	if !ok {
		return nil
	}
	tx.walkAgain()
	made := headOf(madeKey)
	groups, err := tx.listGroups(h)
	err = keyspace.FirstError(err, tx.resume(made, h.AgendaMS), tx.setReclaim(made, h.garbage.dueMS))
	for _, g := range groups {
		if err == nil && g.retry != nil && g.retry.deadLetter != "" {
			err = tx.dropDeadLetter(made, g.name)
		}
		if err == nil && len(g.leftovers) > 0 {
			err = tx.queueCleanup(made.Name, g.name)
		}
	}
	return err
}

// refuseName returns the refusal of RENAME or COPY if the rule of stream-policies for name contradicts the settings of h, or nil.
// A stream whose compaction waits already can take any name, and so can the copy in a mirror.
func (tx *Tx) refuseName(h *Head, name []byte) (*resp.Value, error) {
	if tx.compactionWaits(h) || tx.mirroring {
		return nil, nil
	}
	return tx.refuseCompacted(name, h.compaction.field, h.policy)
}

// refuseOwnLetters returns the refusal of a RENAME that would make h the DEAD-LETTER stream of one of its groups, or nil.
func (tx *Tx) refuseOwnLetters(h *Head, name []byte) (*resp.Value, error) {
	if tx.Level < level.Three || tx.mirroring {
		return nil, nil
	}
	groups, err := tx.listGroups(h)
	for _, g := range groups {
		if g.retry != nil && len(name) > 0 && g.retry.deadLetter == string(name) {
			return &errDeadItself, nil
		}
	}
	return nil, keyspace.FirstError(err, tx.Step(len(groups)/groupsUnit))
}
