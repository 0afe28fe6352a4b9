package pop

import (
	"math"

	"millrace/internal/base/cfloat"
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/state/internal/collection"
	"millrace/state/internal/list"
)

// Commands lists the commands of this package.
var Commands = []*keyspace.Command{
	&blmove, &blmpop, &blpop, &brpop, &brpoplpush, &bzmpop, &bzpopmax, &bzpopmin, &lmpop, &zmpop, &censusCmd, &confirmCmd, &popCmd, &renewCmd, &returnCmd,
}

// The blocking pops. Run answers at once and takes no lease, as these commands do in a transaction or a script. A client
// that sends one by itself gets _POP; see lease.go.

// BLPOP key [key …] timeout: removes the first element of the first of the lists that has one, and answers the key and the element.
var blpop = ofKeys("blpop", "list", "2.0.0", "Removes and answers the first element of a list, and waits if there is none.")

// BRPOP key [key …] timeout: as BLPOP, of the last element.
var brpop = ofKeys("brpop", "list", "2.0.0", "Removes and answers the last element of a list, and waits if there is none.")

// BZPOPMIN key [key …] timeout: removes the member with the least score from the first of the sorted sets that has one, and
// answers the key, the member and the score.
var bzpopmin = ofKeys("bzpopmin", "sorted-set", "5.0.0", "Removes and answers the member with the least score, and waits if there is none.")

// BZPOPMAX key [key …] timeout: as BZPOPMIN, of the greatest score.
var bzpopmax = ofKeys("bzpopmax", "sorted-set", "5.0.0", "Removes and answers the member with the greatest score, and waits if there is none.")

// BLMOVE source destination LEFT|RIGHT LEFT|RIGHT timeout: LMOVE that waits for an element.
var blmove = keyspace.Command{
	Name: "blmove", Arity: 6, Flags: command.Write | command.DenyOOM | command.Blocking, Level: level.BlockingPops,
	Usage:      "source:key destination:key wherefrom:(LEFT|RIGHT) whereto:(LEFT|RIGHT) timeout:double",
	Keys:       command.Keys{First: 1, Last: 2, Step: 1, Access: "RW access delete; RW insert"},
	Categories: []string{"write", "list", "slow", "blocking"},
	Since:      "6.2.0", Group: "list",
	Summary:    "Moves an element from an end of one list to an end of another, and waits if there is none.",
	Complexity: "O(1)",
	Check:      checkArgs,
	Work:       keyspace.KeysWork,
	Run:        runNow,
}

// BRPOPLPUSH source destination timeout: BLMOVE with RIGHT LEFT.
var brpoplpush = keyspace.Command{
	Name: "brpoplpush", Arity: 4, Flags: command.Write | command.DenyOOM | command.Blocking, Level: level.BlockingPops,
	Usage:      "source:key destination:key timeout:double",
	Keys:       command.Keys{First: 1, Last: 2, Step: 1, Access: "RW access delete; RW insert"},
	Categories: []string{"write", "list", "slow", "blocking"},
	Since:      "2.2.0", Group: "list",
	Deprecated: "6.2.0 `BLMOVE` with the `RIGHT` and `LEFT` arguments",
	History:    []string{historyTimeout},
	Summary:    "Moves the last element of one list to the front of another, and waits if there is none.",
	Complexity: "O(1)",
	Check:      checkArgs,
	Work:       keyspace.KeysWork,
	Run:        runNow,
}

const historyTimeout = "6.0.0 The timeout may have a fraction."

// ofKeys returns a blocking pop that names any number of keys.
func ofKeys(name, group, since, summary string) keyspace.Command {
	c := command.Command{
		Name: name, Arity: -3, Flags: command.Write | command.Blocking, Level: level.BlockingPops,
		Usage:      "key... timeout:double",
		Keys:       command.Keys{First: 1, Last: -2, Step: 1, Access: "RW access delete"},
		Categories: []string{"write", "list", "slow", "blocking"},
		Since:      since, Group: group, Summary: summary,
		History:    []string{historyTimeout},
		Complexity: "O(K) for K keys.",
		Check:      checkArgs,
	}
	if group != "list" {
		c.Flags |= command.Fast
		c.Categories = []string{"write", "sortedset", "fast", "blocking"}
		c.Complexity = "O(K + log N) for K keys and N members."
	}
	return keyspace.Command{Command: c, Work: keyspace.KeysWork, Run: runNow}
}

// Args holds the arguments of a pop.
type Args struct {
	Sources     [][]byte // in the order in which they are tried
	Destination []byte   // of a move
	TimeoutMS   int64    // zero: for ever

	firstKey int   // the index of Sources[0] among the arguments
	count    int64 // the most elements that LMPOP and its relatives take; zero for other pops
	typ      keyspace.Type
	moves    bool
	from, to list.End // the least score of a sorted set is at its left end
}

// origin returns where the elements of p come from.
func (p *Args) origin() origin {
	switch {
	case p.moves:
		return fromMove
	case p.typ == keyspace.TypeZSet:
		return fromZSet
	case p.from == list.Right:
		return fromRight
	}
	return fromLeft
}

