package node

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/base/level"
	"millrace/node/datadir"
	"millrace/node/internal/gossip"
	"millrace/node/internal/peer"
	"millrace/node/placement"
)

// members knows the nodes of the cluster, from the map and from gossip, and tells them about this one. Open sets
// peers, addrs and gossip. After that, any goroutine may use it.
type members struct {
	id      string // this node's ID
	log     *slog.Logger
	dir     *datadir.Dir
	space   *space
	started time.Time
	addrs   Addresses
	maps    *placement.Holder
	peers   *peer.Peers
	gossip  *gossip.Gossip

	restarted bool // the directory belonged to a cluster at the start
	moved     bool // it was last used under another peer address

	oldAddress  atomic.Bool              // this node's name is not known to lead to it yet; see nameCheck
	lowest      atomic.Value             // string: the node that should create a cluster, as seen from here; see placement.Greeting
	waitsFor    atomic.Pointer[string]   // why this node is in no cluster yet; nil at first
	secretsMark atomic.Uint64            // markOf the cluster secrets in use
	draining    atomic.Bool              // whether this node is stopping
	announcing  sync.Mutex               // held by announce
	routed      atomic.Pointer[topology] // the last result of topology, which each command asks for
}

// isSelf reports whether addr is this node's gossip address: its port, and its host or an
// address of this machine.
func (ms *members) isSelf(addr string) bool {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		host, port = addr, strconv.Itoa(gossip.DefaultPort)
	}
	own, ownPort, err := net.SplitHostPort(ms.addrs.Gossip)
	if err != nil || port != ownPort {
		return false
	}
	if host == own || host == "localhost" {
		return true
	}
	ip := net.ParseIP(host)
	if ip == nil {
		return false
	}
	local, err := net.InterfaceAddrs()
	if err != nil {
		return false
	}
	return slices.ContainsFunc(local, func(a net.Addr) bool {
		in, ok := a.(*net.IPNet)
		return ok && in.IP.Equal(ip)
	})
}

// announce spreads the facts about this node as they are now. One call after the other does so, so
// that older facts never follow newer ones.
func (ms *members) announce() {
	ms.announcing.Lock()
	defer ms.announcing.Unlock()
	ms.gossip.SetMeta(ms.gossipMeta())
}

// gossipMeta returns the facts about this node that gossip spreads.
func (ms *members) gossipMeta() gossip.Meta {
	id := ms.dir.ClusterID()
	m := gossip.Meta{Levels: level.Served, InCluster: id != "", Draining: ms.leaving(), Secrets: ms.secretsMark.Load()}
	m.Short, m.Full, m.Scarce = ms.space.short.Load(), ms.space.low.Load(), ms.space.scarce.Load()
	takes := ms.space.ledger.Takes()
	m.Exhausted, m.TakenZero, m.TakenNumbered = ms.space.exhausted.Load(), takes.Zero, takes.Numbered
	if d := ms.space.disk(); d.Total > 0 {
		m.DiskMiB, m.DiskUsed = uint32(min(d.Total>>20, math.MaxUint32)), uint8(100*(d.Used>>20)/max(d.Total>>20, 1))
	}
	if id != "" {
		m.Cluster, _ = strconv.ParseUint(id[:16], 16, 64) // always hex digits: see placement.ValidID
	}
	for _, p := range []struct {
		addr string
		to   *uint16
	}{{ms.addrs.Peer, &m.PeerPort}, {cmp.Or(ms.addrs.Client, ms.addrs.ClientTLS), &m.ClientPort}, {ms.addrs.HTTP, &m.HTTPPort}} {
		if _, port, err := placement.SplitAddr(p.addr); err == nil {
			*p.to = uint16(port)
		}
	}
	return m
}

