package test

import (
	"fmt"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/state"
	"millrace/stream"
)

// inCall returns the transaction of a call at nowMS, without a budget.
func inCall(s *state.State, b kv.Batch, nowMS int64) *stream.Tx {
	if _, _, err := s.Apply(b, nowMS, [][][]byte{{[]byte("_dbsize")}}); err != nil {
		panic(err)
	}
	return s.LastCall()
}

// keysOf returns the key of the metadata of name, and the prefix of the records of its value.
func keysOf(r kv.Reader, name []byte) (meta, records []byte, err error) {
	value, found, err := r.Get(keyspace.MetaKey(name))
	if err != nil || !found {
		return nil, nil, fmt.Errorf("no metadata of %q: %w", name, err)
	}
	fields := keyspace.NewReader(value[2:])
	_, _, number := fields.Varint(), fields.Uvarint(), fields.Uvarint()
	return keyspace.MetaKey(name), keyspace.ValuePrefix(kv.Slot(name), number), nil
}
