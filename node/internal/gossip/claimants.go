package gossip

import (
	"errors"

	"github.com/hashicorp/memberlist"
)

// maxClaimants bounds the claimants that wait for the receiver. Further ones are dropped, and come again with their next announcement.
const maxClaimants = 64

// errClaimant refuses an announcement that Config.Admit has not admitted. memberlist logs it.
var errClaimant = errors.New("the node's new address is not confirmed")

// admit returns an error for an announcement that Config.Admit refuses. It is called with memberlist's lock held.
func (g *Gossip) admit(n *memberlist.Node, a announcement) error {
	if g.cfg.Admit == nil || n.Name == g.cfg.NodeID { // the own name at another address is a conflict
		return nil
	}
	m := Member{ID: n.Name, Addr: a.host, GossipPort: n.Port, Meta: a.Meta, at: n.Address()}
	if m.Addr == "" {
		m.Addr = n.Addr.String()
	}
	if g.cfg.Admit(m) {
		return nil
	}
	select {
	case g.claimants <- m:
	default:
	}
	return errClaimant
}

// Claimants returns a channel of the announcements that Config.Admit has refused.
func (g *Gossip) Claimants() <-chan Member { return g.claimants }

// Join contacts a claimant that Config.Admit accepts by now, so that it need not announce itself again.
func (g *Gossip) Join(claimant Member) error {
	_, err := g.list.Join([]string{claimant.at})
	return err
}
