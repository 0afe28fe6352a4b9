package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"millrace/admin"
	"millrace/internal/base/input"
	"millrace/node/placement"
	"millrace/resp"
)

// The subcommands of MILLRACE NODE. Each answers the status of the nodes after it.

func (o *operator) nodeList(ctx context.Context, _ []string) resp.Value {
	return operated(o.health.status(ctx).Nodes, nil)
}

// nodeDrain drains a node, unless a shard would have no majority without it. After a number of seconds, if
// one is given, that ends by itself.
func (o *operator) nodeDrain(ctx context.Context, argv []string) resp.Value {
	seconds := int64(0)
	if len(argv) > 1 {
		var err error
		switch seconds, err = input.Seconds(argv[1]); {
		case errors.Is(err, input.ErrUnit):
			return operated(nil, err)
		case err != nil || seconds == 0 || seconds > math.MaxInt32:
			return notInteger(argv[1])
		}
	}
	return o.changeNode(ctx, argv[0], func(id string) ([]string, error) {
		if err := o.needs(ctx, id); err != nil || seconds == 0 {
			return []string{"NODE.DRAIN", id, "1"}, err
		}
		return []string{"NODE.DRAINFOR", id, fmt.Sprint(time.Now().UnixMilli() + 1000*seconds)}, nil
	})
}

// nodeCanStop answers the nodes like NODE LIST if a node can be stopped now.
func (o *operator) nodeCanStop(ctx context.Context, argv []string) resp.Value {
	id, err := o.members.nodeNamed(argv[0])
	if err == nil {
		err = o.needs(ctx, id)
	}
	if err != nil {
		return operated(nil, err)
	}
	return o.nodeList(ctx, nil)
}

// needs returns an error if a shard would have no majority without node id.
func (o *operator) needs(ctx context.Context, id string) error {
	shards := o.shards.shardStatuses(ctx, o.members.maps.Table())
	for _, s := range shards {
		if !s.Survives(id) {
			return fmt.Errorf("%w: without node %.8s, %s has no majority of healthy replicas; millrace status says what is wrong", ErrUnsafe, id, s.Name())
		}
	}
	return o.health.fitness.linksNeed(ctx, id, shards)
}

// nodeUndrain makes a node that is drained or leaves an ordinary one again.
func (o *operator) nodeUndrain(ctx context.Context, argv []string) resp.Value {
	return o.changeNode(ctx, argv[0], func(id string) ([]string, error) {
		if node := o.members.maps.Table().Node(id); node != nil && node.State != placement.Active {
			return []string{"NODE.STATE", id, placement.Active.String()}, nil
		}
		return []string{"NODE.DRAIN", id, "0"}, nil
	})
}

// nodeDecommission makes a node leave the cluster. The word FEWER accepts that each shard loses a
// replica for good, and FORCE that the other disks may be too small.
func (o *operator) nodeDecommission(ctx context.Context, argv []string) resp.Value {
	has, refusal := switches(argv[1:], "fewer", "force")
	if refusal != nil {
		return *refusal
	}
	return o.changeNode(ctx, argv[0], func(id string) ([]string, error) { return o.leaveCommand(ctx, id, has) })
}

// leaveCommand returns the command of the meta group for a decommission with the words in has, unless that is not safe.
func (o *operator) leaveCommand(ctx context.Context, id string, has map[string]bool) ([]string, error) {
	why := o.members.maps.Table().Map().TooFewWithout(id)
	switch {
	case why != "" && has["fewer"]: // nothing is copied
		return []string{"NODE.LEAVE", id, "1"}, nil
	case why == "" && !has["force"]:
		why = unfitHeirs(o.health.status(ctx), id, "")
	}
	if why != "" {
		return nil, fmt.Errorf("%w: %s", ErrUnsafe, why)
	}
	return []string{"NODE.LEAVE", id, "0"}, nil
}

// nodeReplace makes a node leave, and gives its replicas to another one. The word FORCE accepts an heir in
// another place, or with too little room.
func (o *operator) nodeReplace(ctx context.Context, argv []string) resp.Value {
	has, refusal := switches(argv[2:], "force")
	if refusal != nil {
		return *refusal
	}
	return o.changeNode(ctx, argv[0], func(id string) ([]string, error) {
		heir, err := o.members.nodeNamed(argv[1])
		if err != nil {
			return nil, err
		}
		if !o.members.alive(heir) {
			return nil, fmt.Errorf("%w: gossip does not reach node %.8s, which is to get the replicas", ErrUnsafe, heir)
		}
		why := o.members.maps.Table().Map().TooFewWithout(id)
		if why == "" && !has["force"] && heir != id {
			why = unfitHeirs(o.health.status(ctx), id, heir)
		}
		if why != "" {
			return nil, fmt.Errorf("%w: %s", ErrUnsafe, why)
		}
		return []string{"NODE.LEAVE", id, "0", heir}, nil
	})
}

// nodeClose closes some client connections of this node, so that these clients go to other nodes, and answers how many
// are left; see Router.CloseSome. The answer includes the connection that asks.
func (o *operator) nodeClose(_ context.Context, argv []string) resp.Value {
	most, err := strconv.Atoi(argv[0])
	switch {
	case err != nil || most < 0:
		return notInteger(argv[0])
	case !o.members.drained():
		return operated(nil, fmt.Errorf("%w: node %.8s is not drained, so that clients would come back; millrace node drain does both", ErrUnsafe, o.members.id))
	}
	return operated(o.closeClients(most)+1, nil)
}

