package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/base/wake"
	"millrace/internal/protocol/call"
	"millrace/node/datadir"
	"millrace/node/internal/gate"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/members"
	"millrace/node/internal/password"
	"millrace/node/internal/peer"
	"millrace/node/internal/replicas"
	"millrace/node/machine"
	"millrace/node/placement"
	"millrace/shard"
)

const (
	// mapCommitTimeout is the time in which followers learn that a change of the map is
	// committed, if no other change follows. It is short, because every node routes by its
	// own replica of the map.
	mapCommitTimeout = 250 * time.Millisecond
	// metaEager is the time between two attempts to join or create a cluster. metaSettled is
	// the time between two checks of this node's addresses in the map.
	metaEager   = 250 * time.Millisecond
	metaSettled = 5 * time.Second
	// mapFlushDelay is the time after which a change of the map is flushed. After a crash, a node has only
	// the flushed map, with its users and passwords, until it hears from a leader of the meta group.
	// hosting.flushMap says which steps cannot wait for it.
	mapFlushDelay = time.Second
)

// metaGroup is this node's part in the meta group. It owns the replica of shard 0, brings
// this node into a cluster, and runs the controller while this node leads the group.
type metaGroup struct {
	id         string // of this node
	cfg        *Config
	log        *slog.Logger
	members    *members.Roster
	gate       *gate.Gate
	replicas   *replicas.Set
	disks      *disks
	hosting    *hosting
	caller     *leadercall.Caller
	upgrades   *upgrades
	passwords  *password.History
	machine    *placement.Machine
	controller *placement.Controller

	wake     wake.Signal // signalled when the map or the leader has changed
	lastWhy  string      // the last logged reason for being in no cluster; owned by run
	compared bool        // the settings of this node have been compared with the cluster's; owned by run
	created  bool        // this process has started the group; owned by run
	unled    time.Time   // since when the group has no leader, as seen from here; zero if it has one; owned by run
}

// start starts this node's replica of the meta group from its state on disk. The
// replica of an empty node has no voters: it waits until this node creates a cluster or
// is added to one.
func (m *metaGroup) start() error {
	if err := m.machine.Load(); errors.Is(err, level.ErrMisfit) {
		return err
	} else if err != nil {
		return datadir.Corrupt(err)
	}
	m.machine.OnChange(func(cur *placement.Map) {
		m.passwords.See(cur)
		m.gate.Learn(cur)
		m.members.Maps.Publish(cur)
		m.disks.state.Flusher.Within(mapFlushDelay)
		m.members.Peers.SetSnapshotRate(cur.Settings.SnapshotRate())
		m.hosting.notify()
		m.controller.Wake()
		m.notify()
	})
	return m.open(false)
}

// open starts the replica. If create is set and the replica has no state yet, it becomes
// the only voter of a new group.
func (m *metaGroup) open(create bool) error {
	cfg := m.hosting.config(placement.MetaShard, placement.MetaSlot, placement.MetaSlot, machine.Meta(m.machine))
	cfg.Timing.CommitTimeout = mapCommitTimeout
	if create {
		cfg.Founders = []string{m.id}
	}
	s, err := shard.Open(cfg)
	if err != nil {
		return fmt.Errorf("open the meta group: %w", err)
	}
	m.replicas.Put(placement.MetaShard, s)
	return nil
}

// notify makes run take its next step soon. It does not block.
func (m *metaGroup) notify() { m.wake.Send() }

// leads reports whether this node believes that it leads the meta group.
func (m *metaGroup) leads() bool {
	s := m.replicas.Get(placement.MetaShard)
	return s != nil && s.Status().Leader == m.id
}

// run joins or creates a cluster, keeps this node's addresses in the map up to date, and
// runs the controller while this node leads the meta group. It returns an error if this
// node cannot go on, and nil when ctx ends.
func (m *metaGroup) run(ctx context.Context) error {
	var (
		stop context.CancelFunc
		done chan struct{}
	)
	halt := func() {
		if stop != nil {
			stop()
			<-done
			stop = nil
		}
	}
	defer halt()
	t := time.NewTimer(0)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.wake:
		case <-t.C:
		}
		if m.leads() && stop == nil {
			cctx, cancel := context.WithCancel(ctx)
			stop, done = cancel, make(chan struct{})
			ended := done
			go func() { // halt waits for it
				defer close(ended)
				m.controller.Run(cctx)
			}()
		} else if !m.leads() {
			halt()
		}
		settled, err := m.step(ctx)
		if err != nil {
			return err
		}
		wait := metaEager
		if settled {
			wait = metaSettled
		}
		t.Reset(wait)
	}
}

