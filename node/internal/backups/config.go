package backups

import (
	"sync"

	"millrace/node/placement"
	"millrace/resp"
)

// maxConfigChanges bounds the changes that a node remembers. An archive asks for them every few seconds.
const maxConfigChanges = 64

// configChanges remembers when this node has learned of the last changes of users and settings, because the map has no
// times. An archive needs them to restore a moment between two of its segments.
type configChanges struct {
	nowMS func() int64

	mu      sync.Mutex
	last    *placement.Map // guarded by mu, as changes is
	changes []configChange // the oldest first
}

type configChange struct {
	version uint64 // of the map
	atMS    int64  // zero for the oldest one, which stands for all changes up to its version
}

// note takes each new map.
func (c *configChanges) note(m *placement.Map) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last == nil || !placement.SameConfig(c.last, m) {
		c.changes = append(c.changes, configChange{m.Version, c.nowMS()})
		c.changes = c.changes[max(len(c.changes)-maxConfigChanges, 0):]
		c.changes[0].atMS = 0
	}
	c.last = m
}

// reply returns an array with a version and a time for each change.
func (c *configChanges) reply() resp.Value {
	c.mu.Lock()
	defer c.mu.Unlock()
	var pairs []resp.Value
	for _, change := range c.changes {
		pairs = append(pairs, resp.Array(resp.Int(int64(change.version)), resp.Int(change.atMS)))
	}
	return resp.Array(pairs...)
}
