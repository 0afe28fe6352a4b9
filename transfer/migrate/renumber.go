package migrate

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"millrace/internal/format/database"
)

// Renumbering maps databases of the source to their numbers in the target. A database that it does not name keeps its
// number, unless another one gets that.
type Renumbering map[uint64]uint64

// ParseRenumbering reads pairs such as "0=5". It returns nil if there are none.
func ParseRenumbering(pairs []string) (Renumbering, error) {
	if len(pairs) == 0 {
		return nil, nil
	}
	r := make(Renumbering)
	for _, pair := range pairs {
		left, right, _ := strings.Cut(pair, "=")
		from, badFrom := strconv.ParseUint(left, 10, 31)
		into, badInto := strconv.ParseUint(right, 10, 31)
		if badFrom != nil || badInto != nil {
			return nil, fmt.Errorf("%.40q is not a pair of databases, such as 0=5", pair)
		}
		if _, twice := r[from]; twice {
			return nil, fmt.Errorf("database %d of the source is named twice", from)
		}
		r[from] = into
	}
	return r, r.check()
}

// String returns the pairs, with commas between them.
func (r Renumbering) String() string {
	var pairs []string
	for _, from := range slices.Sorted(maps.Keys(r)) {
		pairs = append(pairs, fmt.Sprint(from, "=", r[from]))
	}
	return strings.Join(pairs, ",")
}

// check returns an error if the target lacks one of the numbers, or if two databases get the same.
func (r Renumbering) check() error {
	owners := make(map[uint64]uint64)
	for _, from := range slices.Sorted(maps.Keys(r)) {
		into := r[from]
		if into >= database.Count {
			return fmt.Errorf("the cluster has the databases 0 to %d, and no database %d", database.Count-1, into)
		}
		if other, taken := owners[into]; taken {
			return fmt.Errorf("the databases %d and %d of the source would both become database %d", other, from, into)
		}
		owners[into] = from
	}
	return nil
}

// place returns the number that a database of the source has in the target, or an error that says why it has none.
func (r Renumbering) place(number uint64) (uint64, error) {
	if into, named := r[number]; named {
		return into, nil
	}
	if number >= database.Count {
		return 0, fmt.Errorf("database %d of the source has keys, and the cluster has only the databases 0 to %d: give it a free number with --renumber %[1]d=N",
			number, database.Count-1)
	}
	for from, into := range r {
		if into == number {
			return 0, fmt.Errorf("database %d of the source has keys, and --renumber gives its number to database %d: choose a free number, or add %[1]d=N", number, from)
		}
	}
	return number, nil
}
