package str

import (
	"math/big"

	"millrace/command"
	"millrace/internal/base/cfloat"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// INCRBYFLOAT key n: adds n to the decimal number that a string holds, 0 if there is none,
// and answers the sum as text. The numbers are those of HINCRBYFLOAT.
var incrbyfloat = keyspace.Command{
	Command: command.Command{
		Name: "incrbyfloat", Arity: 3, Flags: command.Write | command.DenyOOM | command.Fast,
		Usage:      "key increment:double",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access update"},
		Categories: []string{"write", "string", "fast"},
		Since:      "2.6.0", Group: "string",
		Summary:    "Adds to the decimal number that a string holds.",
		Complexity: "O(1)",
	},
	Work: keyspace.ValueWork,
	Run:  runIncrByFloat,
}

// runIncrByFloat looks at the string before it reads the increment, as Redis does.
func runIncrByFloat(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	old, h, refusal, err := bulkAt(tx, argv[1])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	was, atMS := new(big.Float), int64(0)
	if err := tx.StepLongDoubles(old.Str, argv[2]); err != nil {
		return resp.Value{}, err
	}
	if h != nil {
		ok := false
		if was, ok = cfloat.ParseLongDouble(old.Str); !ok {
			return keyspace.ErrNotFloat, nil
		}
		atMS = h.ExpireAtMS
	}
	n, ok := cfloat.ParseLongDouble(argv[2])
	if !ok {
		return keyspace.ErrNotFloat, nil
	}
	sum, ok := cfloat.AddLongDoubles(was, n)
	if !ok {
		return keyspace.ErrSumFloat, nil
	}
	text := cfloat.AppendLongDouble(nil, sum)
	return resp.Bulk(text), Put(tx, argv[1], h, text, atMS)
}
