package placement

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"millrace/internal/base/level"
)

// nodeOf makes an active node from its ID and its peer, client, gossip and HTTP addresses. The
// address for clients with TLS may follow, and then the levels that the node serves and its
// version. Without them it serves the first level. The last word is the locality. active is the active level.
func nodeOf(args []string, active uint8) Node {
	n := Node{ID: args[0], PeerAddr: args[1], ClientAddr: args[2], GossipAddr: args[3], HTTPAddr: args[4], State: Active}
	if len(args) > 5 {
		n.ClientTLSAddr = args[5]
	}
	n.Levels = level.Range{Min: 1, Max: 1}
	if len(args) > 8 {
		n.Levels, n.Release = level.Range{Min: levelOf(args[6]), Max: levelOf(args[7])}, args[8]
	}
	if len(args) > 9 && active >= level.Operations {
		n.Locality = args[9] // versions from before ignore this word
	}
	return n
}

// nodeJoin adds a node, or updates the addresses of a node that has already joined.
func nodeJoin(m *Map, args []string) (*Map, error) {
	if args[0] != m.ClusterID {
		return refuse("this is cluster %s, not %.40q", m.ClusterID, args[0])
	}
	node := nodeOf(args[1:], m.Level)
	old := m.Node(node.ID)
	forget := ""
	switch {
	case old == nil:
		if len(m.Nodes) >= MaxNodes {
			if forget = m.oldestRemoved(); forget == "" {
				return refuse("the cluster already has %d nodes, which is the limit", MaxNodes)
			}
		}
		for i := range m.Nodes {
			node.Joined = max(node.Joined, m.Nodes[i].Joined)
		}
		node.Joined++
	case old.State == Removed:
		return refuse("node %s has been removed from the cluster; start it with an empty data directory to join as a new node", node.ID)
	default:
		node.Joined, node.State, node.Drained, node.DrainedUntilMS = old.Joined, old.State, old.Drained, old.DrainedUntilMS
		node.FormerPeerAddr = old.FormerPeerAddr
		if old.PeerAddr != node.PeerAddr && m.Level >= level.FormerAddresses {
			node.FormerPeerAddr = old.PeerAddr
		}
	}
	if err := node.check(); err != nil {
		return refuse("%v", err)
	}
	if err := level.Refusal("the cluster", m.Level, m.Release, node.Levels, node.Release); err != nil {
		return nil, fmt.Errorf("MISFIT %s", strings.TrimPrefix(err.Error(), level.ErrMisfit.Error()+": "))
	}
	if old != nil && *old == node {
		return m, nil
	}
	m = m.next()
	if i, ok := m.nodeIndex(forget); ok {
		m.Nodes = slices.Delete(m.Nodes, i, i+1)
	}
	if i, ok := m.nodeIndex(node.ID); ok {
		m.Nodes[i] = node
	} else {
		m.Nodes = slices.Insert(m.Nodes, i, node)
	}
	return m, nil
}

// nodeDrain drains a node, or ends that. The preference for a leader moves to other replicas at
// once. Only one node may be drained at a time, because an operator is likely to stop it.
func nodeDrain(m *Map, args []string) (*Map, error) {
	drained := args[1] == "1"
	if !drained && args[1] != "0" {
		return refuse("%.40q is neither 0 nor 1", args[1])
	}
	return setDrained(m, args[0], drained, 0)
}

// DrainedAlready ends the refusal to drain a second node.
const DrainedAlready = "is drained already; end that first, because two stopped nodes can cost a shard its majority"

func setDrained(m *Map, id string, drained bool, untilMS uint64) (*Map, error) {
	node := m.Node(id)
	switch {
	case node == nil:
		return refuse("no node %.40q", id)
	case node.Drained == drained && node.DrainedUntilMS == untilMS:
		return m, nil
	case node.State != Active:
		return refuse("node %s is %s", node.ID, node.State)
	case drained && len(m.Active()) == 1:
		return refuse("node %s is the only active node", node.ID)
	}
	for i := range m.Nodes {
		if drained && m.Nodes[i].Drained && &m.Nodes[i] != node {
			return refuse("node %s %s", m.Nodes[i].ID, DrainedAlready)
		}
	}
	m = m.next()
	node = m.Node(id)
	node.Drained, node.DrainedUntilMS = drained, untilMS
	for i := range m.Shards {
		if s := &m.Shards[i]; drained && s.Preferred == id && len(s.Replicas) > 1 {
			s.Preferred, s.Version = leastPreferred(m, s), m.Version
		}
	}
	return m, nil
}

// nodeDrainFor drains a node until a time, in milliseconds since the Unix epoch.
func nodeDrainFor(m *Map, args []string) (*Map, error) {
	until, err := strconv.ParseUint(args[1], 10, 63)
	if err != nil || until == 0 {
		return refuse("%.40q is not a time", args[1])
	}
	return setDrained(m, args[0], true, until)
}

