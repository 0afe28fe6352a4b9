package collection

import (
	"math/big"

	"millrace/command"
	"millrace/internal/base/cfloat"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// HINCRBYFLOAT key field n: adds n to the decimal number in a field of the hash at key, 0 if there
// is none, and answers the sum as text.
var hincrbyfloat = keyspace.Command{
	Command: command.Command{
		Name: "hincrbyfloat", Arity: 4, Flags: command.Write | command.DenyOOM | command.Fast,
		Usage:      "key field increment:double",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access update"},
		Categories: []string{"write", "hash", "fast"},
		Since:      "2.6.0", Group: "hash",
		Summary:    "Adds to the decimal number in a field of a hash.",
		Complexity: "O(1)",
		Check: func(argv [][]byte) *resp.Value {
			_, refusal := parseIncrement(argv)
			return refusal
		},
	},
	Work: keyspace.ValueWork,
	Run:  runHIncrByFloat,
}

var (
	errInfinite  = resp.Err("ERR value is NaN or Infinity")
	errHashFloat = resp.Err("ERR hash value is not a float")
)

func parseIncrement(argv [][]byte) (*big.Float, *resp.Value) {
	n, ok := cfloat.ParseLongDouble(argv[3])
	switch {
	case !ok:
		return nil, &keyspace.ErrNotFloat
	case n.IsInf():
		return nil, &errInfinite
	}
	return n, checkElements(argv[2:3], 0, 1)
}

func runHIncrByFloat(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	n, refusal := parseIncrement(argv)
	if refusal != nil {
		return *refusal, nil
	}
	h, refusal, err := lookup(tx, argv[1], keyspace.TypeHash)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	value, ok, err := fieldValue(tx, h, argv[2])
	if err = keyspace.FirstError(err, tx.StepLongDoubles(value, argv[3])); err != nil {
		return resp.Value{}, err
	}
	was := new(big.Float)
	if ok {
		if was, ok = cfloat.ParseLongDouble(value); !ok {
			return errHashFloat, nil
		}
	}
	sum, ok := cfloat.AddLongDoubles(was, n)
	if !ok {
		return keyspace.ErrSumFloat, nil
	}
	if h, _, err = hashToChange(tx, argv[1]); err != nil {
		return resp.Value{}, err
	}
	text := cfloat.AppendLongDouble(nil, sum)
	_, err = putField(tx, h, argv[2], text)
	return resp.Bulk(text), err
}
