package router

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"millrace/kv"
)

// A cluster-aware client sends each command to the leader that its map of slots names. Some reload that map only after an error
// that says so, and would go on calling a node that has stopped. So a connection that is being closed gets such an error,
// if the leader is elsewhere. A plain client cannot follow MOVED, so only a client that is known to route gets that.

// routing says what is known about the way in which a client chooses its nodes.
type routing uint8

const (
	routesNothing routing = iota // it is plain, or nothing is known
	routesBySlot                 // it has asked for the slots
	saidToRoute                  // keyspace-scope node says so, which may not be true of each client
	// mayRoute is go-redis, whose plain and cluster clients look alike on all connections but the one that asks for the slots.
	mayRoute
)

// textReload is for go-redis. Both its clients repeat the command, and the cluster client first reloads its map, because it
// searches each error for the words in brackets. Programs that sort errors by their first word see one that they know.
const textReload = textStopping + " (-READONLY You can't write against a read only replica)"

// routing returns what is known about the client. Any goroutine may call it.
func (c *conn) routing() routing {
	s := c.session
	s.mu.Lock()
	db, askedSlots, library, isGuest := s.db, s.askedSlots, s.libName, s.guest != nil
	s.mu.Unlock()
	// keyspace-scope node says that the applications are cluster-aware. Tools name no library, and clients of Sentinel are plain.
	declared := c.r.settings.scope.Load() != 0 && library != "" && !c.r.sentinel.InUse()
	switch {
	case db != 0, isGuest, len(c.r.topology().Nodes()) < 2:
		return routesNothing
	case askedSlots:
		return routesBySlot
	case declared:
		return saidToRoute
	case strings.HasPrefix(library, "go-redis"):
		return mayRoute
	}
	return routesNothing
}

// prepareRedirects waits until all leaders are known, at most for findTime, if a client may need a redirection.
// A node that has just handed a leadership over does not know the winner of the election yet, and a waiting read gets only one answer.
func (r *Router) prepareRedirects(ctx context.Context, conns []*conn) {
	if !slices.ContainsFunc(conns, func(c *conn) bool { return c.routing() != routesNothing }) {
		return
	}
	var missing []uint32
	for _, s := range r.topology().Shards() {
		if leader, _ := r.calls.Leader(s.ID); leader == "" {
			missing = append(missing, s.ID)
		}
	}
	r.calls.Resolve(ctx, findTime, missing)
}

// redirection returns the error that sends the client of q to another node, or "" if there is none. closes says that the
// connection ends with the error. A client that may be plain only gets one if it is about to be closed anyway.
func (c *conn) redirection(q *request, aboutToClose bool) (text string, closes bool) {
	how := c.routing()
	keys := q.cmd.KeyIndexes(q.argv)
	watches := len(c.session.watched.list) > 0 // libraries follow no redirection after a WATCH
	if how == routesNothing || c.scope.standalone() || len(keys) == 0 || watches {
		return "", false
	}
	slot := kv.Slot(q.argv[keys[0]])
	leader, elsewhere := c.otherLeader(slot)
	switch {
	case !elsewhere:
	case how == routesBySlot, how == saidToRoute && aboutToClose:
		// The connection stays, because the client may have sent further commands.
		return fmt.Sprintf("MOVED %d %s:%d", slot, leader.Host, leader.Port), false
	case how == mayRoute && aboutToClose && c.session.tx == nil:
		return textReload, true
	}
	return "", false
}

// otherLeader returns the leader of a slot with the address for this client, if that is known to be another node's.
func (c *conn) otherLeader(slot uint16) (leader NodeInfo, ok bool) {
	shard, ok := c.r.topology().ShardOf(slot)
	if !ok {
		return NodeInfo{}, false
	}
	id, term := c.r.calls.Leader(shard)
	v := c.scope.clusterView()
	leader, own := v.byID[id], v.byID[v.self]
	sameAddress := leader.Host == own.Host && leader.Port == own.Port
	return leader, term != 0 && leader.Alive && !sameAddress
}
