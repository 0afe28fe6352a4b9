package pop

import (
	"math"

	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
)

// Waiting calls queue by key and consumer group. A pop has no group, so it uses one of these names for the type that it wants.
const (
	listGroup = "l"
	zsetGroup = "z"
)

// Waiting returns the pop of a call that may wait, or nil if in is no _POP. Its first run answers a refusal of the arguments.
func Waiting(in *keyspace.Invocation) *Args {
	if in.Cmd != &popCmd || in.Malformed != nil {
		return nil
	}
	p, _ := Parse(in.Args[wrapperArgs:])
	return &p
}

// Ready reports whether a source of p has an element.
func Ready(tx *keyspace.Tx, p *Args) (bool, error) {
	k, _, err := firstSource(tx, p)
	return k != nil, err
}

// IsGroup reports whether a group of waiting calls is one of pops.
func IsGroup(group string) bool { return group == listGroup || group == zsetGroup }

// IsSortedGroup reports whether a group of pops waits for a sorted set.
func IsSortedGroup(group string) bool { return group == zsetGroup }

// GroupOf returns the group under which p waits.
func GroupOf(p *Args) string {
	if p.typ == keyspace.TypeZSet {
		return zsetGroup
	}
	return listGroup
}

// Available returns how many pops of a group a key can serve: its length, or zero if it is missing or of another type.
func Available(tx *keyspace.Tx, key []byte, group string) (int, error) {
	typ := keyspace.TypeList
	if group == zsetGroup {
		typ = keyspace.TypeZSet
	}
	k, _, err := tx.KeyOf(key, typ)
	if k == nil {
		return 0, err
	}
	return int(min(k.Length, math.MaxInt32)), nil
}

// PushedKey returns the list or sorted set to which a command usually adds an element, or nil. argv has two arguments or more.
func PushedKey(argv [][]byte) []byte {
	is := func(name string) bool { return command.IsWord(argv[0], name) }
	switch {
	case is("LPUSH"), is("RPUSH"), is("ZADD"):
		return argv[1]
	case len(argv) > 2 && (is("LMOVE") || is("RPOPLPUSH")):
		return argv[2]
	}
	return nil
}
