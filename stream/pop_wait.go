package stream

import (
	"bytes"
	"math"
	"slices"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/resp"
)

// A Ticket names one blocking pop of one client. The router draws it at random, and keeps it when it repeats the call.
type Ticket [16]byte

// _POP ticket command: runs a blocking pop, such as BLPOP a b 0, under a lease (pop_lease.go). If the ticket has a lease
// already, _POP takes nothing and answers the element of that lease. The reply is one of these:
//
//	[receipt, reply]  the client's reply, and the argument of _CONFIRM; the receipt is empty if there is no lease
//	null              no source has an element, so the call may wait
//	WRONGTYPE         the same, but a source holds another type; see Blocked.Ignores
var popCmd = Command{
	Command: command.Command{
		Name: "_pop", Arity: -5, Flags: command.Write | command.Blocking | command.Internal, Group: "list", Level: level.Three,
		Keys:    command.Keys{Find: findPopKeys, Access: "RW access delete"},
		Summary: "Runs a blocking pop, and keeps its element until the reply is confirmed.",
	},
	Work: namesWork,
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

func runPop(tx *Tx, argv [][]byte) (resp.Value, error) {
	p, refusal := ParsePop(argv[popHead:])
	switch {
	case refusal != nil:
		return *refusal, nil
	case len(argv[1]) != len(Ticket{}):
		return command.ErrSyntax, nil
	}
	l, found, err := tx.loadLease(p.Sources[0], Ticket(argv[1]))
	switch {
	case err != nil:
		return resp.Value{}, err
	case found:
		tx.countJob(PopRepeated)
		return resp.Array(resp.Bulk(l.receipt()), l.reply(tx.db)), nil
	}
	h, mistyped, err := tx.firstSource(&p)
	switch {
	case err != nil:
		return resp.Value{}, err
	case h == nil && mistyped:
		return wrongType, nil
	case h == nil:
		return resp.NullArray(), nil
	case mistyped:
		return withoutLease(wrongType), nil
	}
	switch l.popped, refusal, err = tx.takeFrom(h, &p); {
	case err != nil:
		return resp.Value{}, err
	case refusal != nil:
		return withoutLease(*refusal), nil
	case tx.settings().popLeaseSeconds == 0:
		return withoutLease(l.reply(tx.db)), nil
	}
	err = tx.grant(&l)
	return resp.Array(resp.Bulk(l.receipt()), l.reply(tx.db)), err
}

func withoutLease(reply resp.Value) resp.Value { return resp.Array(resp.BulkString(""), reply) }

// The names of groups in Stock under which pops wait. They stand for the type that the pops want.
const (
	stockList = "l"
	stockZSet = "z"
)

func (p *Pop) stockGroup() string {
	if p.typ == TypeZSet {
		return stockZSet
	}
	return stockList
}

// popStock is Stock for the pops of a key.
func (tx *Tx) popStock(key []byte, group string) (int, error) {
	typ := TypeList
	if group == stockZSet {
		typ = TypeZSet
	}
	h, _, err := tx.headOf(key, typ)
	if h == nil {
		return 0, err
	}
	return int(min(h.Length, math.MaxInt32)), nil
}

// pushedKey returns the list or sorted set to which a command usually adds an element, or nil. argv has two words or more.
func pushedKey(argv [][]byte) []byte {
	is := func(name string) bool { return command.IsWord(argv[0], name) }
	switch {
	case is("LPUSH"), is("RPUSH"), is("ZADD"):
		return argv[1]
	case len(argv) > 2 && (is("LMOVE") || is("RPOPLPUSH")):
		return argv[2]
	}
	return nil
}

// Pops reports whether the command is a blocking pop.
func (b *Blocked) Pops() bool { return b.pop != nil }

// Ignores reports whether a pop that has waited goes on waiting after this reply. As in Redis, it is not ended when its key
// gets a value of another type.
func (b *Blocked) Ignores(reply resp.Value) bool {
	return reply.IsErr() && bytes.Equal(reply.Str, wrongType.Str)
}
