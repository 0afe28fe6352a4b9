package str

import (
	"fmt"
	"math"

	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// SET key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET]
// [EX s | PX ms | EXAT unix-s | PXAT unix-ms | KEEPTTL]: makes key a string, whatever it
// held, and answers OK, or null when the condition does not hold. With GET it answers the
// old string in both cases.
var set = keyspace.Command{
	Name: "set", Arity: -3, Flags: command.Write | command.DenyOOM,
	Usage: "key value condition:[NX | XX | IFEQ ifeq-value | IFNE ifne-value | IFDEQ ifdeq-digest:int | IFDNE ifdne-digest:int] [GET] expiration:[EX seconds:int | PX milliseconds:int | EXAT unix-time-seconds:time | PXAT unix-time-milliseconds:time | KEEPTTL]",
	History: []string{
		"2.6.12 `EX` and `PX` are new, and the conditions `NX` and `XX`.",
		"6.0.0 `KEEPTTL` is new.",
		"6.2.0 `GET` is new, as are `EXAT` and `PXAT`.",
		"7.0.0 `NX` can go with `GET`.",
		"8.4.0 Four conditions on the old value are new: `IFEQ`, `IFNE`, `IFDEQ`, `IFDNE`.",
	},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access update variable_flags"},
	Categories: []string{"write", "string", "slow"},
	Since:      "1.0.0", Group: "string",
	Summary:    "Makes a key a string, whatever it was before.",
	Complexity: "O(1)",
	Check: func(argv [][]byte) *resp.Value {
		_, refusal := parseSet(argv, 3, "set")
		return refusal
	},
	Work: keyspace.ValueWork,
	Destroys: func(argv [][]byte, _ int) bool {
		a, refusal := parseSet(argv, 3, "set")
		return refusal == nil && !a.nx && !a.get && a.cond.name == ""
	},
	Run: runSet,
}

func runSet(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := parseSet(argv, 3, "set")
	if refusal != nil {
		return *refusal, nil
	}
	old, done, refusal, err := setWith(tx, argv[1], argv[2], &a)
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case a.get:
		return old, nil
	case done:
		return resp.OK, nil
	}
	return resp.Null(), nil
}

// setWith runs SET with the options a. done reports whether the value was set. old is the old
// string, or null, when a has GET or a condition on the old string.
func setWith(tx *keyspace.Tx, key, value []byte, a *setArgs) (old resp.Value, done bool, refusal *resp.Value, err error) {
	atMS, refusal := a.ttl.At(tx.NowMS)
	if refusal != nil {
		return old, false, refusal, nil
	}
	if len(value) > tx.MaxStringBytes() {
		return old, false, &keyspace.ErrStringTooLong, nil
	}
	k, err := tx.Key(key)
	if err != nil {
		return old, false, nil, err
	}
	old = resp.Null()
	if k != nil && (a.get || a.cond.name != "" && !a.nx) { // with NX, any value is one too many
		if k.Type != keyspace.TypeString {
			return old, false, &keyspace.ErrWrongType, nil
		}
		v, err := readValue(tx, k)
		if err != nil {
			return old, false, nil, err
		}
		old = resp.Bulk(v)
	}
	if k != nil && a.nx || k == nil && (a.xx || a.cond.missing()) {
		return old, false, nil, nil
	}
	if k != nil {
		if ok, refusal := a.cond.holds(old.Str); !ok {
			return old, false, refusal, nil
		}
	}
	if a.keepTTL && k != nil {
		atMS = k.ExpireAtMS
	}
	return old, true, nil, Put(tx, key, k, value, atMS)
}

// setArgs holds the options of SET, MSETEX and GETEX.
type setArgs struct {
	nx, xx, get bool
	cond        condition
	keepTTL     bool
	persist     bool   // of GETEX only
	ttlName     string // the option that gave ttl, or empty
	ttl         keyspace.DeadlineArg
}

// ttlOption reads an option of keyspace.DeadlineOptions at argv[i] and returns the index of its last argument, or
// i-1 when there is no such option or it contradicts an earlier one.
func (a *setArgs) ttlOption(argv [][]byte, i int) int {
	for _, w := range keyspace.DeadlineOptions {
		if !command.IsWord(argv[i], w.Word) {
			continue
		}
		// The same option may be given twice. Then the last one counts.
		if a.keepTTL || a.persist || a.ttlName != "" && a.ttlName != w.Word || i+1 == len(argv) {
			break
		}
		a.ttlName = w.Word
		a.ttl.Text, a.ttl.Seconds, a.ttl.Relative = argv[i+1], w.Seconds, w.Relative
		return i + 1
	}
	return i - 1
}

