package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"millrace/admin"
	"millrace/placement"
)

// errNotReady is wrapped by the errors of Ready.
var errNotReady = errors.New("not ready")

// errDrained is wrapped by the error of Ready on a drained node. The cluster is healthy nevertheless.
var errDrained = fmt.Errorf("%w: the node is drained", errNotReady)

// errUnled is wrapped by the error of Ready until the node has known a leader of every shard.
var errUnled = fmt.Errorf("%w: a shard has no leader", errNotReady)

// errHalted is wrapped by the error of Ready while a replica of this node has halted.
var errHalted = fmt.Errorf("%w: a shard has halted", errNotReady)

// Ready returns nil when clients should use this node: it has the cluster's map, has once known a
// leader of every shard, has no halted replica, and is not drained. Otherwise the error says which of these is missing.
//
// A shard that loses its leader later leaves the node ready. All nodes would report that loss together, and a
// load balancer would then keep clients from the other shards too.
func (n *Node) Ready() error {
	t := n.maps.Table()
	switch {
	case n.draining.Load():
		return fmt.Errorf("%w: the node is stopping", errNotReady)
	case t.ClusterID() == "":
		why := "it looks for the other nodes"
		if w := n.waitsFor.Load(); w != nil {
			why = *w
		}
		if seeds := n.gossip.Unjoined(); len(seeds) > 0 {
			why += "; it cannot join " + strings.Join(seeds, ", ") + " (the log says why)"
		}
		return fmt.Errorf("%w: the node is in no cluster yet: %s", errNotReady, why)
	case len(t.Shards()) == 0:
		return fmt.Errorf("%w: the cluster has no shards yet", errNotReady)
	}
	if h := n.halted(); len(h) > 0 {
		return fmt.Errorf("%w: shard %d", errHalted, h[0].shard)
	}
	if !n.catchUp.knewLeaders.Load() {
		if id, ok := n.unledShard(); ok {
			return fmt.Errorf("%w: shard %d", errUnled, id)
		}
		n.catchUp.knewLeaders.Store(true)
	}
	if n.drained() {
		return errDrained
	}
	return nil
}

// unledShard returns the first shard of which this node knows no leader.
func (n *Node) unledShard() (id uint32, ok bool) {
	for _, s := range n.maps.Table().Shards() {
		if leader, _ := n.leaders.Get(s.ID); leader == "" {
			return s.ID, true
		}
	}
	return 0, false
}

// Status asks the leaders and replicas of all shards for their state, and lists everything
// that an operator should know.
func (n *Node) Status(ctx context.Context) admin.Status {
	t := n.maps.Table()
	st := admin.Status{NodeID: n.id, ClusterID: t.ClusterID(), Version: Version}
	st.Shards = n.shardStatuses(ctx, t)
	st.Nodes = n.nodeStatuses(t, st.Shards)
	problems := admin.Problems{}
	unled := unled(&st)
	if unled != "" {
		problems.Add(admin.NoLeader, admin.OfCluster, "%s", unled)
	}
	n.ownProblems(unled != "", &problems)
	for i := range st.Shards {
		s := &st.Shards[i]
		wanted := slices.DeleteFunc(slices.Clone(t.Replicas(s.ID)), func(id string) bool { return t.Node(id).State == placement.Dead })
		shardProblems(s, wanted, n.id, &problems)
		copyProblems(s, len(wanted), t.Map(), &problems)
		if s.Cut > 0 {
			problems.Add(admin.ShardWaits, admin.OfShard(s.ID), "shard %d is to be split at slot %d", s.ID, s.Cut)
		}
		if shard := t.ShardByID(s.ID); shard != nil && t.Map().Crowded(shard) {
			problems.Add(admin.ShardCrowded, admin.OfShard(s.ID), "shard %d has replicas in one place, and could be in more", s.ID)
		}
		loadProblems(s, t.Map(), &problems)
	}
	n.mapProblems(t, st.Nodes, &problems)
	n.mirrorProblems(ctx, &problems)
	if st.Archive = n.archive.status(n.clock.nowMS()); st.Archive != nil && st.Archive.Behind {
		problems.Add(admin.ArchiveBehind, admin.OfCluster, "the archive is %v behind", st.Archive.Lag())
	}
	slices.SortStableFunc(problems, func(a, b admin.Problem) int { return cmp.Compare(a.Severity.Rank(), b.Severity.Rank()) })
	st.Problems, st.Healthy = problems, problems.Healthy()
	return st
}

