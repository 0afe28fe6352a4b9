package generic

import (
	"bytes"

	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/kv"
	"millrace/resp"
)

// RENAME key newkey: moves a value to another name, with its time to live, groups, pending
// entries and idempotent producers. A value that was at newkey is removed.
var rename = keyspace.Command{
	Command: command.Command{
		Name: "rename", Arity: 3, Flags: command.Write,
		Usage:      "key newkey:key",
		Keys:       command.Keys{First: 1, Last: 2, Step: 1, Access: "RW access delete; OW update"},
		Categories: []string{"keyspace", "write", "slow"},
		Since:      "1.0.0", Group: "generic",
		Summary:    "Moves a value to another key, whose old value is lost.",
		Complexity: "O(N) for a stream with N groups, and otherwise O(1).",
	},
	Work:     renameWork,
	Destroys: keyspace.Always,
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		refusal, _, err := renameKey(tx, argv[1], argv[2], false)
		if err != nil || refusal != nil {
			return keyspace.Refused(refusal, err)
		}
		return resp.OK, nil
	},
}

// RENAMENX key newkey: does the same as RENAME and answers 1, but only when newkey does not
// exist. Otherwise it answers 0.
var renamenx = keyspace.Command{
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
	Work:     renameWork,
	Destroys: func(_ [][]byte, at int) bool { return at == 1 },
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		refusal, done, err := renameKey(tx, argv[1], argv[2], true)
		switch {
		case err != nil || refusal != nil:
			return keyspace.Refused(refusal, err)
		case done:
			return resp.Int(1), nil
		}
		return resp.Int(0), nil
	},
}

// renameWork includes a look at each group.
var renameWork = keyspace.Work{Fixed: keyspace.ValueWork.Fixed, WordGroup: 1}

// renameKey moves the value of one name to another of the same slot, and reports whether it did.
// With onlyNew, the other name must not exist. The router sends names of two slots nowhere.
func renameKey(tx *keyspace.Tx, from, to []byte, onlyNew bool) (refusal *resp.Value, done bool, err error) {
	h, err := tx.Key(from)
	switch {
	case err != nil:
		return nil, false, err
	case h == nil:
		return &keyspace.ErrNoSuchKey, false, nil
	case bytes.Equal(from, to):
		return nil, false, nil
	case kv.Slot(from) != kv.Slot(to):
		return &keyspace.ErrCrossSlot, false, nil
	}
	old, err := tx.Key(to)
	if err != nil || old != nil && onlyNew {
		return nil, false, err
	}
	if refusal, err = tx.Observer.RefuseRename(h, to); err != nil || refusal != nil {
		return refusal, false, err
	}
	if old != nil {
		if err := tx.Remove(old); err != nil {
			return nil, false, err
		}
	}
	return nil, true, tx.Rename(h, to)
}
