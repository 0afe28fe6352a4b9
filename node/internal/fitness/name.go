package fitness

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/base/tick"
	"millrace/node/internal/gather"
	"millrace/node/internal/members"
	"millrace/node/internal/subcommand"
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

// NameCheck finds out when the name that this node announces leads to it. A pod has a new address after each restart, and caches
// of DNS keep the old one. Clients that are sent to the name would stall meanwhile. Only other nodes can tell, because
// a pod finds its own name in its hosts file.
type NameCheck struct {
	Members  *members.Roster
	Gatherer *gather.Gatherer
	Others   func() []string // the running nodes
}

// HasName reports whether the host of addr is one that DNS resolves.
func HasName(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	return err == nil && host != "localhost" && net.ParseIP(host) == nil
}

// Run clears members.Roster.OldAddress, which the node has set at its start.
func (c NameCheck) Run(ctx context.Context) error {
	ms := c.Members
	defer ms.OldAddress.Store(false)
	ctx, cancel := context.WithTimeout(ctx, 2*nameCacheTime)
	defer cancel()
	for good := 0; ms.OldAddress.Load() && good < nameRounds && !c.isAlone() && tick.Sleep(ctx, nameInterval); {
		if c.leadsHere(ctx) {
			good++
		} else {
			good = 0
		}
	}
	return nil
}

// leadsHere reports whether a few other nodes reach this one under its name.
func (c NameCheck) leadsHere(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, gather.Timeout)
	defer cancel()
	var reached, missed atomic.Bool
	var wg sync.WaitGroup
	for _, node := range atMost(c.Others(), maxAsked) {
		wg.Go(func() {
			switch string(c.Gatherer.AskPart(ctx, node, []string{"greet", c.Members.ID}).Str) {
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
func (c NameCheck) isAlone() bool {
	nodes := c.Members.Table().Nodes()
	return len(nodes) == 1 && nodes[0].ID == c.Members.ID
}

// Part answers whether the node with an ID answers a new connection to its address in the map.
func (c NameCheck) Part(ctx context.Context, words []string) resp.Value {
	node := c.Members.Table().Node(words[0])
	if node == nil {
		return subcommand.Reply(false, nil)
	}
	info, err := c.Members.Hello(ctx, node.PeerAddr)
	return subcommand.Reply(err == nil && info.NodeID == node.ID, nil)
}