// gossipAddrs returns the gossip addresses of the map's active nodes. A node that was rolled back may have no other record of them.
func (ms *members) gossipAddrs() map[string]string {
	addrs := make(map[string]string)
	for _, node := range ms.maps.Table().Nodes() {
		if node.State == placement.Active && node.GossipAddr != "" {
			addrs[node.ID] = node.GossipAddr
		}
	}
	return addrs
}

// alive reports whether gossip reaches a node. This is a hint, except for this node itself.
func (ms *members) alive(id string) bool {
	if id == ms.id {
		return true
	}
	m, ok := ms.gossip.Lookup(id)
	return ok && m.Alive
}

// linked reports whether the connection to a node works.
func (ms *members) linked(id string) bool { return ms.peers.Connected(id) && !ms.peers.Lost(id) }

// resolve returns the address to dial for a node. Gossip's address comes before that of
// the map, because it is newer after the node has restarted under another address.
func (ms *members) resolve(id string) (string, bool) {
	if ms.gossip != nil {
		if m, ok := ms.gossip.Lookup(id); ok && m.Alive {
			return m.PeerAddr(), true
		}
	}
	if node := ms.maps.Table().Node(id); node != nil {
		return node.PeerAddr, true
	}
	return "", false
}

// level returns the active feature level of the cluster, or 0 while there is none.
func (ms *members) level() uint8 { return ms.maps.Table().Map().Level }

// leaving reports whether other nodes should take over the leaderships of this one,
// because it is stopping or its disk is nearly full.
func (ms *members) leaving() bool { return ms.draining.Load() || ms.space.low.Load() }

// drained reports whether an operator has drained this node.
func (ms *members) drained() bool {
	self := ms.maps.Table().Node(ms.id)
	return self != nil && self.Drained
}

// hello greets the node at addr and returns its answer.
func (ms *members) hello(ctx context.Context, addr string) (peer.HelloInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	return ms.peers.Hello(ctx, addr)
}

// otherSecrets returns the IDs of the nodes that have read other cluster secrets than this one.
func (ms *members) otherSecrets() []string {
	var ids []string
	for _, m := range ms.gossip.Members() {
		if m.Alive && m.ID != ms.id && m.Meta.Secrets != ms.secretsMark.Load() {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// misfits returns the running nodes that this one does not talk to because of their versions, each with the reason.
func (ms *members) misfits() (texts []string) {
	for _, m := range ms.gossip.Members() {
		if err := m.Meta.Levels.CheckPeer(); m.Alive && err != nil {
			texts = append(texts, fmt.Sprintf("node %.8s is refused: %v", m.ID, err))
		}
	}
	slices.Sort(texts)
	return texts
}

// minNodePrefix is the number of digits of an ID that name a node, if no other ID begins with them.
const minNodePrefix = 4

// nodeNamed returns the ID of the node that name stands for: "self", an address for clients, an ID or its
// first digits.
func (ms *members) nodeNamed(name string) (string, error) {
	if strings.EqualFold(name, "self") {
		return ms.id, nil
	}
	id := ""
	for _, node := range ms.maps.Table().Nodes() {
		prefix := len(name) >= minNodePrefix && strings.HasPrefix(node.ID, strings.ToLower(name))
		if !prefix && name != node.ClientAddr && name != node.ClientTLSAddr {
			continue
		}
		if id != "" {
			return "", fmt.Errorf("more than one node is called %.80q: give more digits of the ID", name)
		}
		id = node.ID
	}
	if id == "" {
		return "", fmt.Errorf("no node is called %.80q: millrace node list shows all", name)
	}
	return id, nil
}

// shardNamed returns the shard with the ID in word.
func (ms *members) shardNamed(word string) (*placement.Shard, error) {
	id, err := strconv.ParseUint(word, 10, 32)
	s := ms.maps.Table().ShardByID(uint32(id))
	if err != nil || s == nil {
		return nil, fmt.Errorf("no shard %.40q: it may be split already; millrace shard list shows all", word)
	}
	return s, nil
}
