package statetest

import (
	"fmt"

	"millrace/internal/keyspace"
	"millrace/internal/kv/pebblekv"
)

// checkedBatch is a keyspace.MissingNoter that panics at a wrong note.
type checkedBatch struct{ pebblekv.Batch }

func (b checkedBatch) NoteNewKey(key []byte) {
	if _, found, _ := b.Get(key); found {
		panic(fmt.Sprintf("the key %q is noted as new, but has a record", key))
	}
}

func (b checkedBatch) NoteNewValue(prefix []byte) {
	it, err := b.Iter(prefix, keyspace.After(prefix))
	if err != nil {
		panic(err)
	}
	defer it.Close()
	if it.First() {
		panic(fmt.Sprintf("a value is noted as new, but has the record %q", it.Key()))
	}
}
