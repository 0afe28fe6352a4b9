package node

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/node/internal/gossip"
	"millrace/node/internal/membership"
	"millrace/node/internal/peer"
	"millrace/node/placement"
)

// maxExamined bounds the claimants of gossip that are examined at once.
const maxExamined = 8

// gate collects the facts on which package membership decides, for connections and for gossip. It implements peer.Gate.
// Any goroutine may use it.
type gate struct {
	log       *slog.Logger
	members   *members
	logs      *logWitness
	replicas  *replicas
	founding  *founding
	deadAfter time.Duration

	mu        sync.Mutex
	newest    *placement.Map       // guarded by mu, like all below; see learn
	ledAt     time.Time            // when led has last found a leader, or the start
	vouched   map[string]string    // by node ID, a gossip address that a meeting has confirmed
	sightings membership.Sightings // the processes that this node has refused
	refusal   *membership.Meeting  // the last one in which a node that this one believes has refused it
}

func newGate(n *Node) *gate {
	return &gate{
		log: n.log, members: n.members, logs: n.logs, replicas: n.replicas, founding: n.replicas.founding, deadAfter: n.cfg.DeadAfter,
		newest: new(placement.Map), ledAt: time.Now(), vouched: make(map[string]string),
	}
}

// learn takes a map of the cluster, unless it has a later one. The map is this node's own, or that of a member while this node
// has no leader: otherwise a leader that has moved might never be admitted.
func (g *gate) learn(m *placement.Map) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if m == nil || m.Version < g.newest.Version {
		return
	}
	maps.DeleteFunc(g.vouched, func(id, _ string) bool { return peerAddrIn(m, id) != peerAddrIn(g.newest, id) })
	g.newest = m
}

// known returns the latest map that learn has got.
func (g *gate) known() *placement.Map {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.newest
}

