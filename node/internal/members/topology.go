package members

import (
	"cmp"

	"millrace/node/placement"
	"millrace/router"
)

// Topology returns the newest cluster map in the form that the router needs.
func (ms *Roster) Topology() router.Topology {
	table := ms.Table()
	t := ms.routed.Load()
	if t == nil || t.t != table {
		t = &topology{table, ms}
		ms.routed.Store(t)
	}
	return t
}

// topology implements router.Topology with a routing table, and with gossip's hint about
// which nodes are alive.
type topology struct {
	t       *placement.Table
	members *Roster
}

// Version implements router.Topology.
func (t *topology) Version() uint64 { return t.t.Version() }

// ShardOf implements router.Topology.
func (t *topology) ShardOf(slot uint16) (uint32, bool) {
	s := t.t.Shard(slot)
	if s == nil {
		return 0, false
	}
	return s.ID, true
}

// Shards implements router.Topology.
func (t *topology) Shards() []router.ShardInfo {
	shards := t.t.Shards()
	out := make([]router.ShardInfo, len(shards))
	for i := range shards {
		out[i] = t.info(&shards[i])
	}
	return out
}

// Shard implements router.Topology.
func (t *topology) Shard(id uint32) (router.ShardInfo, bool) {
	s := t.t.ShardByID(id)
	if s == nil {
		return router.ShardInfo{}, false
	}
	return t.info(s), true
}

func (t *topology) info(s *placement.Shard) router.ShardInfo {
	return router.ShardInfo{
		ID: s.ID, Slots: []router.SlotRange{{First: s.First, Last: s.Last}}, Replicas: t.t.Replicas(s.ID),
	}
}

// Nodes implements router.Topology.
func (t *topology) Nodes() []router.NodeInfo {
	nodes := t.t.Nodes()
	out := make([]router.NodeInfo, 0, len(nodes))
	for _, n := range nodes {
		// The map holds only valid addresses, but one of the two for clients may be empty.
		host, port, _ := placement.SplitAddr(n.ClientAddr)
		tlsHost, tlsPort, _ := placement.SplitAddr(n.ClientTLSAddr)
		_, peerPort, _ := placement.SplitAddr(n.PeerAddr)
		out = append(out, router.NodeInfo{
			ID: n.ID, Host: cmp.Or(host, tlsHost), Port: port, TLSPort: tlsPort, PeerPort: peerPort, Alive: t.members.Alive(n.ID),
		})
	}
	return out
}
