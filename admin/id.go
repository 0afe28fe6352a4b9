package admin

import (
	"fmt"
	"math"
	"regexp"
	"slices"
)

// entryID is the ID of an entry.
type entryID struct{ ms, seq uint64 }

// parseID returns 0-0 for anything that is no ID.
func parseID(s string) (id entryID) {
	_, _ = fmt.Sscanf(s, "%d-%d", &id.ms, &id.seq)
	return id
}

func (id entryID) String() string { return fmt.Sprint(id.ms, "-", id.seq) }

func (id entryID) compare(other entryID) int {
	return slices.Compare([]uint64{id.ms, id.seq}, []uint64{other.ms, other.seq})
}

func (id entryID) less(other entryID) bool { return id.compare(other) < 0 }

// before returns the next lower ID. It keeps 0-0, which no entry has.
func (id entryID) before() entryID {
	switch {
	case id.seq > 0:
		return entryID{id.ms, id.seq - 1}
	case id.ms > 0:
		return entryID{id.ms - 1, math.MaxUint64}
	}
	return id
}

// CompareIDs orders two IDs. Anything else counts as 0-0.
func CompareIDs(a, b string) int { return parseID(a).compare(parseID(b)) }

var idForm = regexp.MustCompile(`^\d+(-\d+)?$`)

// IsID reports whether s has the form of an ID: 17-0, or 17.
func IsID(s string) bool { return idForm.MatchString(s) }

// PercentAt says where an ID lies between two others, from 0 to 100. It goes by the IDs, and not by the number of entries.
func PercentAt(first, id, last string) int {
	from, at, to := parseID(first), parseID(id), parseID(last)
	switch {
	case !from.less(at):
		return 0
	case !at.less(to):
		return 100
	case from.ms == to.ms:
		return int(100 * float64(at.seq-from.seq) / float64(to.seq-from.seq))
	}
	return int(100 * float64(at.ms-from.ms) / float64(to.ms-from.ms))
}

// Whereabouts returns the time in an ID, or the ID itself if it has no time.
func Whereabouts(id string) string {
	if t := (&Entry{ID: id}).Time(); t != "-" && idMS(id) >= firstTimeMS {
		return t
	}
	return "ID " + id
}
