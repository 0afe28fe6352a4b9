package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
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
	"millrace/node/internal/space"
	"millrace/node/placement"
)

// Roster knows the nodes of the cluster, from the map and from gossip, and tells them about this one. The node sets
// Peers, Addrs and Gossip while it opens. After that, any goroutine may use it.
type Roster struct {
	ID      string // this node's ID
	Log     *slog.Logger
	Dir     *datadir.Dir
	Space   *space.Disk
	Started time.Time
	Addrs   Addresses
	Maps    *placement.Holder
	Peers   *peer.Peers
	Gossip  *gossip.Gossip

	Restarted bool // the directory belonged to a cluster at the start
	Moved     bool // it was last used under another peer address

	OldAddress  atomic.Bool              // this node's name is not known to lead to it yet; see fitness.NameCheck
	Lowest      atomic.Value             // string: the node that should create a cluster, as seen from here; see placement.Greeting
	WaitsFor    atomic.Pointer[string]   // why this node is in no cluster yet; nil at first
	SecretsMark atomic.Uint64            // a hash of the cluster secrets in use
	Draining    atomic.Bool              // whether this node is stopping
	announcing  sync.Mutex               // held by Announce
	routed      atomic.Pointer[topology] // the last result of topology, which each command asks for
}

// Addresses are the addresses that this node advertises. One is empty if nothing listens for it.
type Addresses struct {
	Client, ClientTLS, Peer, Gossip, HTTP, Sentinel string
}

// New returns the roster of the node that owns dir. It knows no other node yet.
func New(dir *datadir.Dir, room *space.Disk, log *slog.Logger) *Roster {
	ms := &Roster{ID: dir.Identity().NodeID, Log: log, Dir: dir, Maps: placement.NewHolder(), Space: room, Started: time.Now(), Restarted: dir.ClusterID() != ""}
	ms.Lowest.Store(ms.ID)
	return ms
}

// Table returns the newest cluster map that this node has, with its routing table.
func (ms *Roster) Table() *placement.Table { return ms.Maps.Table() }

// IsSelf reports whether addr is this node's gossip address: its port, and its host or an
// address of this machine.
func (ms *Roster) IsSelf(addr string) bool {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		host, port = addr, strconv.Itoa(gossip.DefaultPort)
	}
	own, ownPort, err := net.SplitHostPort(ms.Addrs.Gossip)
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

// Announce spreads the facts about this node as they are now. One call after the other does so, so
// that older facts never follow newer ones.
func (ms *Roster) Announce() {
	ms.announcing.Lock()
	defer ms.announcing.Unlock()
	ms.Gossip.SetMeta(ms.GossipMeta())
}

// GossipMeta returns the facts about this node that gossip spreads.
func (ms *Roster) GossipMeta() gossip.Meta {
	id := ms.Dir.ClusterID()
	m := gossip.Meta{Levels: level.Served, InCluster: id != "", Draining: ms.Leaving(), Secrets: ms.SecretsMark.Load()}
	ms.Space.Describe(&m)
	if id != "" {
		m.Cluster, _ = strconv.ParseUint(id[:16], 16, 64) // always hex digits: see placement.ValidID
	}
	for _, p := range []struct {
		addr string
		to   *uint16
	}{{ms.Addrs.Peer, &m.PeerPort}, {cmp.Or(ms.Addrs.Client, ms.Addrs.ClientTLS), &m.ClientPort}, {ms.Addrs.HTTP, &m.HTTPPort}} {
		if _, port, err := placement.SplitAddr(p.addr); err == nil {
			*p.to = uint16(port)
		}
	}
	return m
}

// GossipAddrs returns the gossip addresses of the map's active nodes. A node that was rolled back may have no other record of them.
func (ms *Roster) GossipAddrs() map[string]string {
	addrs := make(map[string]string)
	for _, node := range ms.Table().Nodes() {
		if node.State == placement.Active && node.GossipAddr != "" {
			addrs[node.ID] = node.GossipAddr
		}
	}
	return addrs
}

// Alive reports whether gossip reaches a node. This is a hint, except for this node itself.
func (ms *Roster) Alive(id string) bool {
	if id == ms.ID {
		return true
	}
	m, ok := ms.Gossip.Lookup(id)
	return ok && m.Alive
}

