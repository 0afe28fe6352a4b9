package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"millrace/call"
	"millrace/placement"
)

// ErrRemoved is wrapped by the error with which Run ends on a node that was removed from its cluster.
var ErrRemoved = errors.New("this node was removed from the cluster")

const (
	// unledPatience is how long the meta group may have no leader, as seen from this node, before
	// it asks other nodes whether it was removed. Elections take less.
	unledPatience = 3 * time.Second
	// mapTimeout limits the question to one node for its map.
	mapTimeout = time.Second
)

// checkRemoved returns an error if this node was removed from its cluster. The others send a
// removed node no more changes of the map, and refuse to elect it, for ever. Its own map, own, may
// still list it, or be nil: a crash can take the map, and the log brings it back only once a leader
// tells how far it is committed. So while no leader of the meta group is in touch with this node,
// checkRemoved reads the map of each node that gossip reaches.
func (m *metaGroup) checkRemoved(ctx context.Context, own *placement.Map) error {
	cluster := m.n.dir.ClusterID()
	if removedIn(m.n.id, cluster, own, own) {
		return m.removedError()
	}
	s := m.n.replicas.get(placement.MetaShard)
	switch {
	case s == nil || s.Probe().Leader != "":
		m.unled = time.Time{}
		return nil
	case m.unled.IsZero():
		m.unled = time.Now()
	}
	if time.Since(m.unled) < unledPatience {
		return nil
	}
	m.unled = time.Now() // the next question comes after the same time
	ctx, cancel := context.WithTimeout(ctx, mapTimeout)
	defer cancel()
	maps := make(chan *placement.Map)
	asked := 0
	for _, member := range m.n.gossip.Members() {
		if member.ID != m.n.id && member.Alive {
			asked++
			go func() { maps <- m.mapOf(ctx, member.ID) }() // the loop below waits for it
		}
	}
	removed := false
	for range asked {
		removed = removedIn(m.n.id, cluster, own, <-maps) || removed
	}
	if removed {
		return m.removedError()
	}
	return nil
}

func (m *metaGroup) removedError() error {
	return fmt.Errorf("%w, which refuses it for ever: start it on an empty directory instead of %s, and it joins as a new node", ErrRemoved, m.n.cfg.DataDir)
}

// mapOf returns the map of another node, or nil if it does not answer.
func (m *metaGroup) mapOf(ctx context.Context, node string) *placement.Map {
	v, err := m.n.caller.ask(ctx, node, newCall(placement.MetaShard, 0, call.ReadStale, words([]string{"MAP"})))
	if err != nil || v.IsErr() || v.IsNull() {
		return nil
	}
	theirs, err := placement.DecodeMap(v.Str)
	if err != nil {
		return nil
	}
	return theirs
}

// removedIn reports whether theirs, a map of the cluster that is as new as own or newer, proves
// that node id was removed. A full map drops removed nodes, so a node that own lists and theirs does
// not was removed too. own may be nil.
func removedIn(id, cluster string, own, theirs *placement.Map) bool {
	if theirs == nil || theirs.ClusterID != cluster || own != nil && theirs.Version < own.Version {
		return false
	}
	if n := theirs.Node(id); n != nil {
		return n.State == placement.Removed
	}
	return own != nil && own.Node(id) != nil
}
