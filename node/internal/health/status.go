package health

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
	"millrace/node/internal/fitness"
	"millrace/node/internal/logwitness"
	"millrace/node/internal/members"
	"millrace/node/internal/space"
	"millrace/node/internal/subcommand"
	"millrace/node/placement"
	"millrace/resp"
)

// Status asks the leaders and replicas of all shards for their state, and lists the problems of the cluster.
func (h *Checker) Status(ctx context.Context) admin.Status {
	t := h.env.Members.Table()
	st := admin.Status{NodeID: h.env.Members.ID, ClusterID: t.ClusterID(), Version: h.env.Version, LeaderLocality: t.Map().Settings.LeaderLocality}
	var logs logwitness.Reports
	var asking sync.WaitGroup
	asking.Go(func() { logs = h.env.Logs.AskOthers(ctx, t) })
	found := make([]admin.Problems, len(h.env.Surveys))
	for i, survey := range h.env.Surveys {
		asking.Go(func() { found[i] = survey(ctx) })
	}
	var reports fitness.Reports
	asking.Go(func() { reports = h.env.Fitness.Survey(ctx) })
	st.Shards = h.env.Shards.ShardStatuses(ctx, t)
	asking.Wait()
	st.Nodes = h.nodeStatuses(t, st.Shards)
	problems := admin.Problems{}
	unled := unled(&st, h.env.Members.Peers.Connected)
	if unled != "" {
		problems.Add(admin.NoLeader, admin.OfCluster, "%s", unled)
	}
	h.ownProblems(unled != "", &problems)
	logs.Problems(&problems)
	if unled == "" { // otherwise that is the cause
		slices.Concat(logs, h.env.Logs.Own()).Unconfirmed(&problems)
	}
	problems = append(problems, slices.Concat(found...)...)
	advice := newAdvisor(&st, t)
	advice.problems(&problems)
	for i := range st.Shards {
		s := &st.Shards[i]
		shardProblems(s, t, h.env.Members.ID, logs, &problems)
		if !advice.explains(s) {
			copyProblems(s, len(wantedNodes(t, s.ID)), t.Map(), &problems)
		}
		if s.Cut > 0 {
			problems.Add(admin.ShardWaits, admin.OfShard(s.ID), "shard %d is to be split at slot %d", s.ID, s.Cut)
		}
		crowdProblems(s, t.Map(), &problems)
		loadProblems(s, t.Map(), &problems)
		intentProblems(s, &problems)
		for _, text := range s.Stalls {
			problems.Add(admin.ScriptsOverBudget, admin.OfShard(s.ID), "shard %d: %s", s.ID, text)
		}
	}
	timeProblems(st.Shards, &problems)
	awayProblems(st.Shards, t.Map(), &problems)
	h.env.Space.HeldProblems(st.Shards, &problems)
	space.HeldUserProblems(t.Map().Users, h.env.Space.FullestPercent(), &problems)
	h.mapProblems(t, st.Nodes, &problems)
	fitnessProblems(reports, st.Nodes, &problems)
	for _, survey := range h.env.LastSurveys {
		survey(ctx, &problems)
	}
	if st.Archive = h.env.Archive(); st.Archive != nil && st.Archive.Behind {
		problems.Add(admin.ArchiveBehind, admin.OfCluster, "the archive is %v behind", st.Archive.Lag())
	}
	outageProblems(reports, &problems)
	if slices.ContainsFunc(problems, func(p admin.Problem) bool { return p.Code == admin.ClusterMistaken.Code }) { // more nodes would not help
		problems = slices.DeleteFunc(problems, func(p admin.Problem) bool { return p.Code == admin.FewReplicas.Code })
	}
	if why := h.env.Refusal(); why != "" { // this node's view of the others would only mislead
		problems = nil
		problems.Add(admin.NotReady.WithRemedy("keep this directory until the cluster is healthy"), admin.OfNode(h.env.Members.ID), "this node: %s", why)
	} else if h.env.Logs.Own().InConflict(h.env.Members.ID, placement.MetaShard) {
		// This node's map is not the cluster's, so all advice that rests on it would mislead.
		problems = nil
		logs.Problems(&problems)
		h.ownProblems(true, &problems)
	}
	slices.SortStableFunc(problems, func(a, b admin.Problem) int { return cmp.Compare(a.Severity.Rank(), b.Severity.Rank()) })
	st.Problems, st.Healthy = problems, problems.Healthy()
	return st
}

// statusTimeout limits the questions of a status that a client has asked for.
const statusTimeout = 4 * time.Second

// StatusInTime is status within statusTimeout.
func (h *Checker) StatusInTime(ctx context.Context) admin.Status {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	return h.Status(ctx)
}

// ShowStatus runs MILLRACE STATUS. It answers the JSON of the page /status.
func (h *Checker) ShowStatus(ctx context.Context, _ []string) resp.Value {
	return subcommand.Reply(h.StatusInTime(ctx), nil)
}

