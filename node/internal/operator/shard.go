package operator

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"millrace/admin"
	"millrace/node/internal/fitness"
	"millrace/node/internal/health"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/members"
	"millrace/node/internal/subcommand"
	"millrace/node/placement"
	"millrace/resp"
)

// The subcommands of MILLRACE SHARD. Each answers the status of the data shards after it.

func (o *Service) shardList(ctx context.Context, _ []string) resp.Value {
	shards := o.Shards.ShardStatuses(ctx, o.Members.Table())
	if len(shards) == 0 {
		return subcommand.Reply(nil, members.ErrNoCluster)
	}
	return subcommand.Reply(shards[1:], nil)
}

// onShard runs change on the shard with the ID in word, and answers like SHARD LIST.
func (o *Service) onShard(ctx context.Context, word string, change func(*placement.Shard) error) resp.Value {
	s, err := o.Members.ShardNamed(word)
	if err == nil {
		err = change(s)
	}
	if err != nil {
		return subcommand.Reply(nil, err)
	}
	return o.shardList(ctx, nil)
}

// shardSplit splits a shard at a slot, or where both halves have about as many bytes or calls. The controller does
// so as soon as all replicas are nearly caught up.
func (o *Service) shardSplit(ctx context.Context, argv []string) resp.Value {
	return o.onShard(ctx, argv[0], func(s *placement.Shard) error {
		at := "bytes"
		if len(argv) > 1 {
			at = strings.ToLower(argv[1])
		}
		if slot, err := strconv.Atoi(at); err == nil && slot == 0 { // the map would take that for UNSPLIT
			return fmt.Errorf("no shard can be split at slot 0: shard %d has the slots %d to %d", s.ID, s.First, s.Last)
		}
		if at == "bytes" || at == "load" {
			slot, err := o.splitSlot(ctx, s, at == "load")
			if err != nil {
				return err
			}
			at = strconv.Itoa(int(slot))
		}
		return o.changeShard(ctx, "SHARD.SPLIT", s, at)
	})
}

// splitSlot returns the slot that divides the bytes of a shard best, or its calls.
func (o *Service) splitSlot(ctx context.Context, s *placement.Shard, byLoad bool) (uint16, error) {
	if byLoad {
		st, err := o.Shards.PlacementStatus(ctx, s.ID)
		if err == nil && st.Load.Middle.Slot == 0 {
			err = fmt.Errorf("shard %d has too few calls, or all in one place: split it by bytes", s.ID)
		}
		return st.Load.Middle.Slot, err
	}
	m, err := o.Shards.Middle(ctx, s.ID)
	if err == nil && m.Slot == 0 {
		err = fmt.Errorf("shard %d has only the slots %d to %d, which stay together", s.ID, s.First, s.Last)
	}
	return m.Slot, err
}

// changeShard runs a command of the meta group that names a shard and its version. It waits until the map knows
// of a new shard's first leader, and repeats the command if the controller has changed the shard meanwhile.
func (o *Service) changeShard(ctx context.Context, command string, s *placement.Shard, args ...string) error {
	patience, cancel := context.WithTimeout(ctx, leadercall.Timeout)
	defer cancel()
	for id, least := s.ID, s.Version; ; least = s.Version + 1 {
		inTime := leadercall.Await(patience, func() bool {
			s = o.Members.Table().ShardByID(id)
			return s == nil || s.Founded && s.Version >= least
		})
		if s == nil {
			return fmt.Errorf("shard %d was split meanwhile; millrace shard list shows all", id)
		}
		err := o.Shards.ChangeMap(ctx, append([]string{command, fmt.Sprint(id), fmt.Sprint(s.Version)}, args...)...)
		if err == nil || !inTime || !strings.HasPrefix(err.Error(), "STALE") {
			return err
		}
	}
}

// shardUnsplit takes back the wish to split a shard, if it is not too late.
func (o *Service) shardUnsplit(ctx context.Context, argv []string) resp.Value {
	return o.onShard(ctx, argv[0], func(s *placement.Shard) error {
		return o.changeShard(ctx, "SHARD.SPLIT", s, "0")
	})
}

