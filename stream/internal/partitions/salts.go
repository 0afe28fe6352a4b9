package partitions

import (
	"bytes"
	"math"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
)

// A salt is the part of a partition's name that decides its slot: 41 in {p7.41}orders. The router chooses the salts so that the
// partitions spread over the shards.

// parseSalts reads the salts of all partitions.
func parseSalts(words [][]byte) (salts []uint32, refusal *resp.Value) {
	if len(words) < 1 || len(words) > partition.Max {
		return nil, &errPartitionCount
	}
	for _, word := range words {
		n, ok := command.ParseInt(word)
		if !ok || n < 0 || n > math.MaxUint32 {
			return nil, &command.ErrSyntax
		}
		salts = append(salts, uint32(n))
	}
	return salts, nil
}

// sameSpread reports whether each key has the same tag in both layouts.
func sameSpread(a, b *partition.Layout) bool {
	return bytes.Equal(a.Field, b.Field) && slices.Equal(a.Salts, b.Salts)
}

// alignSalts returns the salts for a CREATE or a SCALE of the stream name, which has the first kept of them already. The router has
// chosen salts by today's shards. But DEAD-LETTER links only streams with the same salts, and a shard may have been split since the other
// one was placed. So the salts of a stream in the same slot go first, above all of one that has taken the letters of this name.
// That one also counts if it has fewer partitions, because it can be scaled.
func alignSalts(tx *store.Tx, name, field []byte, salts []uint32, kept int) ([]uint32, error) {
	if tx.Level < level.DeadLettersAlign || tx.Mirroring {
		return salts, nil
	}
	names, err := keysInSlot(tx, name)
	if err != nil {
		return nil, err
	}
	for _, other := range names {
		h, err := tx.LoadHead(other)
		if err != nil {
			return nil, err
		}
		if !h.IsRoot() || h.Part.Count <= kept || !bytes.Equal(h.Part.Field, field) {
			continue
		}
		tookLetters, n := h.Part.Family.Source == string(name), min(h.Part.Count, len(salts))
		if n < len(salts) && !tookLetters {
			continue
		}
		l, err := tx.LoadLayout(h)
		if err != nil {
			return nil, err
		}
		if slices.Equal(l.Salts[:kept], salts[:kept]) {
			if salts = slices.Concat(l.Salts[:n], salts[n:]); tookLetters {
				break
			}
		}
	}
	return salts, nil
}

// maxNeighbours bounds the keys of a slot that a change searches for related streams.
const maxNeighbours = 2000

// keysInSlot returns the first maxNeighbours keys in the slot of a name.
func keysInSlot(tx *store.Tx, name []byte) (names [][]byte, err error) {
	slot := kv.Slot(name)
	err = tx.EachKey(keyspace.Place(slot)<<keyspace.HashBits, func(p keyspace.Place, other []byte) (bool, error) {
		if p.Slot() == slot {
			names = append(names, bytes.Clone(other))
		}
		return p.Slot() == slot && len(names) < maxNeighbours, nil
	})
	return names, err
}