// KnownProblems returns the problems that this node knows without asking another one.
func (h *Checker) KnownProblems() (problems admin.Problems) {
	h.ownProblems(false, &problems)
	t := h.env.Members.Table()
	h.mapProblems(t, h.nodeStatuses(t, nil), &problems)
	return problems
}

// mapProblems adds the problems that the cluster map and gossip show.
func (h *Checker) mapProblems(t *placement.Table, nodes []admin.NodeStatus, to *admin.Problems) {
	for i := range nodes {
		nodeProblems(&nodes[i], to)
	}
	fewReplicas(t.Map(), to)
	if t.ClusterID() != "" && t.Map().LevelBlocker() == nil {
		to.Add(admin.UpgradeOpen, admin.OfCluster, "all nodes serve a higher feature level than the active one, %d", t.Map().Level)
	}
	for _, text := range h.env.Members.Misfits() {
		to.Add(admin.LinkBroken.WithRemedy("docs/how-to/upgrade.md says which versions work together"), admin.OfCluster, "%s", text)
	}
	if t.Map().Settings.MovesPaused {
		to.Add(admin.MovesPaused, admin.OfCluster, "moves are paused, so new replicas wait for their copies")
	}
	for _, id := range h.env.Members.OtherSecrets() {
		to.Add(admin.OtherSecrets, admin.OfNode(id), "node %.8s has read other cluster secrets than this node", id)
	}
}

