package operator

import (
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
	"millrace/internal/base/tick"
	"millrace/node/internal/health"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/subcommand"
	"millrace/node/placement"
	"millrace/resp"
)

// The subcommands of MILLRACE NODE. Each answers the status of the nodes after it.

func (o *Service) nodeList(ctx context.Context, _ []string) resp.Value {
	return subcommand.Reply(o.Status(ctx).Nodes, nil)
}

// nodeDrain drains a node, unless a shard would have no majority without it. After a number of seconds, if
// one is given, that ends by itself.
func (o *Service) nodeDrain(ctx context.Context, argv []string) resp.Value {
	seconds := int64(0)
	if len(argv) > 1 {
		var err error
		switch seconds, err = input.Seconds(argv[1]); {
		case errors.Is(err, input.ErrUnit):
			return subcommand.Reply(nil, err)
		case err != nil || seconds == 0 || seconds > math.MaxInt32:
			return subcommand.NotInteger(argv[1])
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
func (o *Service) nodeCanStop(ctx context.Context, argv []string) resp.Value {
	id, err := o.Members.NodeNamed(argv[0])
	if err == nil {
		err = o.needs(ctx, id)
	}
	if err != nil {
		return subcommand.Reply(nil, err)
	}
	return o.nodeList(ctx, nil)
}

// needs returns an error if a shard would have no majority without node id.
func (o *Service) needs(ctx context.Context, id string) error {
	shards := o.Shards.ShardStatuses(ctx, o.Members.Table())
	for _, s := range shards {
		if !s.Survives(id) {
			return fmt.Errorf("%w: without node %.8s, %s has no majority of healthy replicas; millrace status says what is wrong", admin.ErrUnsafe, id, s.Name())
		}
	}
	return o.linksNeed(ctx, id, shards)
}

// nodeUndrain makes a node that is drained or leaves an ordinary one again.
func (o *Service) nodeUndrain(ctx context.Context, argv []string) resp.Value {
	return o.changeNode(ctx, argv[0], func(id string) ([]string, error) {
		if node := o.Members.Table().Node(id); node != nil && node.State != placement.Active {
			return []string{"NODE.STATE", id, placement.Active.String()}, nil
		}
		return []string{"NODE.DRAIN", id, "0"}, nil
	})
}

// nodeDecommission makes a node leave the cluster. The word FEWER accepts that each shard loses a
// replica for good, and FORCE that the other disks may be too small.
func (o *Service) nodeDecommission(ctx context.Context, argv []string) resp.Value {
	has, refusal := subcommand.Switches(argv[1:], "fewer", "force")
	if refusal != nil {
		return *refusal
	}
	return o.changeNode(ctx, argv[0], func(id string) ([]string, error) { return o.leaveCommand(ctx, id, has) })
}

// leaveCommand returns the command of the meta group for a decommission with the words in has, unless that is not safe.
func (o *Service) leaveCommand(ctx context.Context, id string, has map[string]bool) ([]string, error) {
	why := o.Members.Table().Map().TooFewWithout(id)
	switch {
	case why != "" && has["fewer"]: // nothing is copied
		return []string{"NODE.LEAVE", id, "1"}, nil
	case why == "" && !has["force"]:
		why = health.UnfitHeirs(o.Status(ctx), id, "")
	}
	if why != "" {
		return nil, fmt.Errorf("%w: %s", admin.ErrUnsafe, why)
	}
	return []string{"NODE.LEAVE", id, "0"}, nil
}

// nodeReplace makes a node leave, and gives its replicas to another one. The word FORCE accepts an heir in
// another place, or with too little room.
func (o *Service) nodeReplace(ctx context.Context, argv []string) resp.Value {
	has, refusal := subcommand.Switches(argv[2:], "force")
	if refusal != nil {
		return *refusal
	}
	return o.changeNode(ctx, argv[0], func(id string) ([]string, error) {
		heir, err := o.Members.NodeNamed(argv[1])
		if err != nil {
			return nil, err
		}
		if !o.Members.Alive(heir) {
			return nil, fmt.Errorf("%w: gossip does not reach node %.8s, which is to get the replicas", admin.ErrUnsafe, heir)
		}
		why := o.Members.Table().Map().TooFewWithout(id)
		if why == "" && !has["force"] && heir != id {
			why = health.UnfitHeirs(o.Status(ctx), id, heir)
		}
		if why != "" {
			return nil, fmt.Errorf("%w: %s", admin.ErrUnsafe, why)
		}
		return []string{"NODE.LEAVE", id, "0", heir}, nil
	})
}

// nodeClose closes some client connections of this node, so that these clients go to other nodes, and answers how many
// are left; see Router.CloseSome. The answer includes the connection that asks.
func (o *Service) nodeClose(_ context.Context, argv []string) resp.Value {
	most, err := strconv.Atoi(argv[0])
	switch {
	case err != nil || most < 0:
		return subcommand.NotInteger(argv[0])
	case !o.Members.Drained():
		return subcommand.Reply(nil, fmt.Errorf("%w: node %.8s is not drained, so that clients would come back; millrace node drain does both", admin.ErrUnsafe, o.Members.ID))
	}
	return subcommand.Reply(o.CloseClients(most)+1, nil)
}

// nodeForget removes a node that holds no replica any more, such as one that died long ago. The word LOST accepts
// that its replicas are lost for good. That is refused while other nodes can get them.
func (o *Service) nodeForget(ctx context.Context, argv []string) resp.Value {
	lost := len(argv) > 1
	if lost && !strings.EqualFold(argv[1], "lost") {
		return subcommand.Unexpected(argv[1])
	}
	return o.changeNode(ctx, argv[0], func(id string) ([]string, error) {
		if o.Members.Alive(id) {
			return nil, fmt.Errorf("%w: node %.8s is alive; decommission it", admin.ErrUnsafe, id)
		}
		fewer := "0"
		for _, s := range o.Shards.ShardStatuses(ctx, o.Members.Table()) {
			switch {
			case s.ID == placement.MetaShard:
			case s.Leader == "" && lost:
				return nil, fmt.Errorf("%w: %s has no leader, so that the data of node %.8s may be the last; docs/how-to/recovery.md says what to do", admin.ErrUnsafe, s.Name(), id)
			case s.Leader != "" && !s.Has(id):
			case !lost:
				return nil, fmt.Errorf("%w: %s may still need its replica on node %.8s; millrace status names the command that takes the node out", admin.ErrUnsafe, s.Name(), id)
			case o.Members.Table().Map().TooFewWithout(id) == "":
				return nil, fmt.Errorf("%w: other nodes can get the replica of %s; millrace node decommission %.8s has them copy it", admin.ErrUnsafe, s.Name(), id)
			default:
				fewer = "1"
			}
		}
		return []string{"NODE.LEAVE", id, fewer}, nil
	})
}

// changeNode runs the command of the meta group that change returns for the node that name stands for.
func (o *Service) changeNode(ctx context.Context, name string, change func(id string) ([]string, error)) resp.Value {
	id, err := o.Members.NodeNamed(name)
	if err != nil {
		return subcommand.Reply(nil, err)
	}
	argv, err := change(id)
	if err == nil {
		err = o.Shards.ChangeMap(ctx, argv...)
	}
	if err != nil && strings.HasSuffix(err.Error(), placement.DrainedAlready) {
		err = fmt.Errorf("%w: %w", admin.ErrUnsafe, err)
	}
	if err != nil {
		return subcommand.Reply(nil, err)
	}
	return subcommand.Reply(o.Status(ctx).Nodes, nil)
}

// reconnectWithin is the time that a check of the links leaves a node that has just started to make its connections.
const reconnectWithin = 2 * time.Second

// linksNeed returns an error if the healthy voters of a shard, without node id, lack the links to form a majority.
func (o *Service) linksNeed(ctx context.Context, id string, shards []admin.ShardStatus) error {
	for deadline := time.Now().Add(reconnectWithin); ; {
		reports := o.Fitness.Survey(ctx)
		i := slices.IndexFunc(shards, func(s admin.ShardStatus) bool { return !reports.CanElect(health.VotersWithout(&s, id)) })
		if i < 0 {
			return nil
		}
		if time.Now().After(deadline) || !tick.Sleep(ctx, leadercall.Pause) {
			return fmt.Errorf("%w: without node %.8s, the other voters of %s do not reach each other; millrace status names the link", admin.ErrUnsafe, id, shards[i].Name())
		}
	}
}