// mapProblems adds the problems that the cluster map and gossip show.
func (n *Node) mapProblems(t *placement.Table, nodes []admin.NodeStatus, to *admin.Problems) {
	for i := range nodes {
		nodeProblems(&nodes[i], to)
	}
	fewReplicas(t.Map(), to)
	if t.ClusterID() != "" && t.Map().LevelBlocker() == nil {
		to.Add(admin.UpgradeOpen, admin.OfCluster, "all nodes serve a higher feature level than the active one, %d", t.Map().Level)
	}
	if t.Map().Settings.MovesPaused {
		to.Add(admin.MovesPaused, admin.OfCluster, "moves are paused, so new replicas wait for their copies")
	}
	for _, id := range n.otherSecrets() {
		to.Add(admin.OtherSecrets, admin.OfNode(id), "node %.8s has read other cluster secrets than this node", id)
	}
}

// unled returns which shards have no leader and which nodes are missing, in one sentence for all shards,
// or "" if all have a leader.
func unled(st *admin.Status) string {
	var shards, missing []string
	for i := range st.Shards {
		if s := &st.Shards[i]; s.Leader == "" {
			shards = append(shards, s.Name())
		}
	}
	for i := range st.Nodes {
		if n := &st.Nodes[i]; !n.Alive {
			missing = append(missing, fmt.Sprintf("%.8s (%s)", n.ID, n.PeerAddr))
		}
	}
	which := strings.Join(shards, ", ")
	switch {
	case len(shards) == 0:
		return ""
	case len(shards) == len(st.Shards):
		which = "all shards and the cluster map"
	case len(shards) > maxNamed:
		which = fmt.Sprintf("%d of %d shards", len(shards), len(st.Shards))
	}
	if len(missing) == 0 {
		return fmt.Sprintf("no leader answers for %s, although this node reaches all %d nodes: an election may be under way", which, len(st.Nodes))
	}
	more, reached := "", len(st.Nodes)-len(missing)
	if len(missing) > maxNamed {
		more, missing = fmt.Sprintf(" and %d others", len(missing)-maxNamed), missing[:maxNamed]
	}
	return fmt.Sprintf("no leader answers for %s: this node reaches %d of %d nodes, and not %s%s", which, reached, len(st.Nodes), strings.Join(missing, ", "), more)
}

// maxNamed limits the shards or nodes that one problem names.
const maxNamed = 5

// ownProblems adds the problems of this node. unled says that shards without a leader are listed already.
func (n *Node) ownProblems(unled bool, to *admin.Problems) {
	if err := n.Ready(); err != nil && !errors.Is(err, errDrained) && !errors.Is(err, errHalted) && !(unled && errors.Is(err, errUnled)) {
		to.Add(admin.NotReady, admin.OfNode(n.id), "this node: %v", err)
	}
	if id, ok := n.unledShard(); ok && !unled && n.catchUp.knewLeaders.Load() {
		to.Add(admin.NoLeader, admin.OfShard(id), "this node knows no leader of shard %d", id)
	}
	for _, h := range n.halted() {
		to.Add(admin.ShardHalted, admin.OfShard(h.shard), "this node: shard %d has halted: %v", h.shard, h.reason)
	}
	if n.space.low.Load() {
		to.Add(admin.DiskFull, admin.OfNode(n.id), "this node: its disk is nearly full, %d bytes are free", n.space.free.Load())
	}
	expired, expiring := n.certs.problems(time.Now())
	for _, text := range expired {
		to.Add(admin.CertificateEnded, admin.OfNode(n.id), "this node: %s", text)
	}
	for _, text := range expiring {
		to.Add(admin.CertificateEnding, admin.OfNode(n.id), "this node: %s", text)
	}
}