// unled returns which shards have no leader and which nodes are missing, in one sentence for all shards,
// or "" if all have a leader. A node without a connection is missing, because gossip needs seconds to notice its end.
func unled(st *admin.Status, connected func(id string) bool) string {
	var shards, missing []string
	for i := range st.Shards {
		if s := &st.Shards[i]; s.Leader == "" {
			shards = append(shards, s.Name())
		}
	}
	for i := range st.Nodes {
		if n := &st.Nodes[i]; !n.Alive || n.ID != st.NodeID && !connected(n.ID) {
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
func (h *Checker) ownProblems(unled bool, to *admin.Problems) {
	if err := h.Ready(); err != nil && !errors.Is(err, errDrained) && !errors.Is(err, errHalted) && !errors.Is(err, errMistaken) && !(unled && errors.Is(err, errUnled)) {
		to.Add(admin.NotReady, admin.OfNode(h.env.Members.ID), "this node: %v", err)
	}
	if id, ok := h.unledShard(); ok && !unled && h.catchUp.knewLeaders.Load() {
		to.Add(admin.NoLeader, admin.OfShard(id), "this node knows no leader of shard %d", id)
	}
	logs := h.env.Logs.Own()
	logs.Problems(to)
	for _, s := range h.env.Replicas.Halted() {
		if !logs.InConflict(h.env.Members.ID, s.Shard) {
			to.Add(admin.ShardHalted, admin.OfShard(s.Shard), "this node: shard %d has halted: %v", s.Shard, s.Reason)
		}
	}
	if h.env.Space.NearlyFull() {
		to.Add(admin.DiskFull, admin.OfNode(h.env.Members.ID), "this node: its disk is nearly full, %d bytes are free", h.env.Space.FreeBytes())
	}
	for _, check := range h.env.OwnChecks {
		check(to)
	}
	expired, expiring := h.env.Certificates(time.Now())
	for _, text := range expired {
		to.Add(admin.CertificateEnded, admin.OfNode(h.env.Members.ID), "this node: %s", text)
	}
	for _, text := range expiring {
		to.Add(admin.CertificateEnding, admin.OfNode(h.env.Members.ID), "this node: %s", text)
	}
}

// nodeStatuses returns the nodes of the map.
func (h *Checker) nodeStatuses(t *placement.Table, shards []admin.ShardStatus) []admin.NodeStatus {
	out := []admin.NodeStatus{}
	for _, node := range t.Nodes() {
		ns := admin.NodeStatus{
			ID: node.ID, ClientAddr: node.ClientAddr, ClientTLSAddr: node.ClientTLSAddr, PeerAddr: node.PeerAddr, HTTPAddr: node.HTTPAddr,
			State: node.State.String(), Drained: node.Drained, Locality: node.Locality, Release: node.Release, Alive: h.env.Members.Alive(node.ID),
		}
		var d placement.Disk
		if node.ID == h.env.Members.ID {
			d = h.env.Space.Usage()
		} else if m, ok := h.env.Members.Gossip.Lookup(node.ID); ok && m.Alive {
			d, ns.DiskLow = members.DiskOf(&m.Meta), m.Meta.Full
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
		if out[i].State != placement.Active.String() {
			out[i].WaitsFor = waitsFor(out[i].ID, out, shards)
		}
	}
	return out
}

// nodeProblems adds the problems of a node, apart from those of the advisor.
func nodeProblems(ns *admin.NodeStatus, to *admin.Problems) {
	if ns.DiskLow {
		to.Add(admin.DiskFull, admin.OfNode(ns.ID), "node %.8s: its disk is nearly full", ns.ID)
	}
	if ns.Drained {
		to.Add(admin.NodeDrained, admin.OfNode(ns.ID), "node %.8s is drained, so it leads nothing", ns.ID)
	}
}

// shardProblems adds how a shard differs from a healthy one. self is this node. The advisor has the
// replicas that are silent or missing.
func shardProblems(s *admin.ShardStatus, t *placement.Table, self string, logs logwitness.Reports, to *admin.Problems) {
	if s.Leader == "" {
		return // nobody knows which replicas there are; see unled
	}
	for _, r := range s.Replicas {
		switch {
		case r.Halted && r.Node == self: // ownProblems has it, with the reason
		case r.Halted && logs.InConflict(r.Node, s.ID): // the report of its node has it
		case r.Halted:
			to.Add(admin.ShardHalted, admin.OfShard(s.ID), "shard %d has halted on node %.8s; the status of that node says why", s.ID, r.Node)
		case !r.Reached && (!r.Voter || slices.Contains(t.Replicas(placement.MetaShard), r.Node)):
		case !r.Reached: // this node's map lacks that node
			to.Add(admin.ReplicaSilent, admin.OfShard(s.ID), "shard %d: the replica on %.8s does not answer", s.ID, r.Node)
		case r.Setback.Refusal != "":
			to.Add(admin.ReplicaRefused, admin.OfShard(s.ID), "shard %d: the replica on %.8s cannot catch up: %s", s.ID, r.Node, r.Setback.Refusal)
		case r.Setback.Copies > 1:
			to.Add(admin.ReplicaRecopied, admin.OfShard(s.ID), "shard %d was sent to %.8s %d times, and that replica has not caught up", s.ID, r.Node, r.Setback.Copies)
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

// OldIntent is the age from which an open intent is a problem. An election delays one by a few seconds.
const OldIntent = 30 * time.Second

// intentProblems adds that a shard has an intent that does not end.
func intentProblems(s *admin.ShardStatus, to *admin.Problems) {
	if age := time.Duration(s.OldestIntentMS) * time.Millisecond; age >= OldIntent {
		to.Add(admin.IntentOld, admin.OfShard(s.ID), "shard %d has %d open intents, the oldest for %v", s.ID, s.OpenIntents, age.Round(time.Second))
	}
}

// fewReplicas adds that the map gives a shard fewer replicas than the setting. That is a notice in a cluster
// that never was larger, and otherwise a warning.
func fewReplicas(m *placement.Map, to *admin.Problems) {
	few, k := fewest(m.Shards), admin.FewReplicas
	if few == 0 || few >= m.Settings.Replicas {
		return
	}
	if few < m.RequiredCopies() {
		k.Severity = admin.Warning
		if nodes := len(m.Active()); nodes < m.RequiredCopies() {
			k.Remedy += fmt.Sprintf(". To keep fewer copies on purpose, run millrace cluster set replicas %d --allow-fewer-replicas", nodes)
		} else {
			k.Remedy = "the cluster has the nodes for more; they get their replicas unless they are drained or unreachable"
		}
	}
	to.Add(k, admin.OfCluster, "there are shards with %d of %d replicas", few, m.Settings.Replicas)
}

// fewest returns the least number of replicas that the map gives a shard, or 0 without shards.
func fewest(shards []placement.Shard) int {
	few := 0
	for i := range shards {
		if n := len(shards[i].Replicas); few == 0 || n < few {
			few = n
		}
	}
	return few
}

// copyProblems adds that replicas of a shard still lack their copy or their vote. wanted is the number of nodes
// that the map gives a replica. Votes matter because a write is acknowledged without the replicas that have none.
func copyProblems(s *admin.ShardStatus, wanted int, m *placement.Map, to *admin.Problems) {
	if s.Leader == "" {
		return // nobody knows which replicas there are; see unled
	}
	if n := complete(s); s.ID != placement.MetaShard && n < min(wanted, len(s.Replicas), m.Settings.Replicas) {
		to.Add(admin.ReplicaMissing, admin.OfShard(s.ID), "shard %d: only %d of its replicas have their copy", s.ID, n)
		return
	}
	voters := 0
	for _, r := range s.Replicas {
		if r.Voter {
			voters++
		}
	}
	if want := m.RequiredVoters(s.ID); voters < want {
		to.Add(admin.ReplicaMissing, admin.OfShard(s.ID), "%s has %d of %d voters", s.Name(), voters, want)
	}
}

// complete returns the number of replicas that have their copy. The second of two replicas has it without a vote.
func complete(s *admin.ShardStatus) (n int) {
	for _, r := range s.Replicas {
		if hasCopy(&r) {
			n++
		}
	}
	return n
}

func hasCopy(r *admin.ReplicaStatus) bool {
	return r.Voter || r.Applied > 0 && r.Lag <= admin.HealthyLag
}