// nodeForget removes a node that holds no replica any more, such as one that died long ago. The word LOST accepts
// that its replicas are lost for good. That is refused while other nodes can get them.
func (o *operator) nodeForget(ctx context.Context, argv []string) resp.Value {
	lost := len(argv) > 1
	if lost && !strings.EqualFold(argv[1], "lost") {
		return unexpected(argv[1])
	}
	return o.changeNode(ctx, argv[0], func(id string) ([]string, error) {
		if o.members.alive(id) {
			return nil, fmt.Errorf("%w: node %.8s is alive; decommission it", ErrUnsafe, id)
		}
		fewer := "0"
		for _, s := range o.shards.shardStatuses(ctx, o.members.maps.Table()) {
			switch {
			case s.ID == placement.MetaShard:
			case s.Leader == "" && lost:
				return nil, fmt.Errorf("%w: %s has no leader, so that the data of node %.8s may be the last; docs/how-to/recovery.md says what to do", ErrUnsafe, s.Name(), id)
			case s.Leader != "" && !s.Has(id):
			case !lost:
				return nil, fmt.Errorf("%w: %s may still need its replica on node %.8s; millrace status names the command that takes the node out", ErrUnsafe, s.Name(), id)
			case o.members.maps.Table().Map().TooFewWithout(id) == "":
				return nil, fmt.Errorf("%w: other nodes can get the replica of %s; millrace node decommission %.8s has them copy it", ErrUnsafe, s.Name(), id)
			default:
				fewer = "1"
			}
		}
		return []string{"NODE.LEAVE", id, fewer}, nil
	})
}

// changeNode runs the command of the meta group that change returns for the node that name stands for.
func (o *operator) changeNode(ctx context.Context, name string, change func(id string) ([]string, error)) resp.Value {
	id, err := o.members.nodeNamed(name)
	if err != nil {
		return operated(nil, err)
	}
	argv, err := change(id)
	if err == nil {
		err = o.shards.changeMap(ctx, argv...)
	}
	if err != nil && strings.HasSuffix(err.Error(), placement.DrainedAlready) {
		err = fmt.Errorf("%w: %w", ErrUnsafe, err)
	}
	if err != nil {
		return operated(nil, err)
	}
	return operated(o.health.status(ctx).Nodes, nil)
}

// takers returns the active nodes without a replica of s. The ready ones can get it now; the others are drained or unreachable.
func takers(s *admin.ShardStatus, nodes []admin.NodeStatus) (ready, absent []string) {
	for i := range nodes {
		switch n := &nodes[i]; {
		case n.State != placement.Active.String() || s.Has(n.ID):
		case n.Alive && !n.Drained:
			ready = append(ready, n.ID)
		default:
			absent = append(absent, n.ID)
		}
	}
	return ready, absent
}

// waitsFor names the shard that keeps a leaver, and what it lacks. A shard that is under way comes first, then
// one that can go next, then one that cannot go. It returns "" if the node has no replica.
func waitsFor(leaver string, nodes []admin.NodeStatus, shards []admin.ShardStatus) string {
	var next, stuck string
	for i := range shards {
		s := &shards[i]
		ready, absent := takers(s, nodes)
		switch {
		case s.ID == placement.MetaShard:
		case s.Leader == "":
			stuck = cmp.Or(stuck, s.Name()+" has no leader")
		case !s.Has(leaver):
		case s.Unsettled != "":
			return s.Name() + " " + s.Unsettled
		case len(ready) == 0 && len(absent) > 0:
			stuck = cmp.Or(stuck, fmt.Sprintf("%s has nowhere to go while node %.8s is drained or unreachable", s.Name(), absent[0]))
		default:
			next = cmp.Or(next, s.Name()+" comes next")
		}
	}
	return cmp.Or(next, stuck)
}

// unfitHeirs returns why the replicas of a leaver should not go to heir, or "". Without an heir, each replica goes to the node
// with the most room that can take it. It needs a fifth more than its size, for compactions. A disk of unknown size has room.
func unfitHeirs(st admin.Status, leaver, heir string) string {
	place, free := make(map[string]string), make(map[string]uint64)
	for _, n := range st.Nodes {
		place[n.ID], free[n.ID] = n.Locality, n.DiskBytes-min(n.DiskBytes, n.DiskUsedBytes)
		if n.DiskBytes == 0 {
			free[n.ID] = math.MaxUint64
		}
	}
	if heir != "" && place[heir] != place[leaver] {
		return fmt.Sprintf("node %.8s is in %q, and node %.8s in %q; choose a node in the same place, or add --force", leaver, place[leaver], heir, place[heir])
	}
	for _, s := range slices.SortedFunc(slices.Values(st.Shards), func(a, b admin.ShardStatus) int { return cmp.Compare(b.Bytes, a.Bytes) }) {
		ready, absent := takers(&s, st.Nodes)
		switch {
		case s.ID == placement.MetaShard || !s.Has(leaver) || len(ready)+len(absent) == 0:
			continue
		case heir != "" && !s.Has(heir):
			ready = []string{heir}
		case len(ready) == 0: // the replica waits for one of these
			ready = absent
		}
		to := slices.MaxFunc(ready, func(a, b string) int { return cmp.Compare(free[a], free[b]) })
		need := s.Bytes + s.Bytes/5
		if need > free[to] {
			return fmt.Sprintf("shard %d needs %d MiB, and node %.8s would have only %d MiB for it; make room, or add --force", s.ID, need>>20, to, free[to]>>20)
		}
		free[to] -= need
	}
	return ""
}