// Linked reports whether the connection to a node works.
func (ms *Roster) Linked(id string) bool { return ms.Peers.Connected(id) && !ms.Peers.Lost(id) }

// Resolve returns the address to dial for a node. Gossip's address comes before that of
// the map, because it is newer after the node has restarted under another address.
func (ms *Roster) Resolve(id string) (string, bool) {
	if ms.Gossip != nil {
		if m, ok := ms.Gossip.Lookup(id); ok && m.Alive {
			return m.PeerAddr(), true
		}
	}
	if node := ms.Table().Node(id); node != nil {
		return node.PeerAddr, true
	}
	return "", false
}

// Level returns the active feature level of the cluster, or 0 while there is none.
func (ms *Roster) Level() uint8 { return ms.Table().Map().Level }

// Leaving reports whether other nodes should take over the leaderships of this one,
// because it is stopping or its disk is nearly full.
func (ms *Roster) Leaving() bool { return ms.Draining.Load() || ms.Space.NearlyFull() }

// Drained reports whether an operator has drained this node.
func (ms *Roster) Drained() bool {
	self := ms.Table().Node(ms.ID)
	return self != nil && self.Drained
}

// helloTimeout limits the greeting of one node.
const helloTimeout = time.Second

// Hello greets the node at addr and returns its answer.
func (ms *Roster) Hello(ctx context.Context, addr string) (peer.HelloInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	return ms.Peers.Hello(ctx, addr)
}

// OtherSecrets returns the IDs of the nodes that have read other cluster secrets than this one.
func (ms *Roster) OtherSecrets() []string {
	var ids []string
	for _, m := range ms.Gossip.Members() {
		if m.Alive && m.ID != ms.ID && m.Meta.Secrets != ms.SecretsMark.Load() {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// Misfits returns the running nodes that this one does not talk to because of their versions, each with the reason.
func (ms *Roster) Misfits() (texts []string) {
	for _, m := range ms.Gossip.Members() {
		if err := m.Meta.Levels.CheckPeer(); m.Alive && err != nil {
			texts = append(texts, fmt.Sprintf("node %.8s is refused: %v", m.ID, err))
		}
	}
	slices.Sort(texts)
	return texts
}

// minNodePrefix is the number of digits of an ID that name a node, if no other ID begins with them.
const minNodePrefix = 4

// NodeNamed returns the ID of the node that name stands for: "self", an address for clients, an ID or its
// first digits.
func (ms *Roster) NodeNamed(name string) (string, error) {
	if strings.EqualFold(name, "self") {
		return ms.ID, nil
	}
	id := ""
	for _, node := range ms.Table().Nodes() {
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

// ShardNamed returns the shard with the ID in word.
func (ms *Roster) ShardNamed(word string) (*placement.Shard, error) {
	id, err := strconv.ParseUint(word, 10, 32)
	s := ms.Table().ShardByID(uint32(id))
	if err != nil || s == nil {
		return nil, fmt.Errorf("no shard %.40q: it may be split already; millrace shard list shows all", word)
	}
	return s, nil
}

// Others returns all nodes but this one.
func (ms *Roster) Others() []*placement.Node {
	return slices.DeleteFunc(slices.Clone(ms.Table().Nodes()), func(n *placement.Node) bool { return n.ID == ms.ID })
}

// PeerAddrIn returns the peer address of a node in m, or "" if m lacks the node.
func PeerAddrIn(m *placement.Map, id string) string {
	if n := m.Node(id); n != nil {
		return n.PeerAddr
	}
	return ""
}

// IsRemoved reports whether m lists a node as removed.
func IsRemoved(m *placement.Map, id string) bool {
	n := m.Node(id)
	return n != nil && n.State == placement.Removed
}

// ErrNoCluster is the refusal of an operation on a node that is in no cluster.
var ErrNoCluster = errors.New("this node is in no cluster yet")

// DiskOf returns the disk of another node.
func DiskOf(m *gossip.Meta) placement.Disk {
	total := uint64(m.DiskMiB) << 20
	return placement.Disk{Used: total / 100 * uint64(m.DiskUsed), Total: total}
}
