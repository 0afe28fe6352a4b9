package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"millrace/node/placement"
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

// errFlush is wrapped by the error of Ready while the flushes of this node fail.
var errFlush = fmt.Errorf("%w: the node cannot write to its disk", errNotReady)

// health tells whether this node is ready, and lists the problems of the cluster.
type health struct {
	members   *members
	replicas  *replicas
	space     *space
	leaders   *placement.Leaders
	shards    *shardClient
	logs      *logWitness
	certs     *certificates
	mirrors   *mirrors
	backups   *backups
	tier      *tierOperator
	listings  *listings
	reaches   *reaches
	outsiders outsiders
	fitness   *fitnessWatch
	misfits   func() []string // members.misfits
	cutOff    cutOff
	catchUp   catchUp
	password  *passwordFiles
	policies  *policyPeers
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
		return fmt.Errorf("%w: the node is in no cluster yet: %s%s", errNotReady, why, h.misfit())
	case h.replicas.founding.mistake() != "":
		return errMistaken
	case len(t.Shards()) == 0:
		return fmt.Errorf("%w: the cluster has no shards yet", errNotReady)
	}
	if f := h.fitness.failure(); f != nil {
		return fmt.Errorf("%w: %w", errFlush, f.Err)
	}
	if halted := h.replicas.halted(); len(halted) > 0 {
		return fmt.Errorf("%w: shard %d", errHalted, halted[0].shard)
	}
	if !h.catchUp.knewLeaders.Load() {
		if id, ok := h.unledShard(); ok && !h.servesTheRest() {
			return fmt.Errorf("%w: shard %d%s", errUnled, id, h.misfit())
		}
		h.catchUp.knewLeaders.Store(true)
	}
	if h.members.drained() {
		return errDrained
	}
	return h.cutOff.err()
}

// misfit returns a clause about a node that is refused for its version, or "". That may be why this node waits.
func (h *health) misfit() string {
	if texts := h.misfits(); len(texts) > 0 {
		return "; " + texts[0]
	}
	return ""
}

// leaderPatience is the time for which a restarted node waits for a shard without a leader. A first
// start waits for all shards, because scripts rely on that.
const leaderPatience = 5 * time.Second

// servesTheRest reports whether this node has waited long enough for all leaders, and knows some.
func (h *health) servesTheRest() bool {
	led := func(s placement.Shard) bool { leader, _ := h.leaders.Get(s.ID); return leader != "" }
	if !h.members.restarted || !slices.ContainsFunc(h.members.maps.Table().Shards(), led) {
		return false
	}
	h.catchUp.firstLeader.CompareAndSwap(nil, new(time.Now()))
	return time.Since(*h.catchUp.firstLeader.Load()) >= leaderPatience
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