// step takes the next step towards a cluster:
//
//  1. A node with a map makes sure that the map has its addresses, and is settled.
//  2. A node that was in a cluster, but has no map, waits for its log or the other nodes.
//  3. A node that leads a meta group without a map creates the cluster in it.
//  4. A node that is about to lead a new meta group waits for its own election.
//  5. Any other node asks around, and creates or joins a cluster, or waits.
//
// Before that, a node that was in a cluster makes sure that it still is, and that its version serves the
// cluster's feature level.
//
// settled reports whether the node is in the map under its addresses. An error ends the
// node.
func (m *metaGroup) step(ctx context.Context) (settled bool, err error) {
	cur := m.machine.Map()
	if m.members.Dir.ClusterID() != "" {
		if err := m.checkStanding(ctx, cur); err != nil {
			return false, err
		}
	}
	if err := m.checkLevel(cur); err != nil {
		return false, err
	}
	switch {
	case cur != nil:
		if err := m.members.Dir.Adopt(cur, m.disks.raise); err != nil {
			return false, err
		}
		if err := m.replicas.Founding.See(cur); err != nil {
			return false, err
		}
		m.members.Announce()
		if !m.compared {
			m.compared = true
			m.compareSettings(cur.Settings)
		}
		if m.placed(cur) {
			m.autoFinalize(ctx, cur)
			return m.unled.IsZero(), nil
		}
		return false, m.attempt(m.join(ctx, cur.ClusterID))
	case m.members.Dir.ClusterID() != "":
		return false, m.checkLost()
	case m.leads():
		// This process, or an earlier one that was killed here, has started the meta group,
		// but no cluster is in it yet.
		return false, m.attempt(m.propose(ctx, m.foundArgv()))
	case !m.creating():
		return false, m.decide(ctx)
	}
	return false, nil
}

// checkLost returns an error if the cluster's map is lost: this node was in a cluster,
// leads the meta group, and has applied all of its log, but has no map.
func (m *metaGroup) checkLost() error {
	st := m.replicas.Get(placement.MetaShard).Status()
	if !st.Ready || st.Leader != m.id || m.machine.Map() != nil {
		return nil
	}
	return datadir.Corrupt(fmt.Errorf("%s belongs to a node of cluster %.8s, but the cluster's map is gone", m.cfg.DataDir, m.members.Dir.ClusterID()))
}

// creating reports whether this node has started the meta group, and only has to be elected
// as its one voter. An earlier process may have started it and been killed.
func (m *metaGroup) creating() bool {
	s := m.replicas.Get(placement.MetaShard)
	return m.created || s != nil && slices.Contains(s.Status().Voters, m.id)
}

// attempt logs err, the result of a step that is repeated soon, if it is not nil. It returns err if
// this version can never take the step.
func (m *metaGroup) attempt(err error) error {
	switch {
	case err == nil:
		m.lastWhy = ""
	case errors.Is(err, level.ErrMisfit):
		return err
	default:
		m.waiting(err.Error())
	}
	return nil
}

// waiting logs why this node is in no cluster yet. It logs the same reason only once.
func (m *metaGroup) waiting(why string) {
	m.members.WaitsFor.Store(&why)
	if why != m.lastWhy {
		m.lastWhy = why
		m.log.Info("not in a cluster yet", "why", why)
	}
}

// placed reports whether the map has this node with its present addresses and version.
func (m *metaGroup) placed(cur *placement.Map) bool {
	node, a := cur.Node(m.id), m.members.Addrs
	return node != nil && node.PeerAddr == a.Peer && node.ClientAddr == a.Client && node.GossipAddr == a.Gossip && node.HTTPAddr == a.HTTP &&
		node.ClientTLSAddr == a.ClientTLS && node.Levels == level.Served && node.Release == release() &&
		(node.Locality == m.cfg.Locality || cur.Level < level.Operations)
}

// decide greets every node that gossip reaches. From their answers, placement.Decide tells
// whether this node creates a cluster, joins one or waits.
func (m *metaGroup) decide(ctx context.Context) error {
	g := m.greeting()
	var misfit error
	for _, member := range m.members.Gossip.Members() {
		if member.ID == m.id || !member.Alive {
			continue
		}
		info, err := m.members.Hello(ctx, member.PeerAddr())
		if errors.Is(err, peer.ErrVersion) && member.Meta.InCluster {
			misfit = fmt.Errorf("%w: cannot join through node %.8s: %w", level.ErrMisfit, member.ID, err)
		}
		if err != nil {
			continue // Decide counts only the nodes that answer
		}
		g.Answers = append(g.Answers, placement.Answer{NodeID: info.NodeID, ClusterID: info.ClusterID, Expect: int(info.Expect), Lowest: info.Lowest})
	}
	reachesCluster := slices.ContainsFunc(g.Answers, func(a placement.Answer) bool { return a.ClusterID != "" })
	if misfit != nil && !reachesCluster {
		return misfit
	}
	m.members.Lowest.Store(g.Lowest())
	switch d := placement.Decide(g); d.Verdict {
	case placement.CreateCluster:
		m.log.Info("creating a cluster", "why", d.Why)
		return m.create()
	case placement.JoinCluster:
		return m.attempt(m.join(ctx, d.ClusterID))
	default:
		m.waiting(d.Why)
	}
	return nil
}