// nodeUndrain ends the drain of a node for the controller, unless it has another end by now.
func nodeUndrain(m *Map, args []string) (*Map, error) {
	if n := m.Node(args[0]); n != nil && strconv.FormatUint(n.DrainedUntilMS, 10) != args[1] {
		return nil, fmt.Errorf("STALE node %s is drained until %d", n.ID, n.DrainedUntilMS)
	}
	return setDrained(m, args[0], false, 0)
}

// nodeLeave makes a node leave the cluster: its replicas move to other nodes. It is refused if
// fewer active nodes would stay than a shard has replicas, because every shard would then lose
// a copy for good. With fewer-replicas 1 the operator accepts that. The heir gets all replicas that it
// does not have yet; other nodes get the rest.
func nodeLeave(m *Map, args []string) (*Map, error) {
	if args[1] != "0" && args[1] != "1" {
		return refuse("%.40q is neither 0 nor 1", args[1])
	}
	if why := m.TooFewWithout(args[0]); why != "" && args[1] == "0" {
		return refuse("%s", why)
	}
	next, err := nodeState(m, []string{args[0], Leaving.String()})
	if err != nil || len(args) < 3 {
		return next, err
	}
	if heir := m.Node(args[2]); heir == nil || !heir.mayLead() || heir.ID == args[0] {
		return refuse("%.40q is not another active node", args[2])
	}
	for i := range next.Shards {
		at := slices.Index(next.Shards[i].Replicas, args[0])
		if at < 0 || !next.Shards[i].Founded || next.Shards[i].HasReplica(args[2]) {
			continue
		}
		if next == m {
			next = m.next()
		}
		s := &next.Shards[i]
		s.Replicas[at], s.Version = args[2], next.Version
		if s.Preferred == args[0] {
			s.Preferred = args[2]
		}
	}
	return next, nil
}

// TooFewWithout returns why node id must not leave: the other active nodes are fewer than a shard has
// replicas. Otherwise it returns "".
func (m *Map) TooFewWithout(id string) string {
	node, stay := m.Node(id), len(m.Active())-1
	if node == nil || node.State != Active || stay >= m.Settings.Replicas {
		return ""
	}
	return fmt.Sprintf("only %d active nodes would stay, too few for %d replicas of each shard; add a node first", stay, m.Settings.Replicas)
}

// nodeDead declares a node dead, so that other nodes get its replicas.
func nodeDead(m *Map, args []string) (*Map, error) {
	node := m.Node(args[0])
	switch {
	case node == nil:
		return refuse("no node %.40q", args[0])
	case node.State == Dead:
		return m, nil
	}
	if why := m.keepsWaiting(node); why != "" {
		return refuse("%s", why)
	}
	m = m.next()
	m.Node(args[0]).State = Dead
	return m, nil
}

// keepsWaiting returns why a silent node must not be declared dead, or "". Dead nodes are replaced only
// while enough other nodes can keep the replicas.
func (m *Map) keepsWaiting(node *Node) string {
	if node.State != Active || node.Drained {
		return "node " + node.ID + " is leaving, removed or drained"
	}
	return m.TooFewWithout(node.ID)
}

// nodeChange is nodeState for the controller. It is refused if the node is not in the expected state any
// more, so that it does not undo an operator's command of the same moment.
func nodeChange(m *Map, args []string) (*Map, error) {
	node := m.Node(args[0])
	if node != nil && node.State.String() != args[1] && node.State.String() != args[2] {
		return nil, fmt.Errorf("STALE node %s is %s, not %.40q", node.ID, node.State, args[1])
	}
	return nodeState(m, []string{args[0], args[2]})
}

// nodeState sets the state of a node. A removal is final and is refused while the map
// assigns a replica to the node. The sender must also make sure first that the node no
// longer votes in any shard, the meta group included: a removed node may be switched
// off, and the map does not show the votes.
func nodeState(m *Map, args []string) (*Map, error) {
	node := m.Node(args[0])
	if node == nil {
		return refuse("no node %.40q", args[0])
	}
	state, ok := parseNodeState(args[1])
	if !ok || state == Dead {
		return refuse("%.40q is not a node state (active, leaving or removed)", args[1])
	}
	switch {
	case state == node.State:
		return m, nil
	case node.State == Removed:
		return refuse("node %s has been removed", node.ID)
	case node.State == Active && len(m.Active()) == 1:
		return refuse("node %s is the only active node", node.ID)
	case state == Removed:
		for i := range m.Shards {
			if m.Shards[i].ShouldHost(node.ID) {
				return refuse("node %s has a replica of shard %d; it has to leave first", node.ID, m.Shards[i].ID)
			}
		}
	}
	m = m.next()
	node = m.Node(args[0])
	node.State, node.Drained, node.DrainedUntilMS = state, false, 0
	return m, nil
}
