package migrate

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	"millrace/admin"
)

// LeftOut begins the kind of each Count of things that did not arrive.
const LeftOut = "left out: "

// Tally counts things by kind, with the first example of each. Its methods are safe for concurrent use.
type Tally struct {
	mu    sync.Mutex
	kinds []Count
}

// Count is a row of a Tally.
type Count struct {
	Kind    string     `json:"kind"`
	Number  int64      `json:"number"`
	Example admin.Text `json:"example"` // a key
}

// IsLeftOut reports whether the row counts things that did not arrive.
func (c Count) IsLeftOut() bool { return strings.HasPrefix(c.Kind, LeftOut) }

// Add counts one thing.
func (t *Tally) Add(kind, key string) {
	t.merge(Count{Kind: kind, Number: 1, Example: admin.Text(key)})
}

// merge adds the rows of another Tally.
func (t *Tally) merge(rows ...Count) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, row := range rows {
		i := slices.IndexFunc(t.kinds, func(c Count) bool { return c.Kind == row.Kind })
		if i < 0 {
			t.kinds = append(t.kinds, row)
		} else {
			t.kinds[i].Number += row.Number
		}
	}
}

// moveTo adds the rows of t to another Tally, and leaves t empty.
func (t *Tally) moveTo(other *Tally) {
	t.mu.Lock()
	rows := t.kinds
	t.kinds = nil
	t.mu.Unlock()
	other.merge(rows...)
}

// Counts returns the rows, sorted by kind.
func (t *Tally) Counts() []Count {
	t.mu.Lock()
	defer t.mu.Unlock()
	rows := append([]Count{}, t.kinds...)
	slices.SortFunc(rows, func(a, b Count) int { return cmp.Compare(a.Kind, b.Kind) })
	return rows
}
