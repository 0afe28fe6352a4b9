package census

import (
	"millrace/admin"
	"millrace/resp"
)

// This file reads the replies of _CENSUS and _CENSUSGROUPS, which stream/inspect_census.go draws.

// page is the reply to one _CENSUS.
type page struct {
	next    int64 // the cursor of the next step; 0 after the last one
	names   int64 // keys of all types that the step has looked at
	streams []countedStream
}

// countedStream is a stream in a page, with its first groups.
type countedStream struct {
	admin.Stream
	groups []admin.Group
}

func parsePage(v resp.Value) page {
	p := page{next: v.Elems[0].Int, names: v.Elems[1].Int}
	for _, row := range v.Elems[2].Elems {
		f := row.Elems
		p.streams = append(p.streams, countedStream{
			Stream: admin.Stream{
				Name:      admin.Text(f[0].Str),
				Entries:   f[1].Int,
				Bytes:     f[2].Int,
				Added:     f[3].Int,
				LastMS:    f[4].Int,
				Groups:    f[5].Int,
				Scheduled: f[7].Int,
			},
			groups: parseGroups(f[6]),
		})
	}
	return p
}

func parseGroups(v resp.Value) (groups []admin.Group) {
	for _, row := range v.Elems {
		f := row.Elems
		groups = append(groups, admin.Group{
			Name:            admin.Text(f[0].Str),
			Position:        string(f[1].Str),
			Consumers:       f[2].Int,
			Lag:             f[3].Int,
			Pending:         f[4].Int,
			OldestPendingMS: f[5].Int,
			DeadLetters:     f[6].Int,
			DeadStream:      admin.Text(f[7].Str),
			DeadDepth:       f[8].Int,
		})
	}
	return groups
}
