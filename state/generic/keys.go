package generic

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"millrace/internal/base/limit"
	"millrace/internal/format/database"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// Commands lists the commands of this package.
var Commands = []*keyspace.Command{
	&copyCmd, &del, &dump, &exists, &memory, &object, &rename, &renamenx, &restore, &scan, &touch, &typeCmd, &unlink,
	&expire, &expireat, &expiretime, &persist, &pexpire, &pexpireat, &pexpiretime, &pttl, &ttl,
	&publish, &spublish, &countedPublish, &countedSpublish,
	&DBSize, &expireCmd, &keysCmd, &keyspaceCmd, &modifiedCmd, &randomKey, &slotCount, &slotNames, &watched,
	&census, &censusAges, &censusStamps,
}

// DEL key [key …]: deletes keys and answers the number of those that existed.
var del = keyspace.Command{
	Name: "del", Arity: -2, Flags: command.Write,
	Usage:      "key...",
	Keys:       command.Keys{First: 1, Last: -1, Step: 1, Access: "RM delete"},
	Categories: []string{"keyspace", "write", "slow"},
	Since:      "1.0.0", Group: "generic",
	Summary:    "Removes keys with their values.",
	Complexity: "O(K) for K keys, however large the values are: many records go with one range tombstone.",
	Work:       keyspace.KeysWork,
	Run:        runDel,
}

// UNLINK key [key …]: does the same as DEL. Both leave it to compactions to free the space.
var unlink = keyspace.Command{
	Name: "unlink", Arity: -2, Flags: command.Write | command.Fast,
	Usage:      "key...",
	Keys:       command.Keys{First: 1, Last: -1, Step: 1, Access: "RM delete"},
	Categories: []string{"keyspace", "write", "fast"},
	Since:      "4.0.0", Group: "generic",
	Summary:    "Removes keys with their values, as DEL does; compactions free the space in both cases.",
	Complexity: "O(K) for K keys, however large the values are.",
	Work:       keyspace.KeysWork,
	Run:        runDel,
}

func runDel(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	n := int64(0)
	for _, key := range argv[1:] {
		k, err := tx.Key(key)
		if err = keyspace.FirstError(err, tx.Step(1)); err != nil {
			return resp.Value{}, err
		}
		if k == nil {
			continue
		}
		if err := tx.Remove(k); err != nil {
			return resp.Value{}, err
		}
		n++
	}
	return resp.Int(n), nil
}

// EXISTS key [key …]: answers the number of these keys that exist. A key that is given
// twice counts twice.
var exists = keyspace.Command{
	Name: "exists", Arity: -2, Flags: command.ReadOnly | command.Fast,
	Usage: "key...",
	History: []string{
		"3.0.3 More than one key can be asked for.",
	},
	Keys:       command.Keys{First: 1, Last: -1, Step: 1, Access: "RO"},
	Categories: []string{"keyspace", "read", "fast"},
	Since:      "1.0.0", Group: "generic",
	Summary:    "Counts the given keys that exist.",
	Complexity: "O(K) for K keys.",
	Run:        countExisting,
}

// TOUCH key [key …]: does the same as EXISTS. Millrace keeps no access times, because it
// evicts nothing.
var touch = keyspace.Command{
	Name: "touch", Arity: -2, Flags: command.ReadOnly | command.Fast,
	Usage:      "key...",
	Keys:       command.Keys{First: 1, Last: -1, Step: 1, Access: "RO"},
	Categories: []string{"keyspace", "read", "fast"},
	Since:      "3.2.1", Group: "generic",
	Summary:    "Counts the given keys that exist; there are no access times to change.",
	Complexity: "O(K) for K keys.",
	Run:        countExisting,
}

func countExisting(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	n := int64(0)
	for _, key := range argv[1:] {
		k, err := tx.Key(key)
		if err = keyspace.FirstError(err, tx.Step(1)); err != nil {
			return resp.Value{}, err
		}
		if k != nil {
			n++
		}
	}
	return resp.Int(n), nil
}

