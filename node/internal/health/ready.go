package health

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"millrace/admin"
	"millrace/node/internal/fitness"
	"millrace/node/internal/logwitness"
	"millrace/node/internal/members"
	"millrace/node/internal/replicas"
	"millrace/node/internal/shardclient"
	"millrace/node/internal/space"
	"millrace/node/internal/subcommand"
	"millrace/node/placement"
	"millrace/resp"
)

// ErrNotReady is wrapped by the errors of Ready.
var ErrNotReady = errors.New("not ready")

// errDrained is wrapped by the error of Ready on a drained node. The cluster is healthy nevertheless.
var errDrained = fmt.Errorf("%w: the node is drained", ErrNotReady)

// errUnled is wrapped by the error of Ready until the node has known a leader of every shard.
var errUnled = fmt.Errorf("%w: a shard has no leader", ErrNotReady)

// errHalted is wrapped by the error of Ready while a replica of this node has halted.
var errHalted = fmt.Errorf("%w: a shard has halted", ErrNotReady)

// errFlush is wrapped by the error of Ready while the flushes of this node fail.
var errFlush = fmt.Errorf("%w: the node cannot write to its disk", ErrNotReady)

// Env is what a Checker knows of its node. The other subsystems report their problems through its functions,
// and a status lists those in the same order.
type Env struct {
	Version  string // of this build
	Members  *members.Roster
	Replicas *replicas.Set
	Space    *space.Disk
	Leaders  *placement.Leaders
	Shards   *shardclient.Client
	Logs     *logwitness.Party
	Fitness  *fitness.Watch
	CutOff   *fitness.CutOff

	OwnChecks    []func(*admin.Problems)                      // add problems of this node, and read only memory
	Surveys      []func(context.Context) admin.Problems       // ask the other nodes, all at once
	LastSurveys  []func(context.Context, *admin.Problems)     // ask them one after the other, when the shards have answered
	Certificates func(now time.Time) (ended, ending []string) // describes this node's certificates
	Archive      func() *admin.ArchiveStatus                  // nil if no archive has reported
	Refusal      func() string                                // why the members do not admit this node, or ""
	Misfits      func() []string                              // the nodes that are refused for their versions
}

// Checker tells whether this node is ready, and lists the problems of the cluster.
type Checker struct {
	env     Env
	catchUp catchUp
}

// New returns the checker of a node that has yet to catch up.
func New(env Env) *Checker { return &Checker{env: env} }

// Ready returns nil if clients should use this node, and otherwise why not.
func (h *Checker) Ready() error {
	t := h.env.Members.Table()
	switch {
	case h.env.Members.Draining.Load():
		return fmt.Errorf("%w: the node is stopping", ErrNotReady)
	case t.ClusterID() == "":
		why := "it looks for the other nodes"
		if w := h.env.Members.WaitsFor.Load(); w != nil {
			why = *w
		}
		if seeds := h.env.Members.Gossip.Unjoined(); len(seeds) > 0 {
			why += "; it cannot join " + strings.Join(seeds, ", ") + " (the log says why)"
		}
		return fmt.Errorf("%w: the node is in no cluster yet: %s%s", ErrNotReady, why, h.misfit())
	case h.env.Replicas.Founding.Mistake() != "":
		return errMistaken
	case len(t.Shards()) == 0:
		return fmt.Errorf("%w: the cluster has no shards yet", ErrNotReady)
	}
	if err := h.env.Fitness.Failure(); err != nil {
		return fmt.Errorf("%w: %w", errFlush, err)
	}
	if halted := h.env.Replicas.Halted(); len(halted) > 0 {
		return fmt.Errorf("%w: shard %d", errHalted, halted[0].Shard)
	}
	if !h.catchUp.knewLeaders.Load() {
		if id, ok := h.unledShard(); ok && !h.servesTheRest() {
			return fmt.Errorf("%w: shard %d%s", errUnled, id, h.misfit())
		}
		h.catchUp.knewLeaders.Store(true)
	}
	if h.env.Members.Drained() {
		return errDrained
	}
	if why := h.env.CutOff.Reason(); why != "" {
		return fmt.Errorf("%w: %s", ErrNotReady, why)
	}
	return nil
}

// Faulty reports whether a fault of this node is to blame for unready, a result of Ready, or keeps it from its clients otherwise.
func (h *Checker) Faulty(unready error) bool {
	return errors.Is(unready, errHalted) || errors.Is(unready, errFlush) || h.env.CutOff.Reason() != ""
}

// misfit returns a clause about a node that is refused for its version, or "". That may be why this node waits.
func (h *Checker) misfit() string {
	if texts := h.env.Misfits(); len(texts) > 0 {
		return "; " + texts[0]
	}
	return ""
}

// leaderPatience is the time for which a restarted node waits for a shard without a leader. A first
// start waits for all shards, because scripts rely on that.
const leaderPatience = 5 * time.Second

// servesTheRest reports whether this node has waited long enough for all leaders, and knows some.
func (h *Checker) servesTheRest() bool {
	led := func(s placement.Shard) bool { leader, _ := h.env.Leaders.Get(s.ID); return leader != "" }
	if !h.env.Members.Restarted || !slices.ContainsFunc(h.env.Members.Table().Shards(), led) {
		return false
	}
	h.catchUp.firstLeader.CompareAndSwap(nil, new(time.Now()))
	return time.Since(*h.catchUp.firstLeader.Load()) >= leaderPatience
}

// unledShard returns the first shard of which this node knows no leader.
func (h *Checker) unledShard() (id uint32, ok bool) {
	for _, s := range h.env.Members.Table().Shards() {
		if leader, _ := h.env.Leaders.Get(s.ID); leader == "" {
			return s.ID, true
		}
	}
	return 0, false
}

// ShowReady runs MILLRACE READY. It answers true, or the reason why not.
func (h *Checker) ShowReady(_ context.Context, _ []string) resp.Value {
	return subcommand.Reply(true, h.Ready())
}

// errMistaken is wrapped by the error of Ready while the node refuses writes because it has founded its cluster by mistake.
var errMistaken = fmt.Errorf("%w: it has founded a cluster by mistake", ErrNotReady)
