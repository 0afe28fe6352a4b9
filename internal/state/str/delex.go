package str

import (
	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// DELEX key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]: deletes key if the
// condition holds for the string there, and answers how many keys it deleted. So the owner of
// a lock can release it, but only as long as the lock has the owner's value.
var delex = keyspace.Command{
	Command: command.Command{
		Name: "delex", Arity: -2, Flags: command.Write | command.Fast,
		Usage:      "key condition:[IFEQ ifeq-value | IFNE ifne-value | IFDEQ ifdeq-digest:int | IFDNE ifdne-digest:int]",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW delete variable_flags"},
		Categories: []string{"write", "string", "fast"},
		Since:      "8.4.0", Group: "string",
		Summary:    "Deletes a key if its string has, or has not, a certain value or digest.",
		Complexity: "O(N) for a string of N bytes.",
		Check:      checkDelex,
	},
	Work:     keyspace.ValueWork,
	Destroys: func(argv [][]byte, _ int) bool { return len(argv) == 2 }, // a condition needs a string
	Run:      runDelex,
}

var (
	errDelexArity = resp.Err("ERR wrong number of arguments for 'delex' command")
	errDelexType  = resp.Err("ERR Key should be of string type if conditions are specified")
	errDelexWord  = resp.Err("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE")
)

func checkDelex(argv [][]byte) *resp.Value {
	if len(argv) != 2 && len(argv) != 4 {
		return &errDelexArity
	}
	return nil
}

// runDelex looks at the key before it reads the condition, as Redis does.
func runDelex(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	if refusal := checkDelex(argv); refusal != nil {
		return *refusal, nil
	}
	h, err := tx.Key(argv[1])
	if err != nil || h == nil {
		return resp.Int(0), err
	}
	if len(argv) == 2 {
		return resp.Int(1), tx.Remove(h)
	}
	if h.Type != keyspace.TypeString {
		return errDelexType, nil
	}
	var m stringMatch
	if !m.option(argv, 2) {
		return errDelexWord, nil
	}
	value, err := stringValue(tx, h)
	if err != nil {
		return resp.Value{}, err
	}
	ok, refusal := m.holds(value)
	switch {
	case refusal != nil:
		return *refusal, nil
	case !ok:
		return resp.Int(0), nil
	}
	return resp.Int(1), tx.Remove(h)
}
