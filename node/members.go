package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"millrace/internal/level"
	"millrace/node/gossip"
	"millrace/placement"
)

const (
	// strangerCheck is the time after the start during which it ends the node to meet, at an
	// address it was told to join, a node of another cluster.
	strangerCheck = 15 * time.Second
	// maxStrangersLogged limits the memory for nodes of other clusters that were logged. Any
	// further ones are logged each time they are met.
	maxStrangersLogged = 256
)

// startGossip makes this node known to the others.
func (n *Node) startGossip() error {
	var key, second []byte
	if len(n.cfg.Secret) > 0 {
		key, second = gossipKeys(n.cfg.Secret, n.cfg.SecondSecret)
	}
	g, err := gossip.Start(gossip.Config{
		NodeID: n.id, BindAddr: n.cfg.GossipAddr, Advertise: n.cfg.Advertise, Label: "millrace",
		SecretKey: key, SecondKey: second, Seeds: n.cfg.Join, PeersFile: filepath.Join(n.cfg.DataDir, "peers.json"),
		Meta: n.gossipMeta(), Logger: n.log, MaxStreams: n.files.gossip,
	})
	if errors.Is(err, gossip.ErrHost) {
		return fmt.Errorf("advertise: %w; set --advertise to a name that this machine can resolve, or to an IP address of it", err)
	}
	if err != nil {
		return fmt.Errorf("gossip-addr: %w", err)
	}
	n.gossip = g
	n.addrs.Gossip = g.LocalAddr()
	return nil
}

// namesOthers reports whether --join names any node but this one.
func (n *Node) namesOthers() bool {
	for _, addr := range n.cfg.Join {
		if !n.isSelf(addr) {
			return true
		}
	}
	return false
}

// isSelf reports whether addr is this node's gossip address: its port, and its host or an
// address of this machine.
func (n *Node) isSelf(addr string) bool {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		host, port = addr, strconv.Itoa(gossip.DefaultPort)
	}
	own, ownPort, err := net.SplitHostPort(n.addrs.Gossip)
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
func (n *Node) announce() {
	n.announcing.Lock()
	defer n.announcing.Unlock()
	n.gossip.SetMeta(n.gossipMeta())
}

// gossipMeta returns the facts about this node that gossip spreads.
func (n *Node) gossipMeta() gossip.Meta {
	id := n.dir.ClusterID()
	m := gossip.Meta{Levels: level.Served, InCluster: id != "", Draining: n.leaving(), Secrets: n.secrets.mark.Load()}
	if n.space != nil {
		m.Full, m.Scarce = n.space.low.Load(), n.space.scarce.Load()
		if d := n.space.disk(); d.Total > 0 {
			m.DiskMiB, m.DiskUsed = uint32(min(d.Total>>20, math.MaxUint32)), uint8(100*(d.Used>>20)/max(d.Total>>20, 1))
		}
	}
	if id != "" {
		m.Cluster, _ = strconv.ParseUint(id[:16], 16, 64) // always hex digits: see placement.ValidID
	}
	for _, p := range []struct {
		addr string
		to   *uint16
	}{{n.addrs.Peer, &m.PeerPort}, {cmp.Or(n.addrs.Client, n.addrs.ClientTLS), &m.ClientPort}, {n.addrs.HTTP, &m.HTTPPort}} {
		if _, port, err := placement.SplitAddr(p.addr); err == nil {
			*p.to = uint16(port)
		}
	}
	return m
}

// watchMembers passes gossip's hints on until ctx ends. It returns an error when another
// node uses this node's ID, or when this node was told to join another cluster than its own.
func (n *Node) watchMembers(ctx context.Context) error {
	logged := make(map[string]bool) // IDs of nodes of other clusters
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.gossip.Events():
			n.meta.controller.Wake()
			n.meta.notify()
		case err := <-n.gossip.Conflict():
			return copied(err)
		case s := <-n.gossip.Strangers():
			if err := n.meet(s, logged); err != nil {
				return err
			}
			if len(logged) < maxStrangersLogged {
				logged[s.ID] = true
			}
		}
	}
}

// meet handles a node of another cluster. If it was found at an address of --join soon
// after the start, meet returns an error: the operator takes both nodes for one cluster,
// and to serve on would split it. Otherwise meet logs the node, once.
func (n *Node) meet(s gossip.Stranger, logged map[string]bool) error {
	if s.Seed && time.Since(n.started) < strangerCheck {
		return fmt.Errorf("%w: join: %s is a node of another cluster than %.8s, to which %s belongs", ErrOtherCluster, s.Addr, n.dir.ClusterID(), n.cfg.DataDir)
	}
	if !logged[s.ID] {
		n.log.Warn("a node of another cluster was refused", "id", s.ID, "gossip_addr", s.Addr)
	}
	return nil
}

// alive reports whether gossip reaches a node. This is a hint, except for this node itself.
func (n *Node) alive(id string) bool {
	if id == n.id {
		return true
	}
	m, ok := n.gossip.Lookup(id)
	return ok && m.Alive
}

// resolve returns the address to dial for a node. Gossip's address comes before that of
// the map, because it is newer after the node has restarted under another address.
func (n *Node) resolve(id string) (string, bool) {
	if n.gossip != nil {
		if m, ok := n.gossip.Lookup(id); ok && m.Alive {
			return m.PeerAddr(), true
		}
	}
	if node := n.maps.Table().Node(id); node != nil {
		return node.PeerAddr, true
	}
	return "", false
}
