package stream

import (
	"bytes"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/kv"
	"millrace/resp"
)

// RENAME key newkey: moves a value to another name, with its time to live, groups, pending
// entries and idempotent producers. A value that was at newkey is removed.
var rename = Command{
	Command: command.Command{
		Name: "rename", Arity: 3, Flags: command.Write,
		Usage:      "key newkey:key",
		Keys:       command.Keys{First: 1, Last: 2, Step: 1, Access: "RW access delete; OW update"},
		Categories: []string{"keyspace", "write", "slow"},
		Since:      "1.0.0", Group: "generic",
		Summary:    "Moves a value to another key, whose old value is lost.",
		Complexity: "O(N) for a stream with N groups, and otherwise O(1).",
	},
	Work: renameWork,
	Run: func(tx *Tx, argv [][]byte) (resp.Value, error) {
		refusal, _, err := tx.rename(argv[1], argv[2], false)
		if err != nil || refusal != nil {
			return refused(refusal, err)
		}
		return resp.OK, nil
	},
}

// RENAMENX key newkey: does the same as RENAME and answers 1, but only when newkey does not
// exist. Otherwise it answers 0.
var renamenx = Command{
	Command: command.Command{
		Name: "renamenx", Arity: 3, Flags: command.Write | command.Fast,
		Usage: "key newkey:key",
		History: []string{
			"3.2.0 Giving the same name twice is answered 0, no error.",
		},
		Keys:       command.Keys{First: 1, Last: 2, Step: 1, Access: "RW access delete; OW insert"},
		Categories: []string{"keyspace", "write", "fast"},
		Since:      "1.0.0", Group: "generic",
		Summary:    "Moves a value to another key, unless that exists.",
		Complexity: "O(N) for a stream with N groups, and otherwise O(1).",
	},
	Work: renameWork,
	Run: func(tx *Tx, argv [][]byte) (resp.Value, error) {
		refusal, done, err := tx.rename(argv[1], argv[2], true)
		switch {
		case err != nil || refusal != nil:
			return refused(refusal, err)
		case done:
			return resp.Int(1), nil
		}
		return resp.Int(0), nil
	},
}

// renameWork includes a look at each group.
var renameWork = Work{Fixed: valueWork.Fixed, WordGroup: 1}

// errCrossSlot is the router's refusal too.
var errCrossSlot = resp.Err("CROSSSLOT Keys in request don't hash to the same slot")

// rename moves the value of one name to another of the same slot, and reports whether it did.
// With onlyNew, the other name must not exist. The router sends names of two slots nowhere.
func (tx *Tx) rename(from, to []byte, onlyNew bool) (refusal *resp.Value, done bool, err error) {
	h, err := tx.head(from)
	switch {
	case err != nil:
		return nil, false, err
	case h == nil:
		return &errNoSuchKey, false, nil
	case bytes.Equal(from, to):
		return nil, false, nil
	case kv.Slot(from) != kv.Slot(to):
		return &errCrossSlot, false, nil
	}
	old, err := tx.head(to)
	if err != nil || old != nil && onlyNew {
		return nil, false, err
	}
	if refusal, err = tx.refuseName(h, to); err == nil && refusal == nil {
		refusal, err = tx.refuseOwnLetters(h, to)
	}
	if err != nil || refusal != nil {
		return refusal, false, err
	}
	if old != nil {
		if err := tx.remove(old); err != nil {
			return nil, false, err
		}
	}
	return nil, true, tx.move(h, to)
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
	return nil, firstError(err, tx.step(len(groups)/groupsUnit))
}

// move gives the value of h another name. All records but the head are under the number of the
// value, so they stay where they are, however many they are.
func (tx *Tx) move(h *Head, name []byte) error {
	from, atMS, workMS, reclaimMS := h.Name, h.ExpireAtMS, h.AgendaMS, h.garbage.dueMS
	if err := tx.dropName(h); err != nil {
		return err
	}
	h.Name = bytes.Clone(name)
	err := firstError(tx.addName(h), tx.setDeadline(h, atMS), tx.resume(h, workMS), tx.setReclaim(h, reclaimMS), tx.moveCleanups(from, h.Name))
	tx.touch(h.Name)
	return err
}
