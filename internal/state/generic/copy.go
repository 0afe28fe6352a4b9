package generic

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"millrace/command"
	"millrace/internal/format/database"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// COPY source destination [DB index] [REPLACE]: copies a value to another name of the same database, with its time
// to live, groups, pending entries and idempotent producers.
var copyCmd = keyspace.Command{
	Command: command.Command{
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
	},
	Work:     keyspace.Work{Fixed: 50 + 2*keyspace.PointDeleteMax + 4*copyMaxRecords},
	Destroys: func(argv [][]byte, at int) bool { return at == 2 && hasReplace(argv[3:]) },
	Run:      runCopy,
}

// The bounds of one COPY. It writes every record of a value again, and nothing else runs in the
// shard until it is finished.
const (
	copyMaxRecords = 50_000
	copyMaxBytes   = 16 << 20
)

// Refusals of COPY.
var (
	errDBIndex    = resp.Err("ERR DB index is out of range")
	errCopyAcross = resp.Err("ERR Copying to another database is not supported: use DUMP and RESTORE")
	errCopyLarge  = resp.Err(fmt.Sprintf("ERR The value is too large to be copied in one step: it has more than %d records or %d bytes", copyMaxRecords, copyMaxBytes))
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
	h, err := tx.Key(argv[1])
	if err != nil || h == nil {
		return resp.Int(0), err
	}
	old, err := tx.Key(argv[2])
	if err != nil || old != nil && !replace {
		return resp.Int(0), err
	}
	refusal, err = copyTo(tx, h, argv[2], old)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	return resp.Int(1), nil
}

// copyTo copies the value of h to name. old is the current head of name, which is removed, or
// nil. copyTo refuses a value that is too large before it
// changes anything.
func copyTo(tx *keyspace.Tx, h *keyspace.Key, name []byte, old *keyspace.Key) (refusal *resp.Value, err error) {
	switch records, refusal := tx.Observer.CopySize(h); {
	case refusal != nil:
		return refusal, nil
	case records > copyMaxRecords:
		return &errCopyLarge, nil
	}
	if refusal, err := tx.Observer.RefuseCopy(h, name); err != nil || refusal != nil {
		return refusal, err
	}
	if err := tx.WriteOut(h); err != nil {
		return nil, err
	}
	records, size := 0, 0
	err = h.Value.EachRecord(tx, func(key, value []byte) (bool, error) {
		records++
		size += len(key) + len(value)
		return records <= copyMaxRecords && size <= copyMaxBytes, nil
	})
	switch {
	case errors.Is(err, keyspace.ErrReplySize):
		return &errCopyLarge, nil
	case err != nil:
		return nil, err
	case records > copyMaxRecords || size > copyMaxBytes:
		return &errCopyLarge, nil
	}
	if err := tx.StepWrite(size); err != nil {
		return nil, err
	}
	if old != nil {
		if err := tx.Remove(old); err != nil {
			return nil, err
		}
	}
	made, err := tx.Types.DecodeKey(name, h.Append(nil))
	if err != nil {
		return nil, err
	}
	made.ExpireAtMS = 0 // because SetDeadline, below, adds only a new deadline
	tx.Observer.KeyCloned(made)
	if err := tx.Register(made); err != nil {
		return nil, err
	}
	if err := tx.SetDeadline(made, h.ExpireAtMS); err != nil {
		return nil, err
	}
	var to []byte
	err = h.Value.EachRecord(tx, func(key, value []byte) (bool, error) {
		to = append(append(to[:0], made.Prefix...), key[len(h.Prefix):]...)
		return true, tx.Batch.Set(to, value)
	})
	if err != nil {
		return nil, fmt.Errorf("copy %q to %q: %w", h.Name, name, err)
	}
	tx.Touch(made.Name)
	return nil, tx.Observer.KeyCopied(h, made)
}

func hasReplace(options [][]byte) bool {
	return slices.ContainsFunc(options, func(o []byte) bool { return command.IsWord(o, "REPLACE") })
}
