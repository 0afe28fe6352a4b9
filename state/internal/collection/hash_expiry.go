package collection

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// No field of a hash can expire. Libraries still ask for the expiry of fields, or remove it, because the version that we report
// has these commands. So all five give the same true answer for each field: -1 if it exists, and -2 if it does not.
var (
	// HTTL key FIELDS numfields field [field …]
	httl = askingExpiry("httl", "seconds left", "nondeterministic_output")
	// HPTTL key FIELDS numfields field [field …]
	hpttl = askingExpiry("hpttl", "milliseconds left", "nondeterministic_output")
	// HEXPIRETIME key FIELDS numfields field [field …]
	hexpiretime = askingExpiry("hexpiretime", "deadline in seconds")
	// HPEXPIRETIME key FIELDS numfields field [field …]
	hpexpiretime = askingExpiry("hpexpiretime", "deadline in milliseconds")
)

// HPERSIST key FIELDS numfields field [field …]: changes nothing. It is a write all the same, because users' rules and
// read-only scripts treat it as one in Redis.
var hpersist = keyspace.Command{
	Name: "hpersist", Arity: -5, Flags: command.Write | command.Fast, Level: level.FieldsHaveNoExpiry,
	Usage:      countedFieldsUsage,
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Categories: []string{"write", "hash", "fast"},
	Since:      "7.4.0", Group: "hash",
	Summary:    "Removes the deadline of fields of a hash, which is none for each.",
	Complexity: "O(N) for N fields.",
	CheckAt:    checkCountedFields,
	Work:       keyspace.ElementsWork,
	Run:        runNoExpiry,
}

const (
	countedFieldsUsage = "key FIELDS fields:(numfields:int field...)"
	// firstCountedField is the place of the first field in the arguments of that usage.
	firstCountedField = 4
)

// askingExpiry returns a command that asks for the expiry of fields. measure names its answer in the summary.
func askingExpiry(name, measure string, tips ...string) keyspace.Command {
	return keyspace.Command{
		Name: name, Arity: -5, Flags: command.ReadOnly | command.Fast, Level: level.FieldsHaveNoExpiry,
		Usage:      countedFieldsUsage,
		Tips:       tips,
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
		Categories: []string{"read", "hash", "fast"},
		Since:      "7.4.0", Group: "hash",
		Summary:    "Asks fields of a hash for their " + measure + ", which is none for each.",
		Complexity: "O(N) for N fields.",
		CheckAt:    checkCountedFields,
		Run:        runNoExpiry,
	}
}

var (
	errFieldsWord    = resp.Err("ERR Mandatory argument FIELDS is missing or not at the right position")
	errFieldCount    = resp.Err("ERR Number of fields must be a positive integer")
	errFieldMismatch = resp.Err("ERR The `numfields` parameter must match the number of arguments")
)

// checkCountedFields checks only our own limits, because Redis looks at the type of the key before the syntax.
func checkCountedFields(_ uint8, argv [][]byte) *resp.Value {
	// A read's level may lag behind that of the cluster, which has at least the level of these commands.
	return checkElements(level.FieldsHaveNoExpiry, argv[firstCountedField:], 0, 1)
}

// checkFieldCount refuses arguments unless FIELDS and the number of the fields follow the key.
// The rule is Redis's: httlGenericCommand in redis src/t_hash.c.
func checkFieldCount(argv [][]byte) *resp.Value {
	count, isNumber := command.ParseInt(argv[3])
	switch {
	case !command.IsWord(argv[2], "FIELDS"):
		return &errFieldsWord
	case !isNumber || count < 1:
		return &errFieldCount
	case count != int64(len(argv)-firstCountedField):
		return &errFieldMismatch
	}
	return nil
}

func runNoExpiry(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	if refusal := checkCountedFields(tx.Level, argv); refusal != nil {
		return *refusal, nil
	}
	fields := argv[firstCountedField:]
	m, refusal, err := lookupAhead(tx, argv[1], keyspace.TypeHash, fields, 1)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	defer m.endLookahead()
	if refusal := checkFieldCount(argv); refusal != nil {
		return *refusal, nil
	}
	return answerEach(tx, m, fields, answerNoExpiry)
}

func answerNoExpiry(tx *keyspace.Tx, m *meta, field []byte) (resp.Value, error) {
	const noExpiry, noField = -1, -2
	_, exists, err := fieldValue(tx, m, field)
	if exists {
		return resp.Int(noExpiry), err
	}
	return resp.Int(noField), err
}