// nodeStatuses returns the nodes of the map.
func (n *Node) nodeStatuses(t *placement.Table, shards []admin.ShardStatus) []admin.NodeStatus {
	out := []admin.NodeStatus{}
	for _, node := range t.Nodes() {
		ns := admin.NodeStatus{
			ID: node.ID, ClientAddr: node.ClientAddr, ClientTLSAddr: node.ClientTLSAddr, PeerAddr: node.PeerAddr, HTTPAddr: node.HTTPAddr,
			State: node.State.String(), Drained: node.Drained, Locality: node.Locality, Release: node.Release, Alive: n.alive(node.ID),
		}
		var d placement.Disk
		if node.ID == n.id {
			d = n.space.disk()
		} else if m, ok := n.gossip.Lookup(node.ID); ok && m.Alive {
			d, ns.DiskLow = diskOf(&m.Meta), m.Meta.Full
		}
		ns.DiskBytes, ns.DiskUsedBytes = d.Total, d.Used
		for i := range shards {
			s := &shards[i]
			if s.ID == placement.MetaShard {
				ns.MetaVoter = s.Leader == "" || slices.ContainsFunc(s.Replicas, func(r admin.ReplicaStatus) bool { return r.Voter && r.Node == node.ID })
				continue
			}
			if s.Leader == node.ID {
				ns.Leads++
			}
			if s.Leader == "" || s.Has(node.ID) {
				ns.Replicas++
				ns.Bytes += s.Bytes
			}
		}
		out = append(out, ns)
	}
	for i := range out {
		if out[i].State == placement.Leaving.String() {
			out[i].WaitsFor = waitsFor(out[i].ID, out, shards)
		}
	}
	return out
}

// nodeProblems adds the problems of a node.
func nodeProblems(ns *admin.NodeStatus, to *admin.Problems) {
	switch {
	case ns.State == placement.Dead.String():
		to.Add(admin.NodeIsDead, admin.OfNode(ns.ID), "node %.8s is dead: other nodes get its replicas", ns.ID)
	case !ns.Alive:
		to.Add(admin.NodeUnreachable, admin.OfNode(ns.ID), "node %.8s: gossip does not reach it", ns.ID)
	}
	if ns.DiskLow {
		to.Add(admin.DiskFull, admin.OfNode(ns.ID), "node %.8s: its disk is nearly full", ns.ID)
	}
	if ns.Drained {
		to.Add(admin.NodeDrained, admin.OfNode(ns.ID), "node %.8s is drained, so it leads nothing", ns.ID)
	}
	if ns.State == placement.Leaving.String() {
		to.Add(admin.NodeLeaves, admin.OfNode(ns.ID), "node %.8s leaves the cluster, and %s", ns.ID, cmp.Or(ns.Needed(), "can be stopped"))
	}
}

// haltedShard is a shard whose replica on this node does nothing any more.
type haltedShard struct {
	shard  uint32
	reason error
}

// halted returns the halted shards of this node in order.
func (n *Node) halted() []haltedShard {
	var out []haltedShard
	for id, s := range n.replicas.all() {
		if err := s.Halted(); err != nil {
			out = append(out, haltedShard{id, err})
		}
	}
	slices.SortFunc(out, func(a, b haltedShard) int { return cmp.Compare(a.shard, b.shard) })
	return out
}

