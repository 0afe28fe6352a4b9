package gate

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/node/internal/founding"
	"millrace/node/internal/gossip"
	"millrace/node/internal/logwitness"
	"millrace/node/internal/members"
	"millrace/node/internal/membership"
	"millrace/node/internal/peer"
	"millrace/node/internal/replicas"
	"millrace/node/placement"
)

// maxExamined bounds the claimants of gossip that are examined at once.
const maxExamined = 8

// Gate collects the facts on which package membership decides, for connections and for gossip. It implements peer.Gate.
// Any goroutine may use it.
type Gate struct {
	log       *slog.Logger
	members   *members.Roster
	logs      *logwitness.Party
	replicas  *replicas.Set
	founding  *founding.Guard
	deadAfter time.Duration

	mu        sync.Mutex
	newest    *placement.Map       // guarded by mu, like all below; see Learn
	ledAt     time.Time            // when Led has last found a leader, or the start
	vouched   map[string]string    // by node ID, a gossip address that a meeting has confirmed
	sightings membership.Sightings // the processes that this node has refused
	refusal   *membership.Meeting  // the last one in which a node that this one believes has refused it
}

// New returns a gate that knows no map yet. deadAfter is the setting dead-after.
func New(ms *members.Roster, rs *replicas.Set, logs *logwitness.Party, deadAfter time.Duration, log *slog.Logger) *Gate {
	return &Gate{
		log: log, members: ms, logs: logs, replicas: rs, founding: rs.Founding, deadAfter: deadAfter,
		newest: new(placement.Map), ledAt: time.Now(), vouched: make(map[string]string),
	}
}

// Learn takes a map of the cluster, unless it has a later one. The map is this node's own, or that of a member while this node
// has no leader: otherwise a leader that has moved might never be admitted.
func (g *Gate) Learn(m *placement.Map) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if m == nil || m.Version < g.newest.Version {
		return
	}
	maps.DeleteFunc(g.vouched, func(id, _ string) bool { return members.PeerAddrIn(m, id) != members.PeerAddrIn(g.newest, id) })
	g.newest = m
}

// known returns the latest map that Learn has got.
func (g *Gate) known() *placement.Map {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.newest
}

