package str

import (
	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// DIGEST key: answers the digest of a string, which SET and DELEX compare with IFDEQ and
// IFDNE. A client can so change a large string under a condition without sending it back.
var digest = keyspace.Command{
	Command: command.Command{
		Name: "digest", Arity: 2, Flags: command.ReadOnly | command.Fast,
		Usage:      "key",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
		Categories: []string{"read", "string", "fast"},
		Since:      "8.4.0", Group: "string",
		Summary:    "Answers the XXH3 digest of a string, in hexadecimal.",
		Complexity: "O(N) for a string of N bytes.",
	},
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		v, h, refusal, err := bulkAt(tx, argv[1])
		if err != nil || refusal != nil {
			return keyspace.Refused(refusal, err)
		}
		if h == nil {
			return v, nil
		}
		return resp.BulkString(digestOf(v.Str)), nil
	},
}