// shardProblems adds how a shard differs from a healthy one. wanted are the nodes that the map gives a
// replica, and self is this node.
func shardProblems(s *admin.ShardStatus, wanted []string, self string, to *admin.Problems) {
	if s.Leader == "" {
		return // nobody knows which replicas there are; see unled
	}
	for _, r := range s.Replicas {
		switch {
		case r.Halted && r.Node == self: // ownProblems has it, with the reason
		case r.Halted:
			to.Add(admin.ShardHalted, admin.OfShard(s.ID), "shard %d has halted on node %.8s; the status of that node says why", s.ID, r.Node)
		case !r.Reached:
			to.Add(admin.ReplicaSilent, admin.OfShard(s.ID), "shard %d: the replica on %.8s does not answer", s.ID, r.Node)
		case !r.Healthy():
			to.Add(admin.ReplicaBehind, admin.OfShard(s.ID), "shard %d: the replica on %.8s is %d records behind", s.ID, r.Node, r.Lag)
		}
		if r.DiffersAt > 0 {
			to.Add(admin.ReplicaDiffers, admin.OfShard(s.ID), "shard %d: the replica on %.8s has other data than the leader at record %d", s.ID, r.Node, r.DiffersAt)
		}
		if r.Snapshot != nil {
			to.Add(admin.ReplicaCopied, admin.OfShard(s.ID), "shard %d is copied to %.8s: %v", s.ID, r.Node, r.Snapshot)
		}
	}
	for _, id := range wanted {
		if !s.Has(id) {
			to.Add(admin.ReplicaMissing, admin.OfShard(s.ID), "shard %d: no replica on %.8s yet", s.ID, id)
		}
	}
}

// loadProblems adds that a shard should be split, unless the setting auto-split is off, or that a slot is too busy.
func loadProblems(s *admin.ShardStatus, m *placement.Map, to *admin.Problems) {
	if hot := placement.HotSlot(&s.Load); hot != "" {
		to.Add(admin.SlotHot, admin.OfShard(s.ID), "shard %d: %s", s.ID, hot)
	}
	shard := m.Shard(s.ID)
	if shard == nil || m.Settings.AutoSplit == placement.SplitOff {
		return
	}
	k := admin.ShardLarge
	switch at, why := m.SplitAdvice(shard, &placement.ShardStatus{Bytes: s.Bytes, Middle: s.Middle, Load: s.Load}); {
	case why != "" && m.Settings.AutoSplit == placement.SplitOn:
		k.Remedy = "it will be split, unless the cluster has 8 shards for each node"
		to.Add(k, admin.OfShard(s.ID), "shard %d %s", s.ID, why)
	case why != "":
		k.Remedy = fmt.Sprintf("millrace shard split %d --at %d divides it while clients use it", s.ID, at)
		to.Add(k, admin.OfShard(s.ID), "shard %d %s", s.ID, why)
	case s.Bytes > placement.LargeShard && s.Cut == 0:
		to.Add(k, admin.OfShard(s.ID), "shard %d has %d GiB, most of them in few slots", s.ID, s.Bytes>>30)
	}
}

// shardStatuses asks about all shards in parallel, the meta group included.
func (n *Node) shardStatuses(ctx context.Context, t *placement.Table) []admin.ShardStatus {
	if t.ClusterID() == "" {
		return []admin.ShardStatus{}
	}
	out := []admin.ShardStatus{{ID: placement.MetaShard}}
	for _, s := range t.Shards() {
		out = append(out, admin.ShardStatus{ID: s.ID, FirstSlot: int(s.First), LastSlot: int(s.Last), Preferred: s.Preferred, Cut: int(s.Cut), Pinned: s.Pinned})
	}
	var wg sync.WaitGroup
	for i := range out {
		wg.Go(func() {
			out[i].Replicas = []admin.ReplicaStatus{}
			st, err := n.placementStatus(ctx, out[i].ID)
			if err != nil {
				return // Leader stays empty: no leader answers
			}
			out[i].Middle, out[i].Load, out[i].Unsettled = st.Middle, st.Load, t.Map().Waits(out[i].ID, &st)
			out[i].Leader, out[i].Term, out[i].Commit, out[i].Bytes = st.Leader, st.Term, st.Commit, st.Bytes
			for _, r := range st.Servers {
				rs := admin.ReplicaStatus{Node: r.ID, Voter: r.Voter, Reached: r.Answered, Halted: r.Halted, DiffersAt: r.DiffersAt, Snapshot: r.Snapshot}
				if r.Answered {
					rs.Applied, rs.Lag = r.Applied, st.Commit-min(st.Commit, r.Applied)
				}
				out[i].Replicas = append(out[i].Replicas, rs)
			}
		})
	}
	wg.Wait()
	return out
}