var (
	errTimeoutFloat    = resp.Err("ERR timeout is not a float or out of range")
	errTimeoutNegative = resp.Err("ERR timeout is negative")
	errTimeoutRange    = resp.Err("ERR timeout is out of range")
	errManyKeys        = resp.Err("ERR the command names more than 10000 keys; send it in parts")
)

// Parse reads the arguments of a pop of this package, such as BLPOP or LMPOP. It refuses all other commands.
func Parse(argv [][]byte) (p Args, refusal *resp.Value) {
	n := len(argv)
	if n < 3 {
		return p, &command.ErrSyntax
	}
	is := func(name string) bool { return command.IsWord(argv[0], name) }
	p = Args{Sources: argv[1 : n-1], firstKey: 1, typ: keyspace.TypeList, from: list.Left, to: list.Left}
	ok := true
	switch {
	case is("BLPOP"):
	case is("BRPOP"):
		p.from = list.Right
	case is("BZPOPMIN"):
		p.typ = keyspace.TypeZSet
	case is("BZPOPMAX"):
		p.typ, p.from = keyspace.TypeZSet, list.Right
	case is("LMPOP"):
		return parseMany(argv, 1, keyspace.TypeList)
	case is("ZMPOP"):
		return parseMany(argv, 1, keyspace.TypeZSet)
	case is("BLMPOP"):
		return parseBlockingMany(argv, keyspace.TypeList)
	case is("BZMPOP"):
		return parseBlockingMany(argv, keyspace.TypeZSet)
	case is("BRPOPLPUSH") && n == 4:
		p.moves, p.from = true, list.Right
	case is("BLMOVE") && n == 6:
		p.moves = true
		if p.from, ok = list.ParseEnd(argv[3]); ok {
			p.to, ok = list.ParseEnd(argv[4])
		}
	default:
		ok = false
	}
	switch {
	case !ok:
		return p, &command.ErrSyntax
	case p.moves:
		p.Sources, p.Destination = argv[1:2], argv[2]
	case len(p.Sources) > command.MaxReadKeys:
		return p, &errManyKeys
	}
	p.TimeoutMS, refusal = parseTimeout(argv[n-1])
	return p, refusal
}

// parseTimeout reads a number of seconds, and rounds it up to milliseconds. The rule is Redis's:
// getTimeoutFromObjectOrReply in redis src/timeout.c.
func parseTimeout(arg []byte) (ms int64, refusal *resp.Value) {
	seconds, ok := cfloat.ParseDouble(arg)
	switch ms := math.Ceil(seconds * 1000); {
	case !ok:
		return 0, &errTimeoutFloat
	case ms < 0:
		return 0, &errTimeoutNegative
	case ms >= math.MaxInt64:
		return 0, &errTimeoutRange
	default:
		return int64(ms), nil
	}
}

func checkArgs(argv [][]byte) *resp.Value {
	_, refusal := Parse(argv)
	return refusal
}

func runNow(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	p, refusal := Parse(argv)
	if refusal != nil {
		return *refusal, nil
	}
	k, mistyped, err := firstSource(tx, &p)
	switch {
	case err != nil:
		return resp.Value{}, err
	case mistyped:
		return keyspace.ErrWrongType, nil
	case k == nil && p.moves:
		return resp.Null(), nil
	case k == nil:
		return resp.NullArray(), nil
	}
	e, refusal, err := takeFrom(tx, k, &p)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	return e.reply(tx.DB), nil
}

// firstSource returns the first source of p that has an element, or nil. mistyped says that a source before it holds another type.
func firstSource(tx *keyspace.Tx, p *Args) (k *keyspace.Key, mistyped bool, err error) {
	for _, key := range p.Sources {
		k, refusal, err := tx.KeyOf(key, p.typ)
		if err = keyspace.FirstError(err, tx.Step(1)); err != nil || k != nil {
			return k, mistyped, err
		}
		mistyped = mistyped || refusal != nil
	}
	return nil, mistyped, nil
}

// takeFrom pops or moves the elements that p asks for from k.
func takeFrom(tx *keyspace.Tx, k *keyspace.Key, p *Args) (e popped, refusal *resp.Value, err error) {
	e = popped{origin: p.origin(), key: k.Name}
	tx.Served(k.Name, len(p.Sources))
	switch {
	case p.count > 0:
		return takeMany(tx, k, p)
	case p.moves:
		v, err := list.Move(tx, k.Name, p.Destination, p.from, p.to)
		if v.IsErr() {
			refusal = &v
		}
		e.elements = []element{{value: v.Str}}
		return e, refusal, err
	case p.typ == keyspace.TypeList:
		value, err := list.Pop(tx, k, p.from)
		e.elements = []element{{value: value}}
		return e, nil, err
	}
	v, err := collection.PopMembers(tx, k.Name, p.from == list.Right, -1, maxManyBytes)
	if err != nil || v.IsErr() {
		return e, &v, err
	}
	e.elements = []element{{v.Elems[0].Str, v.Elems[1].Float}}
	return e, nil, nil
}
