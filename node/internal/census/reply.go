package census

import (
	"hash/crc32"
	"slices"

	"millrace/admin"
	"millrace/internal/format/groupstate"
	"millrace/internal/format/partition"
	"millrace/resp"
)

// This file reads the replies of _CENSUSSTREAMS and its relatives, which stream/internal/inspect/census.go draws.

// countedStream is the row of a stream in a reply, with its first groups.
type countedStream struct {
	admin.Stream
	cold      admin.Cold
	groups    []groupRow
	partition bool              // it has Pending in place of groups
	layout    *partition.Layout // nil unless the stream is partitioned
	stamp     uint64            // see streamRow
}

func parseStream(row resp.Value) countedStream {
	f := row.Elems
	s := countedStream{
		Name:      admin.Text(f[0].Str),
		Entries:   f[1].Int,
		Bytes:     f[2].Int,
		Added:     f[3].Int,
		LastMS:    f[4].Int,
		Groups:    f[5].Int,
		Scheduled: f[7].Int,
		ColdBytes: optional(row, 9).Int,
		cold:      admin.Cold{ColdBytes: optional(row, 9).Int, ColdEntries: optional(row, 10).Int, ColdSegments: optional(row, 11).Int},
		groups:    parseGroups(f[6]),
	}
	s.partition, s.Pending = f[6].Kind != resp.KindArray, f[6].Int
	if encoded := optional(row, 8).Str; len(encoded) > 0 {
		s.layout, _ = partition.DecodeLayout(encoded) // the replica has just decoded it
	}
	return s
}

// consumerHashes returns those of group i in the row of a partition.
func consumerHashes(row resp.Value, i int) []byte { return optional(row.Elems[6].Elems[i], 12).Str }

// optional returns element i of an array, or the zero value.
func optional(v resp.Value, i int) resp.Value {
	if i < len(v.Elems) {
		return v.Elems[i]
	}
	return resp.Value{}
}

// nameAfter returns the least name after those of groups.
func nameAfter(groups []groupRow) string { return string(groups[len(groups)-1].Name) + "\x00" }

func parseGroups(v resp.Value) (groups []groupRow) {
	for _, row := range v.Elems {
		f := row.Elems
		g := admin.Group{
			Name:              admin.Text(f[0].Str),
			Position:          string(f[1].Str),
			Consumers:         f[2].Int,
			Lag:               f[3].Int,
			Pending:           f[4].Int,
			OldestPendingMS:   f[5].Int,
			DeadLetters:       f[6].Int,
			DeadStream:        admin.Text(f[7].Str),
			DeadDepth:         f[8].Int,
			Ordered:           admin.Text(optional(row, 9).Str),
			Parked:            optional(row, 10).Int,
			WaitingPartitions: int32(optional(row, 11).Int),
			Fair:              admin.Text(optional(row, 13).Str),
			MaxPending:        optional(row, 14).Int,
			RateLimit:         optional(row, 15).Int,
			RatePeriodMS:      optional(row, 16).Int,
			KeyPending:        optional(row, 17).Int,
			HeldBy:            string(optional(row, 18).Str),
			Missed:            optional(row, 19).Int,
			FilterFailures:    optional(row, 20).Int,
		}
		if age := optional(row, 22); !age.IsNull() || g.Lag == 0 { // a node of 1.2 sends none
			g.LagMS = new(age.Int)
		}
		facts := groupstate.Parse(optional(row, 21))
		facts.SkipsUntilMS = optional(row, 23).Int
		facts.MissedMS = optional(row, 24).Int
		groups = append(groups, groupRow{Group: g, facts: facts, positions: crc32.ChecksumIEEE(f[1].Str)})
	}
	return groups
}

// parseLeases reads the leases in the reply of _CENSUSLEASES. The result is nil if they are unknown.
func parseLeases(v resp.Value) map[admin.Text]int64 {
	if v.IsNull() {
		return nil
	}
	leases := make(map[admin.Text]int64)
	for pair := range slices.Chunk(v.Elems, 2) {
		leases[admin.Text(pair[0].Str)] = pair[1].Int
	}
	return leases
}
