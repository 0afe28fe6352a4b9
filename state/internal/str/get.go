package str

import (
	"bytes"

	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// GET key: answers the string at key, or null when there is none.
var get = keyspace.Command{
	Name: "get", Arity: 2, Flags: command.ReadOnly | command.Fast,
	Usage:      "key",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "string", "fast"},
	Since:      "1.0.0", Group: "string",
	Summary:    "Reads a string.",
	Complexity: "O(1)",
	Run:        runGet,
}

func runGet(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	v, _, refusal, err := lookup(tx, argv[1])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	return v, nil
}

// GETDEL key: answers the string at key as GET does, and deletes it.
var getdel = keyspace.Command{
	Name: "getdel", Arity: 2, Flags: command.Write | command.Fast,
	Usage:      "key",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access delete"},
	Categories: []string{"write", "string", "fast"},
	Since:      "6.2.0", Group: "string",
	Summary:    "Reads a string and removes it.",
	Complexity: "O(1)",
	Work:       keyspace.ValueWork,
	Run:        runGetDel,
}

func runGetDel(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	v, k, refusal, err := lookup(tx, argv[1])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if k == nil {
		return v, nil
	}
	return v, tx.Remove(k)
}

// GETEX key [EX s | PX ms | EXAT unix-s | PXAT unix-ms | PERSIST]: answers the string at key
// as GET does, and sets or removes its deadline.
var getex = keyspace.Command{
	Name: "getex", Arity: -2, Flags: command.Write | command.Fast,
	Usage:      "key expiration:[EX seconds:int | PX milliseconds:int | EXAT unix-time-seconds:time | PXAT unix-time-milliseconds:time | PERSIST]",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access update"},
	Categories: []string{"write", "string", "fast"},
	Since:      "6.2.0", Group: "string",
	Summary:    "Reads a string and sets or removes its deadline.",
	Complexity: "O(1)",
	Check: func(argv [][]byte) *resp.Value {
		_, refusal := parseGetEx(argv)
		return refusal
	},
	Work: keyspace.ValueWork,
	Run:  runGetEx,
}

func parseGetEx(argv [][]byte) (a setArgs, refusal *resp.Value) {
	a.ttl.Command = "getex"
	for i := 2; i < len(argv); i++ {
		if command.IsWord(argv[i], "PERSIST") && a.ttlName == "" {
			a.persist = true
			continue
		}
		last := a.ttlOption(argv, i)
		if last < i {
			return a, &command.ErrSyntax
		}
		i = last
	}
	return a, nil
}

// runGetEx checks the time only when there is a string, as Redis does.
func runGetEx(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := parseGetEx(argv)
	if refusal != nil {
		return *refusal, nil
	}
	v, k, refusal, err := lookup(tx, argv[1])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if k == nil {
		return v, nil
	}
	atMS, refusal := a.ttl.At(tx.NowMS)
	switch {
	case refusal != nil:
		return *refusal, nil
	case a.persist && k.ExpireAtMS == 0, !a.persist && atMS == 0:
		return v, nil
	case !a.persist && atMS <= tx.NowMS:
		return v, tx.Remove(k)
	}
	tx.Modify(k)
	return v, tx.SetDeadline(k, atMS)
}

// MGET key [key …]: answers the string at each key, or null for a key without a string.
var mget = keyspace.Command{
	Name: "mget", Arity: -2, Flags: command.ReadOnly | command.Fast,
	Usage:      "key...",
	Keys:       command.Keys{First: 1, Last: -1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "string", "fast"},
	Since:      "1.0.0", Group: "string",
	Summary:    "Reads several strings; the answer has a null for a key without a string.",
	Complexity: "O(K) for K keys.",
	Run:        runMGet,
}

// maxMGetBytes bounds the total size of the values that one MGET reads from a shard.
const maxMGetBytes = 64 << 20

var errMGetTooLarge = resp.Err("ERR the reply would take more than 64 MiB of memory; ask for fewer keys")

func runMGet(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	out := make([]resp.Value, len(argv)-1)
	size := uint64(0)
	for i, key := range argv[1:] {
		out[i] = resp.Null()
		k, refusal, err := tx.KeyOf(key, keyspace.TypeString)
		if err != nil {
			return resp.Value{}, err
		}
		if k == nil || refusal != nil {
			continue
		}
		if size += k.Length; size > uint64(tx.Room(maxMGetBytes)) {
			return keyspace.Refused(tx.TooLargeFor(maxMGetBytes, &errMGetTooLarge))
		}
		v, err := readValue(tx, k)
		if err != nil {
			return resp.Value{}, err
		}
		out[i] = resp.Bulk(v)
	}
	return resp.Array(out...), nil
}

// STRLEN key: answers the length of the string at key in bytes, or 0 when there is none.
var strlen = keyspace.Command{
	Name: "strlen", Arity: 2, Flags: command.ReadOnly | command.Fast,
	Usage:      "key",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
	Categories: []string{"read", "string", "fast"},
	Since:      "2.2.0", Group: "string",
	Summary:    "Counts the bytes of a string.",
	Complexity: "O(1)",
	Run:        runStrLen,
}

func runStrLen(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	k, refusal, err := tx.KeyOf(argv[1], keyspace.TypeString)
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case k == nil:
		return resp.Int(0), nil
	}
	return resp.Int(int64(k.Length)), nil
}

// GETRANGE key start end: answers the bytes of a string from start to end, both included. A
// negative place counts from the end of the string: -1 is the last byte.
var getrange = keyspace.Command{
	Name: "getrange", Arity: 4, Flags: command.ReadOnly,
	Usage:      "key start:int end:int",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "string", "slow"},
	Since:      "2.4.0", Group: "string",
	Summary:    "Reads a part of a string, by the places of its first and its last byte.",
	Complexity: "O(N) for a string of N bytes, which is read as a whole.",
	Check:      checkGetRange,
	Run:        runGetRange,
}

// SUBSTR key start end: the old name of GETRANGE.
var substr = keyspace.Command{
	Name: "substr", Arity: 4, Flags: command.ReadOnly,
	Usage:      "key start:int end:int",
	Deprecated: "2.0.0 `GETRANGE`",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "string", "slow"},
	Since:      "1.0.0", Group: "string",
	Summary:    "Reads a part of a string; an old name of GETRANGE.",
	Complexity: "O(N) for a string of N bytes, which is read as a whole.",
	Check:      checkGetRange,
	Run:        runGetRange,
}

func checkGetRange(argv [][]byte) *resp.Value {
	for _, w := range argv[2:] {
		if _, ok := command.ParseInt(w); !ok {
			return &command.ErrNotInteger
		}
	}
	return nil
}

func runGetRange(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	if refusal := checkGetRange(argv); refusal != nil {
		return *refusal, nil
	}
	from, _ := command.ParseInt(argv[2])
	to, _ := command.ParseInt(argv[3])
	v, _, refusal, err := lookup(tx, argv[1])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	// A part of the value would keep all of it in memory until the reply is sent.
	return resp.Bulk(bytes.Clone(cutRange(v.Str, from, to))), nil
}

// cutRange returns b[from:to+1] by the rules of GETRANGE: places below zero count from the
// end, and a place outside of b is the nearest one inside.
func cutRange(b []byte, from, to int64) []byte {
	n := int64(len(b))
	if from < 0 && to < 0 && from > to {
		return []byte{}
	}
	place := func(i int64) int64 {
		if i < 0 {
			i += n
		}
		return max(i, 0)
	}
	from, to = place(from), min(place(to), n-1)
	if from > to {
		return []byte{}
	}
	return b[from : to+1]
}