// led reports whether this node follows a leader of the meta group, or leads it. metaGroup.run asks every few seconds.
func (g *gate) led() bool {
	if s := g.replicas.get(placement.MetaShard); s == nil || s.Probe().Leader == "" {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ledAt = time.Now()
	return true
}

func peerAddrIn(m *placement.Map, id string) string {
	if n := m.Node(id); n != nil {
		return n.PeerAddr
	}
	return ""
}

func isRemoved(m *placement.Map, id string) bool {
	n := m.Node(id)
	return n != nil && n.State == placement.Removed
}

// Claim implements peer.Gate.
func (g *gate) Claim(node string) membership.Claim {
	ms, m := g.members, g.known()
	listedAt := peerAddrIn(m, ms.id)
	return membership.Claim{
		Address: ms.addrs.Peer, Listed: listedAt != "", Settled: listedAt == ms.addrs.Peer, Version: m.Version, Led: g.led() && g.logs.mapConfirmed(),
		YouAt: peerAddrIn(m, node), Yours: g.logs.Tell(node).Yours,
	}
}

// Examine implements peer.Gate.
func (g *gate) Examine(ctx context.Context, who peer.Caller, own, theirs membership.Claim) membership.Findings {
	m := g.known()
	f := membership.Findings{Behind: g.logs.Lacks(theirs.Yours), Removed: isRemoved(m, who.Node), Connected: who.Connected}
	if !own.Misses(theirs) {
		// A clone of a machine has the same name. But a restart is far more common, and must not wait for a question.
		f.Rival = who.Replaces != "" && g.hasRival(ctx, who, own.YouAt)
		return f
	}
	twinCameFirst := who.Replaces != "" && who.Replaces != own.YouAt // and the map does not have its address yet
	f.Rival = g.hasRival(ctx, who, own.YouAt) || twinCameFirst && g.hasRival(ctx, who, who.Replaces)
	listed := m.Node(who.Node)
	f.FormerAddress = listed != nil && listed.FormerPeerAddr == theirs.Address
	f.GivenUp = g.absence(who.Node, f.FormerAddress).GivenUp()
	return f
}

// hasRival reports whether another process with the caller's ID answers at addr.
func (g *gate) hasRival(ctx context.Context, who peer.Caller, addr string) bool {
	info, err := g.members.hello(ctx, addr)
	return err == nil && info.NodeID == who.Node && info.Run != who.Run
}

// absence describes a member that does not answer at its address.
func (g *gate) absence(node string, formerAddress bool) membership.Absence {
	ms, up := g.members, time.Since(g.members.started)
	a := membership.Absence{DeadAfter: g.deadAfter, FormerAddress: formerAddress, JudgeMoved: ms.moved && !g.logs.Heard(node), JudgeUp: up}
	switch m, met := ms.gossip.Lookup(node); {
	case !met:
		a.Silent = up
	case !m.Alive:
		a.Silent = time.Since(m.Since)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	a.Unled = time.Since(g.ledAt)
	return a
}

// Met implements peer.Gate.
func (g *gate) Met(m membership.Meeting) (holds func() bool) {
	if s := m.Other(); s.Admitted() {
		g.mu.Lock()
		g.sightings.Admitted(m.Node, m.Theirs.Address)
		g.mu.Unlock()
	} else {
		g.sight(membership.Sighting{Node: m.Node, Address: m.Theirs.Address, Standing: s})
	}
	if m.Believed() {
		g.heed(m)
	}
	wasRemoved := isRemoved(g.known(), m.Node)
	return func() bool { // otherwise the two nodes meet again
		now := g.known()
		at := peerAddrIn(now, m.Node)
		twinHasWon := at != m.Own.YouAt && at != m.Theirs.Address
		return !twinHasWon && isRemoved(now, m.Node) == wasRemoved
	}
}

// heed takes the verdict of another node on this one.
func (g *gate) heed(m membership.Meeting) {
	self := m.Self()
	if self == membership.Outdated { // without this, two such directories could elect each other and start another history
		g.logs.NoteForgot("node " + m.Node[:min(8, len(m.Node))] + " remembers more of this node, at " + m.Theirs.YouAt)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if !self.Admitted() {
		g.refusal = &m
	} else if g.refusal != nil && g.refusal.Node == m.Node {
		g.refusal = nil
	}
}

// refused returns the meeting in which a member has refused this node, or nil. A node that has a leader is evidently a member.
func (g *gate) refused() *membership.Meeting {
	led := g.led()
	g.mu.Lock()
	defer g.mu.Unlock()
	if led {
		g.refusal = nil
	}
	return g.refusal
}

// Misdialled implements peer.Gate.
func (g *gate) Misdialled(node, host string, search *membership.Search) {
	if placement.ValidID(node) {
		g.sightStranger(membership.Sighting{Node: node, Address: host, Misdialled: true}, search)
	}
}

// sightStranger notes a node of another cluster, which may show that this one was founded by mistake.
func (g *gate) sightStranger(s membership.Sighting, search *membership.Search) {
	s.Standing = membership.Judge(membership.Facts{OtherCluster: true})
	g.founding.weigh(s, search)
	g.sight(s)
}

// sight notes a process that was refused.
func (g *gate) sight(s membership.Sighting) {
	g.mu.Lock()
	news := g.sightings.Add(s, time.Now())
	g.mu.Unlock()
	if news && !s.Misdialled { // package peer logs those, at a bounded rate
		g.log.Warn("a process that is no member was refused", "id", s.Node, "address", s.Address, "why", "it "+s.Standing.String())
	}
}

// admitsGossip implements gossip.Config.Admit. A copy must stay out of gossip, because its address would displace the member's.
func (g *gate) admitsGossip(m gossip.Member) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	listed, at := g.newest.Node(m.ID), m.GossipAddr()
	return listed == nil || listed.GossipAddr == "" || listed.GossipAddr == at || g.vouched[m.ID] == at
}

// watch meets the processes that gossip has found at new addresses, and notes strangers, until ctx ends.
func (g *gate) watch(ctx context.Context) error {
	var meetings errgroup.Group
	meetings.SetLimit(maxExamined)
	var busy sync.Map // the gossip addresses of the meetings that run
	for {
		select {
		case <-ctx.Done():
			return meetings.Wait()
		case s := <-g.members.gossip.Strangers():
			g.sightStranger(membership.Sighting{Node: s.ID, Address: s.Addr, Seed: s.Seed}, nil)
		case m := <-g.members.gossip.Claimants():
			if _, running := busy.LoadOrStore(m.GossipAddr(), true); !running {
				meetings.Go(func() error {
					defer busy.Delete(m.GossipAddr())
					g.vouchFor(ctx, m)
					return nil
				})
			}
		}
	}
}

// vouchFor lets a claimant into gossip if a meeting admits it. Most that fail are echoes of an address that a node has left.
func (g *gate) vouchFor(ctx context.Context, m gossip.Member) {
	if g.members.peers.Meet(ctx, m.PeerAddr(), m.ID) != nil {
		return
	}
	g.mu.Lock()
	g.vouched[m.ID] = m.GossipAddr()
	g.mu.Unlock()
	_ = g.members.gossip.Join(m) // after a failure, its next announcement gets in
}

// recent returns the processes that this node has refused lately.
func (g *gate) recent() []membership.Sighting {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.sightings.List(time.Now())
}
