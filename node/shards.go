package node

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"millrace/call"
	"millrace/placement"
	"millrace/resp"
)

// The subcommands of MILLRACE SHARD. Each answers the status of the data shards after it.

func shardList(n *Node, ctx context.Context, _ []string) resp.Value {
	shards := n.shardStatuses(ctx, n.maps.Table())
	if len(shards) == 0 {
		return operated(nil, errNoCluster)
	}
	return operated(shards[1:], nil)
}

// shardSplit splits a shard at a slot, or where both halves have about as many bytes or calls. The controller does
// so as soon as all replicas are nearly caught up.
func shardSplit(n *Node, ctx context.Context, argv []string) resp.Value {
	s, err := n.shardNamed(argv[0])
	if err != nil {
		return operated(nil, err)
	}
	at := "bytes"
	if len(argv) > 1 {
		at = strings.ToLower(argv[1])
	}
	if slot, err := strconv.Atoi(at); err == nil && slot == 0 { // the map would take that for UNSPLIT
		return operated(nil, fmt.Errorf("no shard can be split at slot 0: shard %d has the slots %d to %d", s.ID, s.First, s.Last))
	}
	if at == "bytes" || at == "load" {
		slot, err := n.splitSlot(ctx, s, at == "load")
		if err != nil {
			return operated(nil, err)
		}
		at = strconv.Itoa(int(slot))
	}
	if err := n.changeShard(ctx, "SHARD.SPLIT", s, at); err != nil {
		return operated(nil, err)
	}
	return shardList(n, ctx, nil)
}

// splitSlot returns the slot that divides the bytes of a shard best, or its calls.
func (n *Node) splitSlot(ctx context.Context, s *placement.Shard, byLoad bool) (uint16, error) {
	if byLoad {
		st, err := n.placementStatus(ctx, s.ID)
		if err == nil && st.Load.Middle.Slot == 0 {
			err = fmt.Errorf("shard %d has too few calls, or all in one place: split it by bytes", s.ID)
		}
		return st.Load.Middle.Slot, err
	}
	m, err := n.middle(ctx, s.ID)
	if err == nil && m.Slot == 0 {
		err = fmt.Errorf("shard %d has only the slots %d to %d, which stay together", s.ID, s.First, s.Last)
	}
	return m.Slot, err
}

// changeShard runs a command of the meta group that names a shard and its version. It waits until the map knows
// of a new shard's first leader, and repeats the command if the controller has changed the shard meanwhile.
func (n *Node) changeShard(ctx context.Context, command string, s *placement.Shard, args ...string) error {
	patience, cancel := context.WithTimeout(ctx, leaderCallTimeout)
	defer cancel()
	for id, least := s.ID, s.Version; ; least = s.Version + 1 {
		inTime := await(patience, func() bool {
			s = n.maps.Table().ShardByID(id)
			return s == nil || s.Founded && s.Version >= least
		})
		if s == nil {
			return fmt.Errorf("shard %d was split meanwhile; millrace shard list shows all", id)
		}
		err := n.changeMap(ctx, append([]string{command, fmt.Sprint(id), fmt.Sprint(s.Version)}, args...)...)
		if err == nil || !inTime || !strings.HasPrefix(err.Error(), "STALE") {
			return err
		}
	}
}

// shardUnsplit takes back the wish to split a shard, if it is not too late.
func shardUnsplit(n *Node, ctx context.Context, argv []string) resp.Value {
	s, err := n.shardNamed(argv[0])
	if err != nil {
		return operated(nil, err)
	}
	if err := n.changeShard(ctx, "SHARD.SPLIT", s, "0"); err != nil {
		return operated(nil, err)
	}
	return shardList(n, ctx, nil)
}

// middle asks the leader of a shard where a split divides its bytes best.
func (n *Node) middle(ctx context.Context, id uint32) (m call.Middle, err error) {
	v, err := n.caller.do(ctx, id, call.Admin, []byte("MIDDLE"))
	if err != nil {
		return m, err
	}
	if err := json.Unmarshal(v.Str, &m); err != nil {
		return m, fmt.Errorf("middle of shard %d: %w", id, err)
	}
	return m, nil
}