// parseSet reads the options of SET or MSETEX from argv[from] on. MSETEX has no GET, and no
// condition on an old value. Options exclude each other as they do in Redis, where
// the order matters: IFEQ after NX is refused, but NX after IFEQ is not. The rule is that of
// parseExtendedStringArgumentsOrReply in redis src/t_string.c.
func parseSet(argv [][]byte, from int, name string) (a setArgs, refusal *resp.Value) {
	a.ttl.Command = name
	one := name == "set"
	for i := from; i < len(argv); i++ {
		w := argv[i]
		switch {
		case command.IsWord(w, "NX") && !a.xx:
			a.nx = true
		case command.IsWord(w, "XX") && !a.nx:
			a.xx = true
		case one && command.IsWord(w, "GET"):
			a.get = true
		case command.IsWord(w, "KEEPTTL") && a.ttlName == "":
			a.keepTTL = true
		case one && !a.nx && !a.xx && a.cond.option(argv, i):
			i++
		default:
			if last := a.ttlOption(argv, i); last >= i {
				i = last
				continue
			}
			return a, &command.ErrSyntax
		}
	}
	_, refusal = a.ttl.At(0)
	return a, refusal
}

// SETNX key value: does the same as SET with NX. It answers 1 when it set the string,
// otherwise 0.
var setnx = keyspace.Command{
	Name: "setnx", Arity: 3, Flags: command.Write | command.DenyOOM | command.Fast,
	Usage:      "key value",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "OW insert"},
	Categories: []string{"write", "string", "fast"},
	Since:      "1.0.0", Group: "string",
	Summary:    "Creates a string, unless the key exists.",
	Complexity: "O(1)",
	Work:       keyspace.ValueWork,
	Run:        runSetNX,
}

func runSetNX(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	_, done, refusal, err := setWith(tx, argv[1], argv[2], &setArgs{nx: true})
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case done:
		return resp.Int(1), nil
	}
	return resp.Int(0), nil
}

// GETSET key value: does the same as SET with GET.
var getset = keyspace.Command{
	Name: "getset", Arity: 3, Flags: command.Write | command.DenyOOM | command.Fast,
	Deprecated: "6.2.0 `SET` with the `!GET` argument",
	Usage:      "key value",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access update"},
	Categories: []string{"write", "string", "fast"},
	Since:      "1.0.0", Group: "string",
	Summary:    "Replaces a string and answers the old one.",
	Complexity: "O(1)",
	Work:       keyspace.ValueWork,
	Run:        runGetSet,
}

func runGetSet(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	old, _, refusal, err := setWith(tx, argv[1], argv[2], &setArgs{get: true})
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	return old, nil
}

// SETEX key seconds value: does the same as SET with EX.
var setex = setExpiring(true, command.Command{
	Name: "setex", Usage: "key seconds:int value", Since: "2.0.0",
	Summary: "Stores a string that lives for so many seconds.",
})

// PSETEX key milliseconds value: does the same as SET with PX.
var psetex = setExpiring(false, command.Command{
	Name: "psetex", Usage: "key milliseconds:int value", Since: "2.6.0",
	Summary: "Stores a string that lives for so many milliseconds.",
})

// setExpiring returns SETEX or PSETEX. c gives the parts of its description in which the two
// differ; seconds says that the time to live is in seconds, rather than milliseconds.
func setExpiring(seconds bool, c command.Command) keyspace.Command {
	args := func(argv [][]byte) *setArgs {
		return &setArgs{ttl: keyspace.DeadlineArg{Command: c.Name, Text: argv[2], Seconds: seconds, Relative: true}}
	}
	c.Arity, c.Flags = 4, command.Write|command.DenyOOM
	c.Keys = command.Keys{First: 1, Last: 1, Step: 1, Access: "OW update"}
	c.Categories = []string{"write", "string", "slow"}
	c.Group, c.Complexity = "string", "O(1)"
	c.Check = func(argv [][]byte) *resp.Value {
		_, refusal := args(argv).ttl.At(0)
		return refusal
	}
	run := func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		_, _, refusal, err := setWith(tx, argv[1], argv[3], args(argv))
		if err != nil || refusal != nil {
			return keyspace.Refused(refusal, err)
		}
		return resp.OK, nil
	}
	return keyspace.Command{Command: c, Work: keyspace.ValueWork, Destroys: keyspace.Always, Run: run}
}

// MSET key value [key value …]: makes each key a string, whatever it held. All keys are of
// one slot, as in a Redis Cluster, so that it is done as a whole.
var mset = keyspace.Command{
	Name: "mset", Arity: -3, Flags: command.Write | command.DenyOOM,
	Usage:      "key_value:(key value)...",
	Keys:       command.Keys{First: 1, Last: -1, Step: 2, Access: "OW update"},
	Categories: []string{"write", "string", "slow"},
	Since:      "1.0.1", Group: "string",
	Summary:    "Makes several keys strings, in one step.",
	Complexity: "O(K) for K keys.",
	Check:      func(argv [][]byte) *resp.Value { return checkMSet(argv, "mset") },
	Work:       keyspace.KeysWork,
	Destroys:   keyspace.Always,
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		if refusal := checkMSet(argv, "mset"); refusal != nil {
			return *refusal, nil
		}
		_, err := setPairs(tx, argv[1:], &setArgs{})
		return resp.OK, err
	},
}

