package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"millrace/node/peer"
)

// ErrCopied is wrapped by the error of a node that finds another one with its ID. One of the two data directories is a copy.
var ErrCopied = errors.New("two nodes run on copies of one data directory")

// copied returns the error of a node whose twin runs. evidence says where. The node that started later ends, which
// may be the original.
func copied(evidence error) error {
	return fmt.Errorf("%w (%w): keep the original; stop the node that has the copy, and start it on an empty directory", ErrCopied, evidence)
}

// checkOriginal returns ErrCopied if a node with this node's ID answers at the address at which the
// directory was last used. It runs before this node talks to the others, which would otherwise take it for the
// original after a restart, and drop their connections to that one.
//
// An original that has moved since the copy was made is found by gossip, a few seconds later.
func (n *Node) checkOriginal() error {
	var last Addresses
	b, err := os.ReadFile(filepath.Join(n.cfg.DataDir, AddressesFile))
	if moved := err == nil && json.Unmarshal(b, &last) == nil && last.Peer != n.addrs.Peer; !moved {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), helloTimeout)
	defer cancel()
	// This node answers no greeting yet, so it cannot meet itself under another name.
	if _, err := n.peers.Hello(ctx, last.Peer); errors.Is(err, peer.ErrSameNode) {
		return copied(fmt.Errorf("node %.8s answers at %s", n.id, last.Peer))
	}
	return nil
}
