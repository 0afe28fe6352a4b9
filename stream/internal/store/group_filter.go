package store

import (
	"errors"

	"millrace/internal/keyspace"
	"millrace/internal/lang/filter"
	"millrace/stream/streamid"
)

// Filters reports whether g has a filter.
func (g *Group) Filters() bool { return g.Retry != nil && g.Retry.Filter != "" }

// FilterHistory says how the present filter of a group has fared, from level.GroupsHaveStates on. A zero time means never.
//
//	+------------------+------------------+------------------+----------------+
//	| failures uvarint | FailedMS uvarint | WorkedMS uvarint | streak uvarint |
//	+------------------+------------------+------------------+----------------+
type FilterHistory struct {
	Failures uint64 // entries for which it could not be computed; a missing field only counts until it has worked
	FailedMS uint64 // when it last failed, other than for a missing field
	WorkedMS uint64 // when it last accepted or rejected an entry
	Streak   uint64 // failures since then, other than for a missing field
}

// Note adds the outcome of the filter for one entry.
func (f *FilterHistory) Note(failure error, nowMS uint64) {
	switch {
	case failure == nil:
		f.WorkedMS = nowMS
		f.Streak = 0
	case !errors.Is(failure, filter.ErrNoField):
		f.Failures++
		f.Streak++
		f.FailedMS = nowMS
	case f.WorkedMS == 0:
		f.Failures++
	}
}

func (f *FilterHistory) append(b []byte) []byte {
	return keyspace.AppendUvarints(b, f.Failures, f.FailedMS, f.WorkedMS, f.Streak)
}

func readFilterHistory(r *keyspace.Reader) FilterHistory {
	return FilterHistory{Failures: r.Uvarint(), FailedMS: r.Uvarint(), WorkedMS: r.Uvarint(), Streak: r.Uvarint()}
}

// RefilterWalk is the part of a retry policy for the walk after a change of the filter. While it is on, from is stored as 16 bytes.
type RefilterWalk struct {
	On   bool
	From streamid.ID // the present filter has failed on the unfiltered entries before it
}

// Refilters reports whether g may have unfiltered entries that its present filter has not seen.
func (g *Group) Refilters() bool { return g.Retry != nil && g.Retry.Refilter.On }
