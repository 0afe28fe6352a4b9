package pop

import (
	"bytes"
	"math"
	"slices"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// A Ticket names one blocking pop of one client. The router draws it at random, and keeps it when it repeats the call.
type Ticket [16]byte

// _POP ticket command: runs a blocking pop, such as BLPOP a b 0, under a lease (lease.go). If the ticket has a lease
// already, _POP takes nothing and answers the element of that lease. The reply is one of these:
//
//	[receipt, reply]  the client's reply, and the argument of _CONFIRM; the receipt is empty if there is no lease
//	null              no source has an element, so the call may wait
//	WRONGTYPE         the same, but a source holds another type; see Blocked.Ignores
var popCmd = keyspace.Command{
	Command: command.Command{
		Name: "_pop", Arity: -5, Flags: command.Write | command.Blocking | command.Internal, Group: "list", Level: level.Three,
		Keys:    command.Keys{Find: findPopKeys, Access: "RW access delete"},
		Summary: "Runs a blocking pop, and keeps its element until the reply is confirmed.",
	},
	Work: keyspace.KeysWork,
	Run:  runPop,
}

// popHead is the number of words of _POP before the client's command.
const popHead = 2

// WrapPop returns the _POP for a blocking pop of a client.
func WrapPop(t Ticket, argv [][]byte) [][]byte {
	return slices.Concat([][]byte{[]byte("_POP"), t[:]}, argv)
}

// UnwrapPop takes an encoded reply of _POP apart. receipt is empty if there is nothing to confirm.
func UnwrapPop(encoded []byte) (reply []byte, receipt Receipt) {
	pair, ok := bytes.CutPrefix(encoded, []byte("*2\r\n"))
	if !ok {
		return encoded, nil
	}
	v, n, err := resp.ParseValue(pair)
	if err != nil {
		return encoded, nil
	}
	return pair[n:], bytes.Clone(v.Str) // a receipt must not keep a large reply in memory
}

func findPopKeys(argv [][]byte) []int {
	p, refusal := ParsePop(argv[popHead:])
	if refusal != nil {
		return nil
	}
	keys := make([]int, len(p.Sources), len(p.Sources)+1)
	if p.moves {
		keys = append(keys, 0)
	}
	for i := range keys {
		keys[i] = popHead + 1 + i
	}
	return keys
}

func runPop(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	p, refusal := ParsePop(argv[popHead:])
	switch {
	case refusal != nil:
		return *refusal, nil
	case len(argv[1]) != len(Ticket{}):
		return command.ErrSyntax, nil
	}
	l, found, err := loadLease(tx, p.Sources[0], Ticket(argv[1]))
	switch {
	case err != nil:
		return resp.Value{}, err
	case found:
		tx.CountJob(keyspace.PopRepeated)
		return resp.Array(resp.Bulk(l.receipt()), l.reply(tx.DB)), nil
	}
	h, mistyped, err := firstSource(tx, &p)
	switch {
	case err != nil:
		return resp.Value{}, err
	case h == nil && mistyped:
		return keyspace.ErrWrongType, nil
	case h == nil:
		return resp.NullArray(), nil
	case mistyped:
		return withoutLease(keyspace.ErrWrongType), nil
	}
	switch l.popped, refusal, err = takeFrom(tx, h, &p); {
	case err != nil:
		return resp.Value{}, err
	case refusal != nil:
		return withoutLease(*refusal), nil
	case tx.Settings().PopLeaseSeconds == 0:
		return withoutLease(l.reply(tx.DB)), nil
	}
	err = grant(tx, &l)
	return resp.Array(resp.Bulk(l.receipt()), l.reply(tx.DB)), err
}

func withoutLease(reply resp.Value) resp.Value { return resp.Array(resp.BulkString(""), reply) }

// The names of groups in Stock under which pops wait. They stand for the type that the pops want.
const (
	stockList = "l"
	stockZSet = "z"
)

// Waiting returns the pop of a call that may wait, or nil if in is no _POP. Its first run answers a refusal of the arguments.
func Waiting(in *keyspace.Invocation) *Pop {
	if in.Cmd != &popCmd || in.Malformed != nil {
		return nil
	}
	p, _ := ParsePop(in.Args[popHead:])
	return &p
}

// Ready reports whether a source of p has an element.
func Ready(tx *keyspace.Tx, p *Pop) (bool, error) {
	h, _, err := firstSource(tx, p)
	return h != nil, err
}

// IsGroup reports whether a group of waiting calls is one of pops.
func IsGroup(group string) bool { return group == stockList || group == stockZSet }

// GroupOf returns the group under which p waits.
func GroupOf(p *Pop) string {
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
