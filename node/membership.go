package node

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"millrace/placement"
	"millrace/resp"
)

// The subcommands of MILLRACE NODE. Each answers the status of the nodes after it.

func nodeList(n *Node, ctx context.Context, _ []string) resp.Value {
	return operated(n.Status(ctx).Nodes, nil)
}

// nodeDrain drains a node, unless a shard would have no majority without it. After a number of seconds, if
// one is given, that ends by itself.
func nodeDrain(n *Node, ctx context.Context, argv []string) resp.Value {
	seconds := uint64(0)
	if len(argv) > 1 {
		var err error
		if seconds, err = strconv.ParseUint(argv[1], 10, 31); err != nil || seconds == 0 {
			return resp.Err("ERR value is not an integer or out of range")
		}
	}
	return n.changeNode(ctx, argv[0], func(id string) ([]string, error) {
		if err := n.needs(ctx, id); err != nil || seconds == 0 {
			return []string{"NODE.DRAIN", id, "1"}, err
		}
		return []string{"NODE.DRAINFOR", id, fmt.Sprint(uint64(time.Now().UnixMilli()) + 1000*seconds)}, nil
	})
}

// nodeCanStop answers the nodes like NODE LIST if a node can be stopped now.
func nodeCanStop(n *Node, ctx context.Context, argv []string) resp.Value {
	id, err := n.named(argv[0])
	if err == nil {
		err = n.needs(ctx, id)
	}
	if err != nil {
		return operated(nil, err)
	}
	return nodeList(n, ctx, nil)
}

// needs returns an error if a shard would have no majority without node id.
func (n *Node) needs(ctx context.Context, id string) error {
	for _, s := range n.shardStatuses(ctx, n.maps.Table()) {
		if !s.Survives(id) {
			return fmt.Errorf("%w: without node %.8s, %s has no majority of healthy replicas; millrace status says what is wrong", ErrUnsafe, id, s.Name())
		}
	}
	return nil
}

// nodeUndrain makes a node that is drained or leaves an ordinary one again.
func nodeUndrain(n *Node, ctx context.Context, argv []string) resp.Value {
	return n.changeNode(ctx, argv[0], func(id string) ([]string, error) {
		if node := n.maps.Table().Node(id); node != nil && node.State != placement.Active {
			return []string{"NODE.STATE", id, placement.Active.String()}, nil
		}
		return []string{"NODE.DRAIN", id, "0"}, nil
	})
}

// nodeDecommission makes a node leave the cluster. The word FEWER accepts that each shard loses a
// replica for good, and FORCE that the other disks may be too small.
func nodeDecommission(n *Node, ctx context.Context, argv []string) resp.Value {
	has, ok := switches(argv[1:], "fewer", "force")
	if !ok {
		return errSyntax
	}
	return n.changeNode(ctx, argv[0], func(id string) ([]string, error) {
		why := n.maps.Table().Map().TooFewWithout(id)
		switch {
		case why != "" && has["fewer"]: // nothing is copied
			return []string{"NODE.LEAVE", id, "1"}, nil
		case why == "" && !has["force"]:
			why = unfitHeirs(n.Status(ctx), id, "")
		}
		if why != "" {
			return nil, fmt.Errorf("%w: %s", ErrUnsafe, why)
		}
		return []string{"NODE.LEAVE", id, "0"}, nil
	})
}

// nodeReplace makes a node leave, and gives its replicas to another one. The word FORCE accepts an heir in
// another place, or with too little room.
func nodeReplace(n *Node, ctx context.Context, argv []string) resp.Value {
	has, ok := switches(argv[2:], "force")
	if !ok {
		return errSyntax
	}
	return n.changeNode(ctx, argv[0], func(id string) ([]string, error) {
		heir, err := n.named(argv[1])
		if err != nil {
			return nil, err
		}
		if !n.alive(heir) {
			return nil, fmt.Errorf("%w: gossip does not reach node %.8s, which is to get the replicas", ErrUnsafe, heir)
		}
		why := n.maps.Table().Map().TooFewWithout(id)
		if why == "" && !has["force"] && heir != id {
			why = unfitHeirs(n.Status(ctx), id, heir)
		}
		if why != "" {
			return nil, fmt.Errorf("%w: %s", ErrUnsafe, why)
		}
		return []string{"NODE.LEAVE", id, "0", heir}, nil
	})
}

// nodeClose closes some client connections of this node, so that these clients go to other nodes, and answers how many
// are left.
func nodeClose(n *Node, _ context.Context, argv []string) resp.Value {
	most, err := strconv.Atoi(argv[0])
	switch {
	case err != nil || most < 0:
		return resp.Err("ERR value is not an integer or out of range")
	case !n.drained():
		return operated(nil, fmt.Errorf("%w: node %.8s is not drained, so that clients would come back; millrace node drain does both", ErrUnsafe, n.id))
	}
	return operated(n.router.CloseSome(most), nil)
}

// nodeForget removes a node that holds no replica any more, such as one that died long ago. The word LOST accepts
// that its replicas are lost for good. That is refused while other nodes can get them.
func nodeForget(n *Node, ctx context.Context, argv []string) resp.Value {
	lost := len(argv) > 1
	if lost && !strings.EqualFold(argv[1], "lost") {
		return errSyntax
	}
	return n.changeNode(ctx, argv[0], func(id string) ([]string, error) {
		if n.alive(id) {
			return nil, fmt.Errorf("%w: node %.8s is alive; decommission it", ErrUnsafe, id)
		}
		fewer := "0"
		for _, s := range n.shardStatuses(ctx, n.maps.Table()) {
			switch {
			case s.ID == placement.MetaShard:
			case s.Leader == "" && lost:
				return nil, fmt.Errorf("%w: %s has no leader, so that the data of node %.8s may be the last; docs/how-to/recovery.md says what to do", ErrUnsafe, s.Name(), id)
			case s.Leader != "" && !s.Has(id):
			case !lost:
				return nil, fmt.Errorf("%w: %s may still need its replica on node %.8s; decommission the node", ErrUnsafe, s.Name(), id)
			case n.maps.Table().Map().TooFewWithout(id) == "":
				return nil, fmt.Errorf("%w: other nodes can get the replica of %s; millrace node decommission %.8s has them copy it", ErrUnsafe, s.Name(), id)
			default:
				fewer = "1"
			}
		}
		return []string{"NODE.LEAVE", id, fewer}, nil
	})
}

// changeNode runs the command of the meta group that change returns for the node that name stands for.
func (n *Node) changeNode(ctx context.Context, name string, change func(id string) ([]string, error)) resp.Value {
	id, err := n.named(name)
	if err != nil {
		return operated(nil, err)
	}
	argv, err := change(id)
	if err == nil {
		err = n.changeMap(ctx, argv...)
	}
	if err != nil && strings.HasSuffix(err.Error(), placement.DrainedAlready) {
		err = fmt.Errorf("%w: %w", ErrUnsafe, err)
	}
	if err != nil {
		return operated(nil, err)
	}
	return operated(n.Status(ctx).Nodes, nil)
}

// minNodePrefix is the number of digits of an ID that name a node, if no other ID begins with them.
const minNodePrefix = 4

// named returns the ID of the node that name stands for: "self", an address for clients, an ID or its
// first digits.
func (n *Node) named(name string) (string, error) {
	if strings.EqualFold(name, "self") {
		return n.id, nil
	}
	id := ""
	for _, node := range n.maps.Table().Nodes() {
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
