package measure

import (
	"cmp"
	"fmt"
	"sync"
	"time"
)

// Client names the probe that writes to a shard through a node. With Shard 0, it names all readers of the node.
type Client struct {
	Node  int
	Shard uint32
}

// IsProbe reports whether c is a probe. Only a probe stays with its node and keeps a fixed pace.
func (c Client) IsProbe() bool { return c.Shard != 0 }

// Compare orders clients by node, and then by shard.
func (c Client) Compare(d Client) int {
	return cmp.Or(cmp.Compare(c.Node, d.Node), cmp.Compare(c.Shard, d.Shard))
}

func (c Client) String() string {
	if c.IsProbe() {
		return fmt.Sprintf("the probe of shard %d at node %d", c.Shard, c.Node+1)
	}
	return fmt.Sprintf("the readers at node %d", c.Node+1)
}

// Tally counts the calls of a client.
type Tally struct {
	Served, Failed int
	Err            error // of the last call that failed
}

// Outage is a time in which every call of a probe has failed.
type Outage struct {
	Client      Client
	First, Last time.Duration // when the first and the last of these calls began
	Err         error         // of the last call
}

// Clients records how each node serves its clients. The zero value is ready for use, and its methods are safe for
// concurrent use.
type Clients struct {
	mu      sync.Mutex        // guards the fields below
	tallies map[Client]Tally  // since the last Take
	outages map[Client]Outage // of the probes whose last call has failed
}

// Note records the end of a call, or of a failed attempt to connect. err is nil if the client was served.
func (m *Clients) Note(c Client, began time.Duration, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.tallies == nil {
		m.tallies, m.outages = map[Client]Tally{}, map[Client]Outage{}
	}
	t := m.tallies[c]
	if err == nil {
		t.Served++
		m.tallies[c] = t
		delete(m.outages, c)
		return
	}
	m.tallies[c] = Tally{Served: t.Served, Failed: t.Failed + 1, Err: err}
	if !c.IsProbe() {
		return
	}
	first := began
	if o, ok := m.outages[c]; ok {
		first = o.First
	}
	m.outages[c] = Outage{Client: c, First: first, Last: began, Err: err}
}

// Take returns the calls that have ended since the last Take.
func (m *Clients) Take() map[Client]Tally {
	m.mu.Lock()
	defer m.mu.Unlock()
	taken := m.tallies
	if taken != nil {
		m.tallies = map[Client]Tally{}
	}
	return taken
}

// Outages returns the outages that have not ended, in no order.
func (m *Clients) Outages() (out []Outage) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, o := range m.outages {
		out = append(out, o)
	}
	return out
}

// Excuse ends the outages at a node, because the cluster is not their cause.
func (m *Clients) Excuse(node int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for c := range m.outages {
		if c.Node == node {
			delete(m.outages, c)
		}
	}
}
