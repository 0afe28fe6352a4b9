package state

import (
	"millrace/internal/state/collection"
	"millrace/internal/state/keyspace"
	"millrace/internal/state/list"
	"millrace/internal/state/pop"
	"millrace/internal/state/script"
	"millrace/internal/state/str"
	"millrace/internal/state/streams"
	"millrace/internal/state/txn"
)

// types lists every data type, one line each.
var types = keyspace.Types{
	&streams.Type,
	&str.Type,
	&collection.Hash,
	&collection.Set,
	&collection.SortedSet,
	&list.Type,
}

// systemRecords lists the packages that keep records outside of any key.
var systemRecords = []*keyspace.SystemRecords{&streams.Records, &pop.Records, &script.Records, &txn.Records}

// TypeName returns the answer of TYPE for a type's number, or "unknown".
func TypeName(n keyspace.Type) string {
	if t := types.Of(n); t != nil {
		return t.Name
	}
	return "unknown"
}