// TYPE key: answers the type of a key's value, or "none" when there is no such key.
var typeCmd = keyspace.Command{
	Name: "type", Arity: 2, Flags: command.ReadOnly | command.Fast,
	Usage:      "key",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
	Categories: []string{"keyspace", "read", "fast"},
	Since:      "1.0.0", Group: "generic",
	Summary:    "Names the type of a value, or says none for a missing key.",
	Complexity: "O(1)",
	Run:        runType,
}

func runType(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	k, err := tx.Key(argv[1])
	if err != nil || k == nil {
		return resp.Simple("none"), err
	}
	return resp.Simple(tx.Types.Of(k.Type).Name), nil
}

// RENAME key newkey: moves a value to another key, with its time to live, groups, pending
// entries and idempotent producers. A value that was at newkey is removed.
var rename = keyspace.Command{
	Name: "rename", Arity: 3, Flags: command.Write,
	Usage:      "key newkey:key",
	Keys:       command.Keys{First: 1, Last: 2, Step: 1, Access: "RW access delete; OW update"},
	Categories: []string{"keyspace", "write", "slow"},
	Since:      "1.0.0", Group: "generic",
	Summary:    "Moves a value to another key, whose old value is lost.",
	Complexity: "O(N) for a stream with N groups, and otherwise O(1).",
	Work:       renameWork,
	Destroys:   keyspace.Always,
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
	Work:       renameWork,
	Destroys:   func(_ [][]byte, at int) bool { return at == 1 },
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

// renameKey moves the value of one key to another of the same slot, and reports whether it did.
// With onlyNew, the other key must not exist. The router sends keys of two slots nowhere.
func renameKey(tx *keyspace.Tx, from, to []byte, onlyNew bool) (refusal *resp.Value, done bool, err error) {
	k, err := tx.Key(from)
	switch {
	case err != nil:
		return nil, false, err
	case k == nil:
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
	if refusal, err = tx.Observer.RefuseRename(k, to); err != nil || refusal != nil {
		return refusal, false, err
	}
	if old != nil {
		if err := tx.Remove(old); err != nil {
			return nil, false, err
		}
	}
	return nil, true, tx.Rename(k, to)
}

// COPY source destination [DB index] [REPLACE]: copies a value to another key of the same database, with its time
// to live, groups, pending entries and idempotent producers.
var copyCmd = keyspace.Command{
	Name: "copy", Arity: -3, Flags: command.Write | command.DenyOOM,
	Usage:      "source:key destination:key [DB destination-db:int] [REPLACE]",
	Keys:       command.Keys{First: 1, Last: 2, Step: 1, Access: "RO access; OW update"},
	Categories: []string{"keyspace", "write", "slow"},
	Since:      "6.2.0", Group: "generic",
	Summary:    "Gives a second key a copy of a value, with its time to live and its groups.",
	Complexity: "O(N) for a value of N records; a string has two.",
	Check: func(argv [][]byte) *resp.Value {
		_, refusal := parseCopy(argv, database.Of(argv[1]))
		return refusal
	},
	Work:     keyspace.Work{Fixed: 50 + 2*keyspace.PointDeleteMax + 4*copyMaxRecords},
	Destroys: func(argv [][]byte, at int) bool { return at == 2 && hasReplace(argv[3:]) },
	Run:      runCopy,
}

// The bounds of one COPY. It writes every record of a value again, and nothing else runs in the
// shard until it is finished.
const copyMaxRecords = 50_000

func copyMaxBytes(featureLevel uint8) int { return max(16<<20, limit.At(featureLevel).CommandBytes) }

func errCopyLarge(featureLevel uint8) *resp.Value {
	return new(resp.Err(fmt.Sprintf("ERR The value is too large to be copied in one step: it has more than %d records or %d bytes", copyMaxRecords, copyMaxBytes(featureLevel))))
}

// Refusals of COPY.
var (
	errDBIndex    = resp.Err("ERR DB index is out of range")
	errCopyAcross = resp.Err("ERR Copying to another database is not supported: use DUMP and RESTORE")
)

// parseCopy reads the arguments of a COPY in the database own.
func parseCopy(argv [][]byte, own database.Number) (replace bool, refusal *resp.Value) {
	for i := 3; i < len(argv); i++ {
		switch {
		case command.IsWord(argv[i], "REPLACE"):
			replace = true
		case command.IsWord(argv[i], "DB") && i+1 < len(argv):
			i++
			db, ok := command.ParseInt(argv[i])
			switch {
			case !ok:
				return false, &command.ErrNotInteger
			case db == int64(own):
			case own == 0 || db < 0 || db >= database.Count: // database 0 answers as a Redis Cluster
				return false, &errDBIndex
			default:
				return false, &errCopyAcross
			}
		default:
			return false, &command.ErrSyntax
		}
	}
	if bytes.Equal(argv[1], argv[2]) {
		return false, &keyspace.ErrSameObject
	}
	return replace, nil
}

func runCopy(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	replace, refusal := parseCopy(argv, tx.DB)
	if refusal != nil {
		return *refusal, nil
	}
	k, err := tx.Key(argv[1])
	if err != nil || k == nil {
		return resp.Int(0), err
	}
	old, err := tx.Key(argv[2])
	if err != nil || old != nil && !replace {
		return resp.Int(0), err
	}
	refusal, err = copyTo(tx, k, argv[2], old)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	return resp.Int(1), nil
}

// copyTo copies the value of k to key. old is the current metadata of key, or nil; it is removed.
// copyTo refuses a value that is too large before it changes anything.
func copyTo(tx *keyspace.Tx, k *keyspace.Key, key []byte, old *keyspace.Key) (refusal *resp.Value, err error) {
	switch records, refusal := tx.Observer.CopySize(k); {
	case refusal != nil:
		return refusal, nil
	case records > copyMaxRecords:
		return errCopyLarge(tx.Level), nil
	}
	if refusal, err := tx.Observer.RefuseCopy(k, key); err != nil || refusal != nil {
		return refusal, err
	}
	if err := tx.WriteOut(k); err != nil {
		return nil, err
	}
	records, size := 0, 0
	err = k.Value.EachRecord(tx, func(recordKey, value []byte) (bool, error) {
		records++
		size += len(recordKey) + len(value)
		return records <= copyMaxRecords && size <= copyMaxBytes(tx.Level), nil
	})
	switch {
	case errors.Is(err, keyspace.ErrReplySize):
		return errCopyLarge(tx.Level), nil
	case err != nil:
		return nil, err
	case records > copyMaxRecords || size > copyMaxBytes(tx.Level):
		return errCopyLarge(tx.Level), nil
	}
	if k.Type == keyspace.TypeStream {
		tx.HoldStreamCopy(key, size)
	}
	if err := tx.StepWrite(size); err != nil {
		return nil, err
	}
	if old != nil {
		if err := tx.Remove(old); err != nil {
			return nil, err
		}
	}
	made, err := tx.Types.DecodeKey(key, k.Append(nil))
	if err != nil {
		return nil, err
	}
	made.ExpireAtMS = 0 // because SetDeadline, below, adds only a new deadline
	tx.Observer.KeyCloned(made)
	if err := tx.Register(made); err != nil {
		return nil, err
	}
	if err := tx.SetDeadline(made, k.ExpireAtMS); err != nil {
		return nil, err
	}
	var to []byte
	err = k.Value.EachRecord(tx, func(from, value []byte) (bool, error) {
		to = append(append(to[:0], made.Prefix...), from[len(k.Prefix):]...)
		return true, tx.Batch.Set(to, value)
	})
	if err != nil {
		return nil, fmt.Errorf("copy %q to %q: %w", k.Name, key, err)
	}
	tx.Touch(made.Name)
	return nil, tx.Observer.KeyCopied(k, made)
}

func hasReplace(options [][]byte) bool {
	return slices.ContainsFunc(options, func(o []byte) bool { return command.IsWord(o, "REPLACE") })
}