// create starts the meta group with this node as its only voter. Once this node is elected,
// step proposes the cluster itself.
func (m *metaGroup) create() error {
	if m.cfg.BootstrapExpect <= 1 {
		if err := m.replicas.Founding.Begin(); err != nil {
			return err
		}
	}
	s := m.replicas.Get(placement.MetaShard)
	m.replicas.Put(placement.MetaShard, nil)
	if err := s.Close(); err != nil {
		return err
	}
	m.created = true
	return m.open(true)
}

// greeting returns this node's own part of the input of placement.Decide.
func (m *metaGroup) greeting() placement.Greeting {
	return placement.Greeting{Self: m.id, Expect: m.cfg.BootstrapExpect, Seeds: m.namesOthers()}
}

// foundArgv returns the command that creates the cluster in the meta group.
func (m *metaGroup) foundArgv() []string {
	c := m.cfg
	return append([]string{"FOUND", datadir.RandomID(), fmt.Sprint(c.Shards), fmt.Sprint(c.Replicas), fmt.Sprint(c.BootstrapExpect)}, m.self()...)
}

// self returns this node's ID, addresses, levels and version, in the order that FOUND and NODE.JOIN
// expect.
func (m *metaGroup) self() []string {
	a := m.members.Addrs
	return []string{m.id, a.Peer, a.Client, a.Gossip, a.HTTP, a.ClientTLS, fmt.Sprint(level.Served.Min), fmt.Sprint(level.Served.Max), release(), m.cfg.Locality}
}

// join adds this node to the cluster's map, or changes its addresses there.
func (m *metaGroup) join(ctx context.Context, clusterID string) error {
	return m.propose(ctx, append([]string{"NODE.JOIN", clusterID}, m.self()...))
}

// propose runs a command on the leader of the meta group. It returns a refusal as an error, which is
// level.ErrMisfit if this version does not fit the cluster.
func (m *metaGroup) propose(ctx context.Context, argv []string) error {
	w := leadercall.Words(argv)
	if refusal, ok := placement.Check(w, m.members.Level()); !ok {
		return errors.New(string(refusal.Str))
	}
	reply, err := m.caller.Do(ctx, placement.MetaShard, call.Write, w...)
	if why, misfit := strings.CutPrefix(string(reply.Str), "MISFIT "); misfit && reply.IsErr() {
		return fmt.Errorf("%w: %s", level.ErrMisfit, why)
	}
	return err
}

// compareSettings warns of settings for a new cluster that this node was given, although its cluster
// exists and has others.
func (m *metaGroup) compareSettings(s placement.Settings) {
	if c := m.cfg; c.ShardsGiven && c.Shards != s.Shards {
		m.log.Warn("the setting shards is ignored, because the cluster exists", "given", c.Shards, "created_with", s.Shards)
	}
	if c := m.cfg; c.ReplicasGiven && c.Replicas != s.Replicas {
		m.log.Warn("the setting replicas is ignored, because the cluster exists: millrace cluster set replicas changes it", "given", c.Replicas, "cluster_has", s.Replicas)
	}
}

// autoFinalize finalizes an upgrade if the map cur says so, and this node leads the meta group.
func (m *metaGroup) autoFinalize(ctx context.Context, cur *placement.Map) {
	if !cur.AutoFinalize || !m.leads() || cur.LevelBlocker() != nil {
		return
	}
	if err := m.upgrades.finalize(ctx); err != nil {
		m.log.Warn("the upgrade is not finalized yet", "error", err) // the next step tries again
		return
	}
	m.log.Info("the upgrade is finalized", "level", m.machine.Map().Level)
}

// checkLevel returns an error if this version does not serve the feature level of the cluster. cur is
// this node's map, or nil. If the level rose while this node was running, its replica of the meta
// group has halted before it took the new map.
func (m *metaGroup) checkLevel(cur *placement.Map) error {
	if s := m.replicas.Get(placement.MetaShard); s != nil {
		if err := s.Halted(); errors.Is(err, level.ErrMisfit) {
			return err
		}
	}
	if cur == nil {
		return nil
	}
	return level.Check("the cluster", cur.Level, cur.Release)
}

// watchMembers passes gossip's hints on until ctx ends.
func (m *metaGroup) watchMembers(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.members.Gossip.Events():
			m.controller.Wake()
			m.notify()
		}
	}
}

// namesOthers reports whether --join names any node but this one.
func (m *metaGroup) namesOthers() bool {
	return slices.ContainsFunc(m.cfg.Join, func(addr string) bool { return !m.members.IsSelf(addr) })
}