// MSETNX key value [key value …]: the same and answers 1, but only if none of the keys is
// there. Otherwise it answers 0.
var msetnx = keyspace.Command{
	Name: "msetnx", Arity: -3, Flags: command.Write | command.DenyOOM,
	Usage:      "key_value:(key value)...",
	Keys:       command.Keys{First: 1, Last: -1, Step: 2, Access: "OW insert"},
	Categories: []string{"write", "string", "slow"},
	Since:      "1.0.1", Group: "string",
	Summary:    "Makes several keys strings, if none of them is there.",
	Complexity: "O(K) for K keys.",
	Check:      func(argv [][]byte) *resp.Value { return checkMSet(argv, "msetnx") },
	Work:       keyspace.KeysWork,
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		if refusal := checkMSet(argv, "msetnx"); refusal != nil {
			return *refusal, nil
		}
		return setPairs(tx, argv[1:], &setArgs{nx: true})
	},
}

// maxSetKeys bounds the keys of one MSET, because nothing else runs in its shard meanwhile.
const maxSetKeys = 10_000

var errManySets = resp.Err(fmt.Sprintf("ERR the command names more than %d keys; send it in parts", maxSetKeys))

func checkMSet(argv [][]byte, name string) *resp.Value {
	switch {
	case len(argv)%2 == 0:
		return command.WrongArity(name)
	case len(argv)/2 > maxSetKeys:
		return &errManySets
	}
	return checkValues(argv[1:])
}

// checkValues refuses pairs of keys and values if a value is too long.
func checkValues(pairs [][]byte) *resp.Value {
	for i := 1; i < len(pairs); i += 2 {
		if len(pairs[i]) > keyspace.MaxStringBytes {
			return &keyspace.ErrStringTooLong
		}
	}
	return nil
}

// MSETEX numkeys key value [key value …] [NX | XX] [EX s | PX ms | EXAT unix-s |
// PXAT unix-ms | KEEPTTL]: makes each key a string with the same time to live, and answers 1.
// With NX it does so only if none of the keys is there, with XX only if all are; otherwise it
// answers 0. All keys are of one slot, as those of MSET.
var msetex = keyspace.Command{
	Name: "msetex", Arity: -4, Flags: command.Write | command.DenyOOM | command.MovableKeys,
	Usage:      "numkeys:int data:(key value)... condition:[NX | XX] expiration:[EX seconds:int | PX milliseconds:int | EXAT unix-time-seconds:time | PXAT unix-time-milliseconds:time | KEEPTTL]",
	Keys:       command.Keys{Count: 1, Every: 2, Access: "OW update"},
	Categories: []string{"write", "string", "slow"},
	Since:      "8.4.0", Group: "string",
	Summary:    "Makes several keys strings in one step, on a condition and with one time to live.",
	Complexity: "O(K) for K keys.",
	Check: func(argv [][]byte) *resp.Value {
		_, _, refusal := parseMSetEx(argv)
		return refusal
	},
	Work: keyspace.KeysWork,
	Destroys: func(argv [][]byte, _ int) bool {
		_, a, refusal := parseMSetEx(argv)
		return refusal == nil && !a.nx
	},
	Run: runMSetEx,
}

var (
	errMSetExCount = resp.Err("ERR invalid numkeys value")
	errMSetExPairs = resp.Err("ERR wrong number of key-value pairs")
)

// parseMSetEx returns the keys and values of an MSETEX, one after the other, and its options.
func parseMSetEx(argv [][]byte) (pairs [][]byte, a setArgs, refusal *resp.Value) {
	n, ok := command.ParseInt(argv[1])
	switch {
	case !ok || n < 1 || n > math.MaxInt32:
		return nil, a, &errMSetExCount
	case 2*n+2 > int64(len(argv)):
		return nil, a, &errMSetExPairs
	case n > maxSetKeys:
		return nil, a, &errManySets
	}
	a, refusal = parseSet(argv, int(2*n+2), "msetex")
	if refusal != nil {
		return nil, a, refusal
	}
	pairs = argv[2 : 2*n+2]
	return pairs, a, checkValues(pairs)
}

func runMSetEx(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	pairs, a, refusal := parseMSetEx(argv)
	if refusal != nil {
		return *refusal, nil
	}
	return setPairs(tx, pairs, &a)
}

// setPairs sets keys and values, which alternate in pairs, and answers 1. If NX or XX fails for any key, it sets none and answers 0.
func setPairs(tx *keyspace.Tx, pairs [][]byte, a *setArgs) (resp.Value, error) {
	atMS, refusal := a.ttl.At(tx.NowMS)
	if refusal != nil {
		return *refusal, nil
	}
	for i := 0; i < len(pairs) && (a.nx || a.xx); i += 2 {
		k, err := tx.Key(pairs[i])
		if err != nil || k != nil && a.nx || k == nil && a.xx {
			return resp.Int(0), err
		}
	}
	for i := 0; i < len(pairs); i += 2 {
		k, err := tx.Key(pairs[i])
		if err != nil {
			return resp.Value{}, err
		}
		at := atMS
		if a.keepTTL && k != nil {
			at = k.ExpireAtMS
		}
		if err := Put(tx, pairs[i], k, pairs[i+1], at); err != nil {
			return resp.Value{}, err
		}
	}
	return resp.Int(1), nil
}
