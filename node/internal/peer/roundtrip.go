package peer

import "time"

// RoundTrips returns the time of the last ping on each working connection, by node. A ping that has been open for
// longer counts with its age, because a full link can hold it for many seconds.
func (p *Peers) RoundTrips() map[string]time.Duration {
	trips := make(map[string]time.Duration)
	p.links.Range(func(_, v any) bool {
		l := v.(*link)
		if c := l.conn.Load(); c != nil && !l.lost.Load() && c.rtt.Load() > 0 {
			trips[l.node] = max(time.Duration(c.rtt.Load()), c.pingAge())
		}
		return true
	})
	return trips
}

// pingAge returns how long the open ping has been under way, or 0 if there is none.
func (c *conn) pingAge() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pingOpen == 0 {
		return 0
	}
	return time.Since(c.pingSent)
}

// Jams returns how long the open ping of each connection had waited when the last byte arrived, by node. That tells
// a full link, which still carries bytes, from a silent one.
func (p *Peers) Jams() map[string]time.Duration {
	jams := make(map[string]time.Duration)
	p.links.Range(func(_, v any) bool {
		l := v.(*link)
		if c := l.conn.Load(); c != nil {
			jams[l.node] = c.jam()
		}
		return true
	})
	return jams
}

// jam returns 0 for a ping that has outlasted a loss of the node, because the silence explains its wait.
func (c *conn) jam() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	sent := c.pingSent.Sub(c.since)
	if c.pingOpen == 0 || sent < time.Duration(c.resumed.Load()) {
		return 0
	}
	return max(time.Duration(c.lastByte.Load())-sent, 0)
}

// CopiesSnapshot reports whether this node sends or receives a snapshot.
func (p *Peers) CopiesSnapshot() bool { return len(p.snapOut)+len(p.snapIn) > 0 }
