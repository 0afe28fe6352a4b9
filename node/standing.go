package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"millrace/internal/protocol/call"
	"millrace/node/internal/gossip"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/members"
	"millrace/node/internal/membership"
	"millrace/node/internal/peer"
	"millrace/node/placement"
)

// This file has the ways in which a node finds out that it is no member itself.

var (
	// ErrRemoved is wrapped by the error with which Run ends on a node that was removed from its cluster.
	ErrRemoved = errors.New("this node was removed from the cluster")
	// ErrCopied is wrapped by the error of a node whose data directory is a copy of that of a running member.
	ErrCopied = errors.New("two nodes run on copies of one data directory")
)

const (
	// unledPatience is how long the meta group may have no leader, as seen from this node, before
	// it doubts that it is a member. Elections take less.
	unledPatience = 3 * time.Second
	// mapTimeout limits the question to one node for its map.
	mapTimeout = time.Second
)

// endFor returns the error that ends a node with a standing, or nil if the node goes on. memberAt is the address of the member.
func endFor(s membership.Standing, dir, memberAt string) error {
	switch s {
	case membership.Removed:
		return fmt.Errorf("%w, which refuses it for ever: start it on an empty directory instead of %s, and it joins as a new node", ErrRemoved, dir)
	case membership.Copy:
		return fmt.Errorf("%w: the cluster works with the one at %s, so keep that one, even if %s was the original. "+
			"To move a node, stop it first; to add one, start it on an empty directory", ErrCopied, memberAt, dir)
	default:
		return nil
	}
}

// checkOriginal ends a node whose directory was last used at another address, if a node with its ID still answers there. It runs
// before the disks are opened, because the only voter of a shard needs no other node to serve.
func (n *Node) checkOriginal() error {
	ms, dir := n.members, n.cfg.DataDir
	var last Addresses
	b, err := os.ReadFile(filepath.Join(dir, AddressesFile))
	ms.Moved = err == nil && json.Unmarshal(b, &last) == nil && last.Peer != ms.Addrs.Peer
	if !ms.Moved {
		return nil
	}
	// This node answers no greeting yet, so it cannot meet itself under another name.
	_, err = ms.Hello(context.Background(), last.Peer)
	return endFor(membership.Judge(membership.Facts{Elsewhere: true, Rival: errors.Is(err, peer.ErrSameNode)}), dir, last.Peer)
}

// checkStanding returns an error if this node is no member any more, or never was. The others send such a node no more changes
// of the map. Its own map, own, may still list it, or be nil: a crash can take the map, and the log brings it back only once a
// leader tells how far it is committed. So a node without a leader asks all nodes that it knows.
func (m *metaGroup) checkStanding(ctx context.Context, own *placement.Map) error {
	cluster := m.members.Dir.ClusterID()
	if err := endFor(standingIn(m.id, cluster, own, own), m.cfg.DataDir, ""); err != nil {
		return err
	}
	refusal := m.gate.Refused()
	switch {
	case m.gate.Led():
		m.unled = time.Time{}
		return nil
	case m.unled.IsZero():
		m.unled = time.Now()
	}
	if time.Since(m.unled) < unledPatience {
		return nil
	}
	if refusal != nil {
		if err := endFor(refusal.Self(), m.cfg.DataDir, refusal.Theirs.YouAt); err != nil {
			return err
		}
	}
	m.unled = time.Now() // the next question comes after the same time
	for id, theirs := range m.mapsOfOthers(ctx) {
		if own != nil && own.Node(id) == nil {
			continue // it may belong to a copy of this cluster
		}
		if err := endFor(standingIn(m.id, cluster, own, theirs), m.cfg.DataDir, ""); err != nil {
			return err
		}
		if hasNotMoved := own != nil && members.PeerAddrIn(own, id) == members.PeerAddrIn(theirs, id); hasNotMoved && theirs.ClusterID == cluster {
			m.gate.Learn(theirs)
		}
	}
	return nil
}

// mapsOfOthers returns the maps of the nodes that gossip reaches, by their IDs. The attempt also makes this node meet them.
func (m *metaGroup) mapsOfOthers(ctx context.Context) map[string]*placement.Map {
	ctx, cancel := context.WithTimeout(ctx, mapTimeout)
	defer cancel()
	type answer struct {
		node string
		m    *placement.Map
	}
	others := slices.DeleteFunc(slices.Clone(m.members.Gossip.Members()), func(o gossip.Member) bool { return o.ID == m.id || !o.Alive })
	answers := make(chan answer)
	for _, o := range others {
		go func() { answers <- answer{o.ID, m.mapOf(ctx, o.ID)} }() // the loop below waits for it
	}
	maps := make(map[string]*placement.Map)
	for range others {
		if a := <-answers; a.m != nil {
			maps[a.node] = a.m
		}
	}
	return maps
}

// mapOf returns the map of another node, or nil if it does not answer.
func (m *metaGroup) mapOf(ctx context.Context, node string) *placement.Map {
	v, err := m.caller.Ask(ctx, node, leadercall.NewCall(placement.MetaShard, 0, call.ReadStale, leadercall.Words([]string{"MAP"})))
	if err != nil || v.IsErr() || v.IsNull() {
		return nil
	}
	theirs, err := placement.DecodeMap(v.Str)
	if err != nil {
		return nil
	}
	return theirs
}

// standingIn returns what the map theirs says of node id, whose own map is own. Either may be nil.
func standingIn(id, cluster string, own, theirs *placement.Map) membership.Standing {
	if theirs == nil || theirs.ClusterID != cluster {
		return membership.Member
	}
	listed := theirs.Node(id) != nil
	dropped := own != nil && membership.Dropped(own.Node(id) != nil, own.Version, listed, theirs.Version)
	return membership.Judge(membership.Facts{Removed: members.IsRemoved(theirs, id) || dropped, Unlisted: !listed})
}
