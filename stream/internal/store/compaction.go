package store

import (
	"crypto/sha256"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// Compaction is the part of a head about COMPACT, which keeps only the newest entry of each key; see retention/compaction.go.
//
//	+------------------------------+--------------+------------------------+------------------------+
//	| field: length uvarint, bytes | keys uvarint | walking, sweeping: u8s | walk, sweep: short IDs |
//	+------------------------------+--------------+------------------------+------------------------+
type Compaction struct {
	Field string // empty: the stream is not compacted
	Keys  uint64

	Walking, Sweeping bool
	Walk              streamid.ID // entries from here on may be older than the option, and have no keys yet
	Sweep             streamid.ID // the hash at which the sweep goes on
}

func (c *Compaction) append(b []byte) []byte {
	b = keyspace.AppendUvarints(wire.AppendBytes(b, []byte(c.Field)), c.Keys)
	return c.Sweep.AppendShort(c.Walk.AppendShort(wire.AppendBool(wire.AppendBool(b, c.Walking), c.Sweeping)))
}

func readCompaction(r *keyspace.Reader) Compaction {
	return Compaction{Field: string(r.Bytes()), Keys: r.Uvarint(), Walking: r.U8() != 0, Sweeping: r.U8() != 0, Walk: protocol.ReadShortID(r), Sweep: protocol.ReadShortID(r)}
}

func (c *Compaction) print() string {
	return fmt.Sprintf(" compaction={field:%s keys:%d walking:%t sweeping:%t walk:%s sweep:%s}",
		c.Field, c.Keys, c.Walking, c.Sweeping, printHalves(c.Walk, " "), printHalves(c.Sweep, " "))
}

// CompactionWaits reports whether TRIM-REFS ACKED keeps h from being compacted. So do cold entries, which a partition
// may have when its root takes COMPACT.
func (tx *Tx) CompactionWaits(h *Head) bool {
	return tx.Level >= level.CompactionWaits && h.Compaction.Field != "" && (h.Policy.KeepsUnacked() || h.UsesBucket())
}

// HashOf returns the hash of the first value of the field in the record of an entry, and whether it has the field.
func (c *Compaction) HashOf(raw []byte) (streamid.ID, bool) {
	for field, value := range EntryFields(raw) {
		if c.Field != "" && string(field) == c.Field {
			sum := sha256.Sum256(value)
			return streamid.FromBytes(sum[:]), true
		}
	}
	return streamid.ID{}, false
}
