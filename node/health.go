package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"millrace/admin"
	"millrace/internal/base/tick"
	"millrace/placement"
	"millrace/resp"
)

// errNotReady is wrapped by the errors of Ready.
var errNotReady = errors.New("not ready")

// errDrained is wrapped by the error of Ready on a drained node. The cluster is healthy nevertheless.
var errDrained = fmt.Errorf("%w: the node is drained", errNotReady)

// errUnled is wrapped by the error of Ready until the node has known a leader of every shard.
var errUnled = fmt.Errorf("%w: a shard has no leader", errNotReady)

// errHalted is wrapped by the error of Ready while a replica of this node has halted.
var errHalted = fmt.Errorf("%w: a shard has halted", errNotReady)

// health tells whether this node is ready, and lists the problems of the cluster.
type health struct {
	members  *members
	replicas *replicas
	space    *space
	leaders  *placement.Leaders
	shards   *shardClient
	logs     *logWitness
	certs    *certificates
	mirrors  *mirrors
	backups  *backups
	tier     *tierOperator
	listings *listings
	reaches  *reaches
	fitness  *fitnessWatch
	cutOff   cutOff
	catchUp  catchUp
}

// ready is Node.Ready.
func (h *health) ready() error {
	t := h.members.maps.Table()
	switch {
	case h.members.draining.Load():
		return fmt.Errorf("%w: the node is stopping", errNotReady)
	case t.ClusterID() == "":
		why := "it looks for the other nodes"
		if w := h.members.waitsFor.Load(); w != nil {
			why = *w
		}
		if seeds := h.members.gossip.Unjoined(); len(seeds) > 0 {
			why += "; it cannot join " + strings.Join(seeds, ", ") + " (the log says why)"
		}
		return fmt.Errorf("%w: the node is in no cluster yet: %s", errNotReady, why)
	case len(t.Shards()) == 0:
		return fmt.Errorf("%w: the cluster has no shards yet", errNotReady)
	}
	if halted := h.replicas.halted(); len(halted) > 0 {
		return fmt.Errorf("%w: shard %d", errHalted, halted[0].shard)
	}
	if !h.catchUp.knewLeaders.Load() {
		if id, ok := h.unledShard(); ok {
			return fmt.Errorf("%w: shard %d", errUnled, id)
		}
		h.catchUp.knewLeaders.Store(true)
	}
	if h.members.drained() {
		return errDrained
	}
	return h.cutOff.err()
}

// unledShard returns the first shard of which this node knows no leader.
func (h *health) unledShard() (id uint32, ok bool) {
	for _, s := range h.members.maps.Table().Shards() {
		if leader, _ := h.leaders.Get(s.ID); leader == "" {
			return s.ID, true
		}
	}
	return 0, false
}

// MILLRACE READY: true, or the reason why not.
func (h *health) showReady(_ context.Context, _ []string) resp.Value {
	return operated(true, h.ready())
}

// Bounds of the time between two checks of awaitCatchUp.
const (
	minCatchUpPause = 100 * time.Millisecond
	maxCatchUpPause = 5 * time.Second
)

// catchUp remembers how far this node has come since the process started.
type catchUp struct {
	knewLeaders atomic.Bool // it has known a leader of every shard at the same time
	done        atomic.Bool // the leaders have found its replicas up to date
	asking      sync.Mutex  // held while the leaders are asked, because everybody may request /readyz
}

// awaitCatchUp checks the node until it has caught up or ctx ends, so that its readiness in a later outage does
// not depend on whether somebody has asked before. The pauses grow, because a catch-up can take hours.
func (h *health) awaitCatchUp(ctx context.Context) error {
	for asked := 0; ; {
		if h.ready() == nil {
			if h.caughtUp(ctx) == nil {
				return nil
			}
			asked++
		}
		if !tick.Sleep(ctx, min(time.Duration(1+asked/4)*minCatchUpPause, maxCatchUpPause)) {
			return nil
		}
	}
}

// caughtUp is Node.CaughtUp.
func (h *health) caughtUp(ctx context.Context) error {
	return h.catchUp.check(h.members.id, func() []admin.ShardStatus {
		ctx, cancel := context.WithTimeout(ctx, statusTimeout)
		defer cancel()
		return h.shards.shardStatuses(ctx, h.members.maps.Table())
	})
}

// check returns why node id has not caught up yet, or nil. ask returns the shards as their leaders see them.
func (c *catchUp) check(id string, ask func() []admin.ShardStatus) error {
	if c.done.Load() {
		return nil
	}
	if !c.asking.TryLock() {
		return fmt.Errorf("%w: the leaders are being asked whether this node has caught up", errNotReady)
	}
	defer c.asking.Unlock()
	shards := ask()
	if len(shards) == 0 {
		return fmt.Errorf("%w: the node is in no cluster yet", errNotReady)
	}
	for i := range shards {
		if why := behind(&shards[i], id); why != "" {
			return fmt.Errorf("%w: %s: %s", errNotReady, shards[i].Name(), why)
		}
	}
	c.done.Store(true)
	return nil
}

// behind returns why a shard cannot count on its replica on node id, or "" if it can or has none there.
func behind(s *admin.ShardStatus, id string) string {
	if s.Leader == "" {
		return "no leader answers"
	}
	for _, r := range s.Replicas {
		switch {
		case r.Node != id:
		case r.Halted:
			return "the replica on this node has halted"
		case !r.Reached:
			return "the leader does not reach this node"
		case !r.Healthy():
			return fmt.Sprintf("the replica on this node is %d records behind", r.Lag)
		}
	}
	return ""
}
