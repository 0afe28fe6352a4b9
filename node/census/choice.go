package census

import (
	"maps"
	"slices"
	"sync"
	"time"

	"millrace/admin"
	"millrace/stream"
)

// Bounds of the streams and groups that get series of their own in a node's metrics.
const (
	MaxStreams = 1000
	MaxGroups  = 2000
	// maxLabel bounds the names of a stream and a group together, in bytes.
	maxLabel = 256
	// linger is how long a group stays after it has left the top, so that its series has no holes.
	linger = 10 * time.Minute
)

// Chooser chooses the streams and groups for metrics: those that match a pattern, and then the groups with the most lag
// or the oldest pending entries, with their streams.
type Chooser struct {
	Patterns []string
	Top      int

	mu      sync.Mutex
	counted map[uint32]time.Time // when the tables of choice were counted; guarded by mu, as all below
	choice  Choice
	atTop   map[GroupKey]time.Time // when each was last seen there
}

// Choice is the result of a Chooser.
type Choice struct {
	Streams []*admin.Stream
	Groups  []*admin.Group
	LeftOut int // were wanted, but are beyond a bound
}

// Choose returns the choice among tables. It works only if they have changed.
func (c *Chooser) Choose(tables map[uint32]*Table) Choice {
	c.mu.Lock()
	defer c.mu.Unlock()
	counted := make(map[uint32]time.Time)
	for id, t := range tables {
		counted[id] = t.At
	}
	if maps.Equal(counted, c.counted) {
		return c.choice
	}
	c.noteTop(tables)
	ofTop := make(map[admin.Text]bool)
	for key := range c.atTop {
		ofTop[key.Stream] = true
	}
	c.counted, c.choice = counted, Choice{}
	c.choice.Streams = choose(c, tables, Streams, MaxStreams, func(key GroupKey) bool { return ofTop[key.Stream] })
	c.choice.Groups = choose(c, tables, Groups, MaxGroups, func(key GroupKey) bool { return !c.atTop[key].IsZero() })
	return c.choice
}

func (c *Chooser) noteTop(tables map[uint32]*Table) {
	if c.atTop == nil {
		c.atTop = make(map[GroupKey]time.Time)
	}
	maps.DeleteFunc(c.atTop, func(_ GroupKey, at time.Time) bool { return time.Since(at) > linger })
	for _, by := range []string{"lag", "age"} {
		top, _ := Groups.first(tables, admin.Query{Sort: by, Desc: true, Count: c.Top}, func(g *admin.Group) bool { return len(g.Stream)+len(g.Name) <= maxLabel })
		for _, g := range top {
			c.atTop[Groups.key(g)] = time.Now()
		}
	}
}

// choose returns the rows that match a pattern or are at the top. Of too many, those with the most lag stay.
func choose[T any](c *Chooser, tables map[uint32]*Table, k Kind[T], most int, atTop func(GroupKey) bool) []*T {
	rows, total := k.first(tables, admin.Query{Sort: "lag", Desc: true, Count: most}, func(row *T) bool {
		key := k.key(row)
		wanted := atTop(key) || slices.ContainsFunc(c.Patterns, func(p string) bool { return stream.Match([]byte(p), []byte(key.Stream)) })
		if wanted && len(key.Stream)+len(key.Name) > maxLabel {
			c.choice.LeftOut++
			return false
		}
		return wanted
	})
	c.choice.LeftOut += total - len(rows)
	return rows
}