// shardTransfer hands the leadership of a shard to a replica. It stays there until the nodes are uneven, or for good if the shard is pinned.
func shardTransfer(n *Node, ctx context.Context, argv []string) resp.Value {
	s, err := n.shardNamed(argv[0])
	if err != nil {
		return operated(nil, err)
	}
	to, err := n.named(argv[1])
	if err != nil {
		return operated(nil, err)
	}
	if err := n.canLead(ctx, s, to); err != nil {
		return operated(nil, err)
	}
	if err := n.changeShard(ctx, "SHARD.PREFER", s, to); err != nil {
		return operated(nil, err)
	}
	if leader, _ := n.leaders.Get(s.ID); leader != to {
		if err := (world{n}).Transfer(ctx, s.ID, to); err != nil {
			return operated(nil, fmt.Errorf("%w: it is tried again until node %.8s leads", err, to))
		}
	}
	return shardList(n, ctx, nil)
}

// canLead returns why node id cannot take over the leadership of a shard now, or nil.
func (n *Node) canLead(ctx context.Context, s *placement.Shard, id string) error {
	node := n.maps.Table().Node(id)
	switch {
	case !s.HasReplica(id):
		return fmt.Errorf("%w: node %.8s has no replica of shard %d; millrace shard move brings one there", ErrUnsafe, id, s.ID)
	case node.State != placement.Active || node.Drained:
		return fmt.Errorf("%w: node %.8s is drained or leaves; millrace node undrain ends that", ErrUnsafe, id)
	}
	st, err := n.placementStatus(ctx, s.ID)
	switch {
	case err != nil:
		return err
	case !st.CanTakeOver(id):
		return fmt.Errorf("%w: the replica on node %.8s does not answer or has not caught up; millrace status --wait waits for it", ErrUnsafe, id)
	}
	return nil
}

// shardMove moves a replica of a shard from a node to another one, and pins the shard.
func shardMove(n *Node, ctx context.Context, argv []string) resp.Value {
	s, err := n.shardNamed(argv[0])
	if err != nil {
		return operated(nil, err)
	}
	var ids [2]string
	for i := range ids {
		if ids[i], err = n.named(argv[1+i]); err != nil {
			return operated(nil, err)
		}
	}
	from, to := ids[0], ids[1]
	m, reached := n.gossip.Lookup(to)
	switch {
	case !s.HasReplica(from):
		err = fmt.Errorf("node %.8s has no replica of shard %d: millrace shard list shows those that have", from, s.ID)
	case s.HasReplica(to):
		err = fmt.Errorf("%w: node %.8s has a replica of shard %d already; choose another node", ErrUnsafe, to, s.ID)
	case !n.alive(to):
		err = fmt.Errorf("%w: gossip does not reach node %.8s, which is to get the replica; start it, or choose another node", ErrUnsafe, to)
	case reached && m.Meta.Full || to == n.id && n.space.low.Load():
		err = fmt.Errorf("%w: the disk of node %.8s is nearly full; choose another node", ErrUnsafe, to)
	}
	if err == nil {
		err = n.changeShard(ctx, "SHARD.MOVE", s, from, to)
	}
	if err != nil {
		return operated(nil, err)
	}
	return shardList(n, ctx, nil)
}

// shardPin keeps the replicas and the leader of a shard where they are.
func shardPin(n *Node, ctx context.Context, argv []string) resp.Value {
	return n.pin(ctx, argv[0], "1")
}

// shardUnpin lets a shard move again.
func shardUnpin(n *Node, ctx context.Context, argv []string) resp.Value {
	return n.pin(ctx, argv[0], "0")
}

func (n *Node) pin(ctx context.Context, shard, pinned string) resp.Value {
	s, err := n.shardNamed(shard)
	if err == nil {
		err = n.changeShard(ctx, "SHARD.PIN", s, pinned)
	}
	if err != nil {
		return operated(nil, err)
	}
	return shardList(n, ctx, nil)
}

// shardNamed returns the shard with the ID in word.
func (n *Node) shardNamed(word string) (*placement.Shard, error) {
	id, err := strconv.ParseUint(word, 10, 32)
	s := n.maps.Table().ShardByID(uint32(id))
	if err != nil || s == nil {
		return nil, fmt.Errorf("no shard %.40q: it may be split already; millrace shard list shows all", word)
	}
	return s, nil
}
