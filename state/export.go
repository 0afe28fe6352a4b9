package state

import (
	"fmt"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/state/internal/str"
	"millrace/state/pop"
	"millrace/stream"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
)

// The functions of this file are for a state that no node uses.

// Export calls visit with each key of the slots first to last that is alive at nowMS and that wanted accepts. The entries of a stream are
// read while visit asks for its chunks. All other parts of one value are in memory. Export reads nothing of the other keys, so it needs
// none of their cold entries.
//
// A partitioned stream comes as one stream with the slot of its root. So r must have the keys of all shards, and no change may be under way.
func Export(r kv.Reader, first, last uint16, nowMS int64, wanted func(name []byte) bool, visit func(*rdb.Key) error) error {
	s := New(first, last)
	return s.reading(r, nowMS).EachKey(0, func(_ keyspace.Place, name []byte) (bool, error) {
		if !wanted(name) {
			return true, nil
		}
		return true, s.ExportKey(r, nowMS, name, false, func(k *rdb.Key, _ *protocol.Partitioning) error { return visit(k) })
	})
}

// ExportKey is Export for one name of the shard. With byPartition, a partitioned stream comes as its root and a Partitioning.
// That is nil for all other keys.
func (s *State) ExportKey(r kv.Reader, nowMS int64, name []byte, byPartition bool, visit func(*rdb.Key, *protocol.Partitioning) error) error {
	tx := s.reading(r, nowMS) // one for each key, because it keeps the keys that it has read
	k, err := tx.Key(name)
	if err != nil || k == nil || k.Hidden {
		return err
	}
	out := &rdb.Key{Name: name, ExpireAtMS: k.ExpireAtMS}
	var walkErr error
	var parts *protocol.Partitioning
	if byPartition {
		parts, err = tx.ExportPartitions(k, out, &walkErr)
	}
	if parts == nil && err == nil {
		err = types.Content(k).Export(tx.Keyspace(), out, &walkErr)
	}
	if err == nil {
		err = visit(out, parts)
	}
	return keyspace.FirstError(err, walkErr)
}

// ReturnLeases puts the leased elements of the wanted keys in the slots first to last back, so that an export has them.
func (s *State) ReturnLeases(b kv.Batch, nowMS int64, first, last uint16, wanted func(name []byte) bool) error {
	tx, err := s.writing(b, nowMS)
	if err != nil {
		return err
	}
	if err := pop.ReturnLeases(tx.Keyspace(), first, last, wanted); err != nil {
		return fmt.Errorf("stream: return leased elements: %w", err)
	}
	return keyspace.FirstError(tx.EndCommand(), tx.Close(), s.streams.EndCall(b), s.Flush(b))
}

// ValueNumber returns the number under which the records of a key are stored. metadata is the stored form of the key.
func ValueNumber(name, metadata []byte) (uint64, error) {
	k, err := types.DecodeKey(name, metadata)
	if err != nil {
		return 0, err
	}
	return k.Number, nil
}

// Load is the reverse of Export for a string, or a stream with only the features of Redis: it creates a key that does
// not exist yet. A stream may have any size, because its chunks are taken one at a time.
func (s *State) Load(b kv.Batch, nowMS int64, k *rdb.Key) error {
	tx, err := s.writing(b, nowMS)
	if err != nil {
		return err
	}
	if k.Stream == nil {
		err = str.Put(tx.Keyspace(), k.Name, nil, k.String, k.ExpireAtMS)
	} else {
		err = tx.Load(k)
	}
	if err := keyspace.FirstError(err, tx.EndCommand(), tx.Close(), s.streams.EndCall(b)); err != nil {
		return fmt.Errorf("stream: load %q: %w", k.Name, err)
	}
	return nil
}

// TakeOver changes the state of a shard that may lack its last records; see [stream.Tx.TakeOver]. active is the level of the cluster.
func TakeOver(b kv.Batch, first, last uint16, nowMS int64, active uint8) error {
	return New(first, last).reading(b, nowMS).TakeOver(b, active)
}

// PauseMirrors pauses the mirrors of the shard that begins at the slot first; see [stream.PauseMirrors].
func PauseMirrors(b kv.Batch, first uint16) (paused []string, err error) {
	return stream.PauseMirrors(b, first)
}
