package membership

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

const (
	// sightingLasts is how long a process is reported after its last attempt. Nodes try their --join addresses every 10 to 15 s.
	sightingLasts = 30 * time.Second
	// maxSightings bounds the processes that are remembered. Further ones are refused too, but not reported.
	maxSightings = 32
)

// Sighting is a process that was refused. It travels as JSON.
type Sighting struct {
	Node     string   `json:"node"`
	Address  string   `json:"address"`
	Standing Standing `json:"standing"`
	// Seed says that a stranger answers at an address of the judge's --join.
	Seed bool `json:"seed,omitempty"`
	// Misdialled says that a stranger has looked for a node of its own cluster at the judge's address. Anybody can claim that.
	Misdialled bool `json:"misdialled,omitempty"`
}

// Sightings remembers the processes that were refused lately. The zero value is empty. It has no lock.
type Sightings struct{ last map[Sighting]time.Time }

// Add notes a refusal, and reports whether it is news.
func (l *Sightings) Add(s Sighting, now time.Time) bool {
	l.expire(now)
	_, known := l.last[s]
	if !known && len(l.last) >= maxSightings {
		return false
	}
	if l.last == nil {
		l.last = make(map[Sighting]time.Time)
	}
	l.last[s] = now
	return !known
}

// Admitted forgets the refusals of a process that has been admitted since.
func (l *Sightings) Admitted(node, address string) {
	maps.DeleteFunc(l.last, func(s Sighting, _ time.Time) bool { return s.Node == node && s.Address == address })
}

// List returns the recent sightings in the order of their addresses.
func (l *Sightings) List(now time.Time) []Sighting {
	l.expire(now)
	return slices.SortedFunc(maps.Keys(l.last), func(a, b Sighting) int {
		return cmp.Or(cmp.Compare(a.Address, b.Address), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Standing, b.Standing))
	})
}

func (l *Sightings) expire(now time.Time) {
	maps.DeleteFunc(l.last, func(_ Sighting, at time.Time) bool { return now.Sub(at) > sightingLasts })
}
