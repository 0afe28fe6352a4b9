// Package migrate moves data between Redis and Millrace. It is a client of both, and never writes to Redis.
//
// An import loads a snapshot (load.go), and then applies the commands that Redis sends to a replica (apply.go). link.go
// receives both, and spool.go keeps them on disk in between. verify.go compares the two servers. export.go is the way back.
package migrate

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"millrace/admin"
	"millrace/stream"
)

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

// Add counts one thing.
func (t *Tally) Add(kind, key string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := slices.IndexFunc(t.kinds, func(c Count) bool { return c.Kind == kind })
	if i < 0 {
		i, t.kinds = len(t.kinds), append(t.kinds, Count{Kind: kind, Example: admin.Text(key)})
	}
	t.kinds[i].Number++
}

// Counts returns the rows by kind.
func (t *Tally) Counts() []Count {
	t.mu.Lock()
	defer t.mu.Unlock()
	rows := append([]Count{}, t.kinds...)
	slices.SortFunc(rows, func(a, b Count) int { return cmp.Compare(a.Kind, b.Kind) })
	return rows
}

// Server connects to Redis or to Millrace. The connection ends with ctx.
type Server func(ctx context.Context) (*admin.Conn, error)

// Pattern chooses keys, as MATCH of SCAN does.
type Pattern string

func (p Pattern) has(key string) bool { return p == "*" || stream.Match([]byte(p), []byte(key)) }