// shardTransfer hands the leadership of a shard to a replica. It stays there until the nodes are uneven, or for good if the shard is pinned.
func (o *Service) shardTransfer(ctx context.Context, argv []string) resp.Value {
	return o.onShard(ctx, argv[0], func(s *placement.Shard) error {
		to, err := o.Members.NodeNamed(argv[1])
		if err != nil {
			return err
		}
		if err := o.canLead(ctx, s, to); err != nil {
			return err
		}
		if err := o.changeShard(ctx, "SHARD.PREFER", s, to); err != nil {
			return err
		}
		if leader, _ := o.Shards.Leaders.Get(s.ID); leader != to {
			if err := o.Shards.Transfer(ctx, s.ID, to); err != nil {
				return fmt.Errorf("%w: it is tried again until node %.8s leads", err, to)
			}
		}
		return o.Shards.AwaitLeader(ctx, s.ID, to)
	})
}

// canLead returns why node id cannot take over the leadership of a shard now, or nil.
func (o *Service) canLead(ctx context.Context, s *placement.Shard, id string) error {
	node := o.Members.Table().Node(id)
	switch {
	case !s.HasReplica(id):
		return fmt.Errorf("%w: node %.8s has no replica of shard %d; millrace shard move brings one there", admin.ErrUnsafe, id, s.ID)
	case node.State != placement.Active || node.Drained:
		return fmt.Errorf("%w: node %.8s is drained or leaves; millrace node undrain ends that", admin.ErrUnsafe, id)
	}
	st, err := o.Shards.PlacementStatus(ctx, s.ID)
	switch {
	case err != nil:
		return err
	case !st.CanTakeOver(id):
		if why := o.Fitness.Survey(ctx)[id].Reason; why != fitness.Fit {
			return fmt.Errorf("%w: node %.8s is unfit to lead (%s); millrace status says more", admin.ErrUnsafe, id, why)
		}
		return fmt.Errorf("%w: the replica on node %.8s does not answer or has not caught up; millrace status --wait waits for it", admin.ErrUnsafe, id)
	case health.LeadsAway(o.Members.Table().Map(), s.ID, &st, id):
		return fmt.Errorf("%w: node %.8s is outside the leader-locality, so the leadership would return; change that with millrace cluster set leader-locality", admin.ErrUnsafe, id)
	}
	return nil
}

// shardMove moves a replica of a shard from a node to another one, and pins the shard.
func (o *Service) shardMove(ctx context.Context, argv []string) resp.Value {
	return o.onShard(ctx, argv[0], func(s *placement.Shard) error {
		from, err := o.Members.NodeNamed(argv[1])
		to, err2 := o.Members.NodeNamed(argv[2])
		if err := cmp.Or(err, err2); err != nil {
			return err
		}
		m, reached := o.Members.Gossip.Lookup(to)
		switch {
		case !s.HasReplica(from):
			return fmt.Errorf("node %.8s has no replica of shard %d: millrace shard list shows those that have", from, s.ID)
		case s.HasReplica(to):
			return fmt.Errorf("%w: node %.8s has a replica of shard %d already; choose another node", admin.ErrUnsafe, to, s.ID)
		case !o.Members.Alive(to):
			return fmt.Errorf("%w: gossip does not reach node %.8s, which is to get the replica; start it, or choose another node", admin.ErrUnsafe, to)
		case reached && m.Meta.Full || to == o.Members.ID && o.Members.Space.NearlyFull():
			return fmt.Errorf("%w: the disk of node %.8s is nearly full; choose another node", admin.ErrUnsafe, to)
		}
		return o.changeShard(ctx, "SHARD.MOVE", s, from, to)
	})
}

// shardPin keeps the replicas and the leader of a shard where they are.
func (o *Service) shardPin(ctx context.Context, argv []string) resp.Value {
	return o.onShard(ctx, argv[0], func(s *placement.Shard) error { return o.changeShard(ctx, "SHARD.PIN", s, "1") })
}

// shardUnpin lets a shard move again.
func (o *Service) shardUnpin(ctx context.Context, argv []string) resp.Value {
	return o.onShard(ctx, argv[0], func(s *placement.Shard) error { return o.changeShard(ctx, "SHARD.PIN", s, "0") })
}
