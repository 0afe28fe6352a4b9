package generic

import (
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/format/database"
	"millrace/internal/keyspace"
	"millrace/internal/lang/glob"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// _KEYS pattern max: answers the keys of one shard that match pattern, for KEYS. It answers an error if it would have to look at more
// than max keys. From feature level 4 on, it looks only at those with the prefix of pattern, provided that these share a slot. They do
// in a numbered database, and if the prefix has a hash tag.
var keysCmd = keyspace.Command{
	Name: "_keys", Arity: 3, Flags: command.ReadOnly | command.Internal, Group: "generic",
	Summary: "Answers the key names of one shard that match a pattern.",
	Run:     RunKeys,
}

const (
	// maxKeysBytes bounds the memory of the answer.
	maxKeysBytes = 64 << 20
	// maxKeysWork bounds the work of one KEYS in a shard: the bytes of the keys in the answer, plus the work of matching.
	// That takes a few seconds.
	maxKeysWork       = 1 << 30
	maxKeysWorkLevel3 = 64 << 20
	// passedKeyWork is the work of passing a key of another database.
	passedKeyWork = 64
)

var (
	errKeysWork     = resp.Err(fmt.Sprintf("ERR KEYS with this pattern would compare more than %d MiB in a shard. Use SCAN", maxKeysWork>>20))
	errKeysBytes    = resp.Err(fmt.Sprintf("ERR KEYS would answer more than %d MiB from a shard. Use SCAN", maxKeysBytes>>20))
	errKeysAtLevel3 = resp.Err("ERR KEYS with this pattern is more work than one command may be. Use SCAN")
)

// RunKeys runs _KEYS.
func RunKeys(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	if len(argv[1]) > keyspace.MaxPattern {
		return keyspace.ErrPattern, nil
	}
	limit, _ := command.ParseInt(argv[2])
	s := keySearch{tx: tx, limit: uint64(max(limit, 0)), maxWork: maxKeysWork, maxSize: tx.Room(maxKeysBytes), keys: []resp.Value{}}
	if tx.Level < level.LargeKeySearches {
		s.maxWork = maxKeysWorkLevel3
	}
	if string(argv[1]) != "*" {
		s.args.Pattern = argv[1]
	}
	var err error
	if s.args.Alive, err = tx.NoneExpired(); err != nil {
		return resp.Value{}, err
	}
	literal := glob.Prefix(argv[1])
	prefix := tx.DB.Key(literal)
	slot, oneSlot := keyspace.PrefixSlot(prefix)
	if tx.Level >= level.KeysByPrefix && len(literal) > 0 && oneSlot && database.Of(prefix) == tx.DB {
		return s.withPrefix(slot, prefix)
	}
	return s.inIndex()
}

// keySearch collects the answer of _KEYS.
type keySearch struct {
	tx    *keyspace.Tx
	args  keyspace.ScanArgs
	limit uint64 // of the keys that it may look at

	keys          []resp.Value
	work, maxWork int // see maxKeysWork
	size, maxSize int // bytes of memory of keys
}

// withPrefix looks at the keys in a slot that begin with prefix.
func (s *keySearch) withPrefix(slot uint16, prefix []byte) (resp.Value, error) {
	looked := uint64(0)
	err := s.tx.EachKeyWithPrefix(slot, prefix, func(key []byte) (bool, error) {
		if looked++; looked > s.limit {
			return false, nil
		}
		return s.visit(key, true)
	})
	if looked > s.limit {
		return resp.Err(fmt.Sprintf("ERR KEYS looks at every name with the prefix of its pattern, and a shard has more than %d of them. Use SCAN", s.limit)), err
	}
	return s.answer(err)
}

// inIndex looks at all keys of the database.
func (s *keySearch) inIndex() (resp.Value, error) {
	sys, err := s.tx.System()
	if err != nil {
		return resp.Value{}, err
	}
	n := sys.Keys - sys.Partitions
	if n > s.limit { // only those of the command's database count
		if n, err = s.tx.KeyCount(); err != nil {
			return resp.Value{}, err
		}
	}
	if n > s.limit {
		return resp.Err(fmt.Sprintf("ERR KEYS looks at every name, and a shard has %d of them, more than %d. Use SCAN", n, s.limit)), nil
	}
	if n == 0 { // saves the walk over the keys of other databases
		return resp.Array(), nil
	}
	return s.answer(s.tx.EachKeyOfDatabase(0, func(_ keyspace.Place, key []byte, own bool) (bool, error) { return s.visit(key, own) }))
}

// visit adds a key to the answer if it is wanted, and reports whether the search may go on. own is false for a key of another database.
func (s *keySearch) visit(key []byte, own bool) (more bool, err error) {
	tx := s.tx
	if tx.Level >= level.KeySearchesPayPerKey && !tx.WalkOnView() {
		return false, keyspace.ErrOverspent
	}
	if !own {
		s.work += passedKeyWork
		return s.work < s.maxWork, nil
	}
	found, cost, err := wanted(tx, key, &s.args)
	if found {
		s.keys = append(s.keys, resp.BulkString(string(tx.DB.Name(key))))
		s.size += keyspace.ValueBytes + len(key)
	}
	s.work += cost
	return s.work < s.maxWork && s.size <= s.maxSize, err
}

// answer returns the reply after a walk that has returned err.
func (s *keySearch) answer(err error) (resp.Value, error) {
	switch {
	case err != nil:
		return resp.Value{}, err
	case s.work >= s.maxWork:
		return *s.tx.Reworded(&errKeysWork, &errKeysAtLevel3), nil
	case s.size > s.maxSize:
		return keyspace.Refused(s.tx.TooLargeFor(maxKeysBytes, s.tx.Reworded(&errKeysBytes, &errKeysAtLevel3)))
	}
	return resp.Array(s.keys...), nil
}
