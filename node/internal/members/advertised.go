package members

import (
	"context"
	"errors"
	"fmt"
	"time"

	"millrace/internal/base/tick"
	"millrace/node/internal/peer"
)

// A node that has not reached itself at its advertised address after advertisePatience logs a
// warning, and one more each advertiseRepeat.
const (
	advertisePatience = 5 * time.Second
	advertiseRepeat   = time.Minute
)

// CheckAdvertised connects to the address that this node tells the others, until it reaches
// itself there. A wrong --advertise is hard to find otherwise: this node sees the others, and
// they do not see it.
func (ms *Roster) CheckAdvertised(ctx context.Context) error {
	warn := time.Now().Add(advertisePatience)
	for {
		why := ms.ReachItself(ctx, ms.Addrs.Peer)
		if why == nil || ctx.Err() != nil {
			return nil
		}
		if now := time.Now(); now.After(warn) {
			warn = now.Add(advertiseRepeat)
			ms.Log.Warn("this node does not reach itself at the address that it advertises, so other nodes may not either",
				"address", ms.Addrs.Peer, "error", why, "remedy", "set --advertise to the name or an address of this machine, and let the firewall pass the port")
		}
		if !tick.Sleep(ctx, time.Second) {
			return nil
		}
	}
}

// ReachItself returns nil if this node answers at addr.
func (ms *Roster) ReachItself(ctx context.Context, addr string) error {
	info, err := ms.Hello(ctx, addr)
	switch {
	case errors.Is(err, peer.ErrSameNode):
		return nil
	case err == nil:
		return fmt.Errorf("another node, %.8s, answers there", info.NodeID)
	}
	return err
}
