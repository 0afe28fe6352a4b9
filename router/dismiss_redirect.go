package router

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"millrace/internal/kv"
	"millrace/router/internal/stop"
)

// A cluster-aware client sends each command to the leader that its map of slots names. Some reload that map only after an error
// that says so, and would go on calling a node that has stopped. So a connection that is being closed gets such an error,
// if the leader is elsewhere. A plain client cannot follow MOVED, so only a client that is known to route gets that.

// textReload is for go-redis. Both its clients repeat the command, and the cluster client first reloads its map, because it
// searches each error for the words in brackets.
const (
	textReadOnly = "(-READONLY You can't write against a read only replica)"
	textReload   = textStopping + " " + textReadOnly
)

// kind returns what is known about the way in which the client chooses its nodes. Any goroutine may call it.
func (c *conn) kind() stop.Client {
	s := c.session
	s.mu.Lock()
	db, askedSlots, library, isGuest := s.db, s.askedSlots, s.libName, s.guest != nil
	s.mu.Unlock()
	// keyspace-scope node says that the applications are cluster-aware. Tools name no library, and clients of Sentinel are plain.
	declared := c.r.settings.scope.Load() != 0 && library != "" && !c.r.sentinel.InUse()
	switch {
	case db != 0, isGuest, len(c.r.topology().Nodes()) < 2:
		return stop.Plain
	case askedSlots:
		return stop.Routes
	case declared:
		return stop.SaidToRoute
	case !strings.HasPrefix(library, goRedis):
		return stop.Plain
	case c.r.slotAskers.Has(c.program(), time.Now()):
		return stop.GoRedisCluster
	}
	return stop.GoRedis
}

// prepareRedirects waits until all leaders are known, at most for findTime, if a client may need a redirection.
// A node that has just handed a leadership over does not know the winner of the election yet, and a waiting read gets only one answer.
func (r *Router) prepareRedirects(ctx context.Context, conns []*conn) {
	if !slices.ContainsFunc(conns, func(c *conn) bool { return c.kind() != stop.Plain }) {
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

// A redirection names the leader of a slot. The zero redirection names none.
type redirection struct {
	slot uint16
	addr string
}

// redirectionOf returns the way to the leader for q, if that is on another node, and a client could follow.
func (c *conn) redirectionOf(q *request) redirection {
	keys := q.cmd.KeyIndexes(q.argv)
	watches := len(c.session.watched.list) > 0 // libraries follow no redirection after a WATCH
	if c.scope.standalone() || len(keys) == 0 || watches {
		return redirection{}
	}
	slot := kv.Slot(q.argv[keys[0]])
	leader, elsewhere := c.otherLeader(slot)
	if !elsewhere {
		return redirection{}
	}
	return redirection{slot, fmt.Sprintf("%s:%d", leader.Host, leader.Port)}
}

func (r redirection) text() string { return fmt.Sprintf("MOVED %d %s", r.slot, r.addr) }

// textRepeat returns the error for stop.Repeat. In a pipeline, the cluster client of go-redis reloads only after MOVED, whose
// last word it takes for the address.
func (r redirection) textRepeat() string {
	if r == (redirection{}) {
		return textReload
	}
	return fmt.Sprintf("MOVED %d %s %s", r.slot, textReadOnly, r.addr)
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
