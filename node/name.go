package node

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/base/tick"
	"millrace/resp"
)

const (
	// nameInterval is the time between two checks of this node's name.
	nameInterval = time.Second / 4
	// nameRounds is the number of checks in a row that must succeed, because there may be several caches.
	nameRounds = 5
	// nameCacheTime is the time for which the DNS of Kubernetes caches an address. Twice this time bounds the wait for the name.
	nameCacheTime = 30 * time.Second
)

// nameCheck finds out when the name that this node announces leads to it. A pod has a new address after each restart, and caches
// of DNS keep the old one. Clients that are sent to the name would stall meanwhile. Only other nodes can tell, because
// a pod finds its own name in its hosts file.
type nameCheck struct {
	members  *members
	gatherer *gatherer
	others   func() []string // the running nodes
}

// hasName reports whether the host of addr is one that DNS resolves.
func hasName(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	return err == nil && host != "localhost" && net.ParseIP(host) == nil
}

// run clears members.oldAddress, which Open has set.
func (c nameCheck) run(ctx context.Context) error {
	ms := c.members
	defer ms.oldAddress.Store(false)
	ctx, cancel := context.WithTimeout(ctx, 2*nameCacheTime)
	defer cancel()
	for good := 0; ms.oldAddress.Load() && good < nameRounds && !c.isAlone() && tick.Sleep(ctx, nameInterval); {
		if c.leadsHere(ctx) {
			good++
		} else {
			good = 0
		}
	}
	return nil
}

// leadsHere reports whether a few other nodes reach this one under its name.
func (c nameCheck) leadsHere(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	var reached, missed atomic.Bool
	var wg sync.WaitGroup
	for _, node := range atMost(c.others(), maxAsked) {
		wg.Go(func() {
			switch string(c.gatherer.askPart(ctx, node, []string{"greet", c.members.id}).Str) {
			case "true":
				reached.Store(true)
			case "false":
				missed.Store(true)
			}
		})
	}
	wg.Wait()
	return reached.Load() && !missed.Load()
}

// isAlone reports whether this node is the whole cluster. A new node may first see an early map with only the founder.
func (c nameCheck) isAlone() bool {
	nodes := c.members.maps.Table().Nodes()
	return len(nodes) == 1 && nodes[0].ID == c.members.id
}

// part answers whether the node with an ID answers a new connection to its address in the map.
func (c nameCheck) part(ctx context.Context, words []string) resp.Value {
	node := c.members.maps.Table().Node(words[0])
	if node == nil {
		return operated(false, nil)
	}
	info, err := c.members.hello(ctx, node.PeerAddr)
	return operated(err == nil && info.NodeID == node.ID, nil)
}
