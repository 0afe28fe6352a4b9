package logwitness

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"

	"millrace/node/placement"
	"millrace/shard/witness"
)

// PeersFile is the file in which gossip remembers the addresses of other nodes.
const PeersFile = "peers.json"

// remembered returns the nodes in PeersFile. Like gossip, it takes a file that cannot be read for an empty one.
func remembered(dir string) (ids []string) {
	var file struct{ Peers []struct{ ID string } }
	if b, err := os.ReadFile(filepath.Join(dir, PeersFile)); err != nil || json.Unmarshal(b, &file) != nil {
		return nil
	}
	for _, p := range file.Peers {
		ids = append(ids, p.ID)
	}
	return ids
}

// circle implements witness.Config.Circle.
func (w *Party) circle(shard uint32) witness.Circle {
	k := acquaintance{self: w.Members.ID, table: w.Members.Table(), spoken: w.Peers(), remembered: w.remembered}
	k.unjoined = len(w.Members.Gossip.Unjoined()) > 0 // before the members, which a join adds first
	for _, m := range w.Members.Gossip.Members() {
		if m.Alive && m.Meta.InCluster && m.ID != k.self {
			k.alive = append(k.alive, m.ID)
		}
	}
	d := w.Doubt()
	k.isNew = w.isNew && (d == nil || d.Cause != witness.Forgot)
	if w.MapConfirmed() {
		k.table, k.current = w.Members.Table(), true
	}
	return k.circle(shard)
}

// acquaintance is all that a node knows of other nodes at one moment.
type acquaintance struct {
	self       string
	table      *placement.Table
	current    bool     // a leader has confirmed the table since the start
	isNew      bool     // the node has started without a cluster, so that it has no past
	unjoined   bool     // an address of --join has not answered yet
	alive      []string // the nodes of a cluster that gossip reaches
	spoken     []string // witness.Witness.Peers
	remembered []string // in PeersFile at the start
}

func (k acquaintance) circle(shard uint32) witness.Circle {
	void := func(id string) bool {
		n := k.table.Node(id)
		return id == k.self || n != nil && n.State == placement.Removed
	}
	c := witness.Circle{Nodes: slices.DeleteFunc(slices.Concat(k.table.Replicas(placement.MetaShard), k.alive, k.spoken), void)}
	// Gossip tells all members at the first contact with one of them.
	searching := len(k.alive) == 0 && (k.unjoined || len(slices.DeleteFunc(slices.Clone(k.remembered), void)) > 0)
	switch {
	case k.isNew:
	case shard == placement.MetaShard:
		c.Awaited, c.Partial = c.Nodes, searching
	case k.current:
		c.Awaited = k.table.Replicas(shard)
		c.Unplaced = len(c.Awaited) == 0
	default:
		c.Unplaced = len(c.Nodes) > 0 || searching
	}
	return c
}
