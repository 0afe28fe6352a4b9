package router

import (
	"strings"

	"millrace/router/internal/pubsub"
	"millrace/router/sentinel"
)

// A client of Sentinel looks for another node only when a connection ends. Its connections to the master look like those of
// any other client, so a node can only spare the connections that are evidently of another kind.

// CloseStandalone ends the connections in the databases 1 to 15, after their replies. Their clients
// look for another node only when a connection ends.
func (r *Router) CloseStandalone() { r.drainIf((*conn).inNumberedDatabase) }

// ReleaseSentinelClients ends, after their replies, the connections that wait for the events of a switch. If clients have
// been sent to this node, it also ends all connections that may be theirs.
func (r *Router) ReleaseSentinelClients(wasMaster bool) {
	r.drainIf(func(c *conn) bool {
		mayUseMaster := wasMaster && c.mayFollowSentinel()
		return mayUseMaster || c.awaitsSwitch()
	})
}

func (r *Router) drainIf(chosen func(*conn) bool) {
	for _, c := range r.clients() {
		if chosen(c) {
			c.pipe.drain()
		}
	}
}

// inNumberedDatabase reports whether c is that of a client from outside in one of the databases 1 to 15. Any goroutine may call it.
func (c *conn) inNumberedDatabase() bool {
	c.session.mu.Lock()
	defer c.session.mu.Unlock()
	return c.session.db != 0 && c.session.guest == nil
}

// mayFollowSentinel reports whether a Sentinel may have sent the client to this node. Any goroutine may call it.
func (c *conn) mayFollowSentinel() bool {
	if c.inNumberedDatabase() {
		return true
	}
	last := c.session.lastCmd.Load()
	operates := last != nil && strings.HasPrefix(last.Name, "millrace")
	_, isConsole := c.sock.Conn.(guestConn)
	return !operates && !isConsole && !c.r.monitors.has(c.pipe) && !c.scope.asCluster.Load() && !c.sock.SentinelOnly
}

// awaitsSwitch reports whether the client has subscribed to an event of a switch. Any goroutine may call it.
func (c *conn) awaitsSwitch() bool {
	return c.hub().Holds(c.session.subscriber.Load(), func(k pubsub.Kind, name []byte) bool {
		return k != pubsub.Sharded && sentinel.HearsSwitch(name, k == pubsub.Pattern)
	})
}
