package pop

import (
	"math"

	"millrace/command"
	"millrace/internal/state/keyspace"
)

// The names of groups in Stock under which pops wait. They stand for the type that the pops want.
const (
	stockList = "l"
	stockZSet = "z"
)

// Waiting returns the pop of a call that may wait, or nil if in is no _POP. Its first run answers a refusal of the arguments.
func Waiting(in *keyspace.Invocation) *Args {
	if in.Cmd != &popCmd || in.Malformed != nil {
		return nil
	}
	p, _ := Parse(in.Args[popHead:])
	return &p
}

// Ready reports whether a source of p has an element.
func Ready(tx *keyspace.Tx, p *Args) (bool, error) {
	h, _, err := firstSource(tx, p)
	return h != nil, err
}

// IsGroup reports whether a group of waiting calls is one of pops.
func IsGroup(group string) bool { return group == stockList || group == stockZSet }

// GroupOf returns the group under which p waits.
func GroupOf(p *Args) string {
	if p.typ == keyspace.TypeZSet {
		return stockZSet
	}
	return stockList
}

// Available is Stock for the pops of a key.
func Available(tx *keyspace.Tx, key []byte, group string) (int, error) {
	typ := keyspace.TypeList
	if group == stockZSet {
		typ = keyspace.TypeZSet
	}
	h, _, err := tx.KeyOf(key, typ)
	if h == nil {
		return 0, err
	}
	return int(min(h.Length, math.MaxInt32)), nil
}

// PushedKey returns the list or sorted set to which a command usually adds an element, or nil. argv has two words or more.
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
