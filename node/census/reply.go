package census

import (
	"millrace/admin"
	"millrace/internal/format/partition"
	"millrace/resp"
)

// This file reads the replies of _CENSUS and its relatives, which internal/state/streams/inspect_census.go draws.

// page is the reply to one _CENSUS.
type page struct {
	next    int64 // the cursor of the next step; 0 after the last one
	names   int64 // keys of all types that the step has looked at
	streams []countedStream
	// entries and pending are those of the partitions that the step has passed.
	entries, pending int64
	cold             admin.Cold // of all streams and partitions of the step
}

// countedStream is a stream in a page, with its first groups.
type countedStream struct {
	admin.Stream
	groups []admin.Group
	layout *partition.Layout // nil unless the stream is partitioned
}

func parsePage(v resp.Value) page {
	p := page{next: v.Elems[0].Int, names: v.Elems[1].Int, entries: optional(v, 3).Int, pending: optional(v, 4).Int}
	p.cold = admin.Cold{ColdEntries: optional(v, 5).Int, ColdBytes: optional(v, 6).Int, ColdSegments: optional(v, 7).Int}
	for _, row := range v.Elems[2].Elems {
		p.streams = append(p.streams, parseStream(row))
	}
	return p
}

func parseStream(row resp.Value) countedStream {
	f := row.Elems
	s := countedStream{
		Stream: admin.Stream{
			Name:      admin.Text(f[0].Str),
			Entries:   f[1].Int,
			Bytes:     f[2].Int,
			Added:     f[3].Int,
			LastMS:    f[4].Int,
			Groups:    f[5].Int,
			Scheduled: f[7].Int,
			ColdBytes: optional(row, 9).Int,
		},
		groups: parseGroups(f[6]),
	}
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
func nameAfter(groups []admin.Group) string { return string(groups[len(groups)-1].Name) + "\x00" }

func parseGroups(v resp.Value) (groups []admin.Group) {
	for _, row := range v.Elems {
		f := row.Elems
		groups = append(groups, admin.Group{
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
		})
	}
	return groups
}