// Led reports whether this node follows a leader of the meta group, or leads it. The node asks every few seconds.
func (g *Gate) Led() bool {
	if s := g.replicas.Get(placement.MetaShard); s == nil || s.Probe().Leader == "" {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ledAt = time.Now()
	return true
}

// Claim implements peer.Gate.
func (g *Gate) Claim(node string) membership.Claim {
	ms, m := g.members, g.known()
	listedAt := members.PeerAddrIn(m, ms.ID)
	return membership.Claim{
		Address: ms.Addrs.Peer, Listed: listedAt != "", Settled: listedAt == ms.Addrs.Peer, Version: m.Version, Led: g.Led() && g.logs.MapConfirmed(),
		YouAt: members.PeerAddrIn(m, node), Yours: g.logs.Tell(node).Yours,
	}
}

// Examine implements peer.Gate.
func (g *Gate) Examine(ctx context.Context, who peer.Caller, own, theirs membership.Claim) membership.Findings {
	m := g.known()
	f := membership.Findings{Behind: g.logs.Lacks(theirs.Yours), Removed: members.IsRemoved(m, who.Node), Connected: who.Connected}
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
func (g *Gate) hasRival(ctx context.Context, who peer.Caller, addr string) bool {
	info, err := g.members.Hello(ctx, addr)
	return err == nil && info.NodeID == who.Node && info.Run != who.Run
}

// absence describes a member that does not answer at its address.
func (g *Gate) absence(node string, formerAddress bool) membership.Absence {
	ms, up := g.members, time.Since(g.members.Started)
	a := membership.Absence{DeadAfter: g.deadAfter, FormerAddress: formerAddress, JudgeMoved: ms.Moved && !g.logs.Heard(node), JudgeUp: up}
	switch m, met := ms.Gossip.Lookup(node); {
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
func (g *Gate) Met(m membership.Meeting) (holds func() bool) {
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
	wasRemoved := members.IsRemoved(g.known(), m.Node)
	return func() bool { // otherwise the two nodes meet again
		now := g.known()
		at := members.PeerAddrIn(now, m.Node)
		twinHasWon := at != m.Own.YouAt && at != m.Theirs.Address
		return !twinHasWon && members.IsRemoved(now, m.Node) == wasRemoved
	}
}

// heed takes the verdict of another node on this one.
func (g *Gate) heed(m membership.Meeting) {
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

// Refused returns the meeting in which a member has refused this node, or nil. A node that has a leader is evidently a member.
func (g *Gate) Refused() *membership.Meeting {
	led := g.Led()
	g.mu.Lock()
	defer g.mu.Unlock()
	if led {
		g.refusal = nil
	}
	return g.refusal
}

// Misdialled implements peer.Gate.
func (g *Gate) Misdialled(node, host string, search *membership.Search) {
	if placement.ValidID(node) {
		g.sightStranger(membership.Sighting{Node: node, Address: host, Misdialled: true}, search)
	}
}

// sightStranger notes a node of another cluster, which may show that this one was founded by mistake.
func (g *Gate) sightStranger(s membership.Sighting, search *membership.Search) {
	s.Standing = membership.Judge(membership.Facts{OtherCluster: true})
	g.founding.Weigh(s, search)
	g.sight(s)
}

// sight notes a process that was refused.
func (g *Gate) sight(s membership.Sighting) {
	g.mu.Lock()
	news := g.sightings.Add(s, time.Now())
	g.mu.Unlock()
	if news && !s.Misdialled { // package peer logs those, at a bounded rate
		g.log.Warn("a process that is no member was refused", "id", s.Node, "address", s.Address, "why", "it "+s.Standing.String())
	}
}

// AdmitsGossip implements gossip.Config.Admit. A copy must stay out of gossip, because its address would displace the member's.
func (g *Gate) AdmitsGossip(m gossip.Member) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	listed, at := g.newest.Node(m.ID), m.GossipAddr()
	return listed == nil || listed.GossipAddr == "" || listed.GossipAddr == at || g.vouched[m.ID] == at
}

// Watch meets the processes that gossip has found at new addresses, and notes strangers, until ctx ends.
func (g *Gate) Watch(ctx context.Context) error {
	var meetings errgroup.Group
	meetings.SetLimit(maxExamined)
	var busy sync.Map // the gossip addresses of the meetings that run
	for {
		select {
		case <-ctx.Done():
			return meetings.Wait()
		case s := <-g.members.Gossip.Strangers():
			g.sightStranger(membership.Sighting{Node: s.ID, Address: s.Addr, Seed: s.Seed}, nil)
		case m := <-g.members.Gossip.Claimants():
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
func (g *Gate) vouchFor(ctx context.Context, m gossip.Member) {
	if g.members.Peers.Meet(ctx, m.PeerAddr(), m.ID) != nil {
		return
	}
	g.mu.Lock()
	g.vouched[m.ID] = m.GossipAddr()
	g.mu.Unlock()
	_ = g.members.Gossip.Join(m) // after a failure, its next announcement gets in
}

// recent returns the processes that this node has refused lately.
func (g *Gate) recent() []membership.Sighting {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.sightings.List(time.Now())
}

// RefusedBecause returns why the members do not admit this node, or "".
func (g *Gate) RefusedBecause() string {
	m := g.Refused()
	if m == nil {
		return ""
	}
	why := fmt.Sprintf("node %.8s finds that this process %v", m.Node, m.Self())
	if m.Self() == membership.Outdated {
		why += fmt.Sprintf(", and waits for the member at %s. If that one is lost for good, start this one at its address, or wait for --dead-after", m.Theirs.YouAt)
	}
	return why
}
