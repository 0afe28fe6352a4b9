package str

import (
	"math"

	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// MSETEX numkeys key value [key value …] [NX | XX] [EX s | PX ms | EXAT unix-s |
// PXAT unix-ms | KEEPTTL]: makes each key a string with the same time to live, and answers 1.
// With NX it does so only if none of the keys is there, with XX only if all are; otherwise it
// answers 0. All keys are of one slot, as those of MSET.
var msetex = keyspace.Command{
	Command: command.Command{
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
	for i := 1; i < len(pairs); i += 2 {
		if len(pairs[i]) > keyspace.MaxStringBytes {
			return nil, a, &keyspace.ErrStringTooLong
		}
	}
	return pairs, a, nil
}

func runMSetEx(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	pairs, a, refusal := parseMSetEx(argv)
	if refusal != nil {
		return *refusal, nil
	}
	atMS, refusal := a.ttl.At(tx.NowMS)
	if refusal != nil {
		return *refusal, nil
	}
	for i := 0; i < len(pairs) && (a.nx || a.xx); i += 2 {
		h, err := tx.Key(pairs[i])
		if err != nil || h != nil && a.nx || h == nil && a.xx {
			return resp.Int(0), err
		}
	}
	for i := 0; i < len(pairs); i += 2 {
		h, err := tx.Key(pairs[i])
		if err != nil {
			return resp.Value{}, err
		}
		at := atMS
		if a.keepTTL && h != nil {
			at = h.ExpireAtMS
		}
		if err := Put(tx, pairs[i], h, pairs[i+1], at); err != nil {
			return resp.Value{}, err
		}
	}
	return resp.Int(1), nil
}
