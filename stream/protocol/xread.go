package protocol

import (
	"bytes"
	"slices"

	"millrace/internal/lang/filter"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/streamid"
)

var errReadGreater = resp.Err("ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.")

var (
	errDollarID = meaninglessID("$")
	errPlusID   = meaninglessID("+")
)

func meaninglessID(id string) resp.Value {
	return resp.Err("ERR The " + id + " ID is meaningless in the context of XREADGROUP: you want to read the history " +
		"of this consumer by specifying a proper ID, or use the > ID to get new messages. The " + id +
		" ID would just return an empty result set.")
}

// ReadIDRefusal returns the refusal of an ID that XREADGROUP, or XREAD when group is false,
// does not accept for any stream, or nil. The router uses it for calls over several shards.
func ReadIDRefusal(id []byte, group bool) *resp.Value {
	switch string(id) {
	case "$":
		if group {
			return &errDollarID
		}
	case "+":
		if group {
			return &errPlusID
		}
	case ">":
		if !group {
			return &errReadGreater
		}
	default:
		if _, ok := ParseID(id, 0); !ok {
			return &ErrInvalidID
		}
	}
	return nil
}

// ParseReadID reads an ID of XREAD other than "$" and "+".
func ParseReadID(word []byte) (streamid.ID, *resp.Value) {
	id, _ := ParseID(word, 0)
	return id, ReadIDRefusal(word, false)
}

// GroupReadID reads an ID of XREADGROUP that ReadIDRefusal accepts. The greatest ID means the
// same as ">", because Redis keeps ">" as that ID.
func GroupReadID(word []byte) (after streamid.ID, fresh bool) {
	id, ok := ParseID(word, 0)
	return id, !ok || id == streamid.Max
}

// ReadsNew reports whether an ID of XREADGROUP asks for entries that the group has not
// delivered yet. ReadIDRefusal must accept the ID.
func ReadsNew(word []byte) bool {
	_, fresh := GroupReadID(word)
	return fresh
}

// UnknownRead is the entries-read of a group when the number is not known.
const UnknownRead = -1

// CompileFilter returns the filter of an expression, or its refusal.
func CompileFilter(text string) (*filter.Filter, *resp.Value) {
	f, err := filter.Compile(text)
	if err != nil {
		return nil, new(resp.Err("ERR " + command.Printable([]byte(err.Error()), 256)))
	}
	return f, nil
}

// Project takes all fields out of the reply for an entry that are not among names. Without names, all stay.
func Project(entry resp.Value, names [][]byte) resp.Value {
	if len(names) == 0 {
		return entry
	}
	all := entry.Elems[1].Elems
	kept := all[:0]
	for i := 0; i < len(all); i += 2 {
		if slices.ContainsFunc(names, func(name []byte) bool { return bytes.Equal(name, all[i].Str) }) {
			kept = append(kept, all[i], all[i+1])
		}
	}
	entry.Elems[1].Elems = kept
	return entry
}
