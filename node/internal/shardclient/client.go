package shardclient

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/internal/format/op"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/node/internal/delivery"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/members"
	"millrace/node/internal/replicas"
	"millrace/node/placement"
	"millrace/resp"
	"millrace/router"
)

// ErrLongName refuses a key that no shard can have.
var ErrLongName = fmt.Errorf("the name of a key has at most %d bytes", keyspace.MaxKeyLen)

// Client makes the node's own requests to shards: for their status, for a change of the map or of their
// voters, and for data. Any goroutine may use it.
type Client struct {
	Log      *slog.Logger
	Members  *members.Roster
	Replicas *replicas.Set
	Leaders  *placement.Leaders
	Delivery *delivery.Delivery
	Caller   *leadercall.Caller
}

// NodesToAsk returns the nodes that may know the leader of a shard, the likeliest first:
// this node if it has a replica, and then the other nodes that the map gives one.
func (sc *Client) NodesToAsk(shard uint32) []string {
	var nodes []string
	if sc.Replicas.Get(shard) != nil {
		nodes = append(nodes, sc.Members.ID)
	}
	wanted := sc.Members.Table().Replicas(shard)
	for _, id := range wanted {
		if id != sc.Members.ID {
			nodes = append(nodes, id)
		}
	}
	if shard != placement.MetaShard && len(wanted) == 1 {
		// While the only replica moves, the map names its new node, which has yet to hear of the leader.
		for _, other := range sc.Members.Table().Nodes() {
			if other.ID != sc.Members.ID && other.ID != wanted[0] && sc.Members.Alive(other.ID) {
				nodes = append(nodes, other.ID)
			}
		}
	}
	if len(nodes) > 1 || shard != placement.MetaShard {
		return nodes
	}
	// This node has no map yet. Every node that is in the cluster has a replica of the meta
	// group, and gossip tells which nodes are.
	for _, m := range sc.Members.Gossip.Members() {
		if m.ID != sc.Members.ID && m.Meta.InCluster {
			nodes = append(nodes, m.ID)
		}
	}
	return nodes
}

// ChangeMap runs a command of the meta group, and returns once this node has the new map. A refusal
// is returned as an error without its code.
func (sc *Client) ChangeMap(ctx context.Context, argv ...string) error {
	reply, err := sc.Caller.Do(ctx, placement.MetaShard, call.Write, leadercall.Words(argv)...)
	if reply.IsErr() {
		return errors.New(strings.TrimPrefix(string(reply.Str), "ERR "))
	}
	if err != nil {
		return err
	}
	sc.Log.Info("the cluster map was changed", "user", router.UserOf(ctx), "change", strings.Join(argv, " "))
	ctx, cancel := context.WithTimeout(ctx, leadercall.Timeout)
	defer cancel()
	if !leadercall.Await(ctx, func() bool { return sc.Members.Table().Version() >= uint64(reply.Int) }) {
		return call.ErrInDoubt // it is done, but this node does not know it yet
	}
	return nil
}

// Change asks a shard's leader for one change of its Raft configuration, which must still
// be the one with index configIndex. verb is ADDNONVOTER, ADDVOTER or REMOVE.
func (sc *Client) Change(ctx context.Context, id uint32, configIndex uint64, verb, node string) error {
	_, err := sc.Caller.Do(ctx, id, call.Admin, leadercall.Words([]string{verb, node, fmt.Sprint(configIndex)})...)
	return err
}

// Transfer hands the leadership of a shard to a node.
func (sc *Client) Transfer(ctx context.Context, id uint32, node string) error {
	_, err := sc.Caller.Do(ctx, id, call.Admin, leadercall.Words([]string{"TRANSFER", node})...)
	return err
}

// ReadReplica runs a command on this node's replica of a shard, as it is now. An error reply is an error.
func (sc *Client) ReadReplica(ctx context.Context, shard uint32, argv ...string) (resp.Value, error) {
	v, err := sc.Caller.Ask(ctx, sc.Members.ID, leadercall.NewCall(shard, 0, call.ReadStale, leadercall.Words(argv)))
	if v.IsErr() {
		err = errors.New(string(v.Str))
	}
	return v, err
}

// ReadLeader runs a command that only reads on the leader of a shard. An error reply is an error.
func (sc *Client) ReadLeader(ctx context.Context, shard uint32, argv ...string) (resp.Value, error) {
	return sc.Caller.Do(ctx, shard, call.Read, leadercall.Words(argv)...)
}

// ShardOf returns the shard that has a key now.
func (sc *Client) ShardOf(key []byte) (uint32, bool) {
	if s := sc.Members.Table().Shard(kv.Slot(key)); s != nil {
		return s.ID, true
	}
	return 0, false
}

// CallSlot runs commands for a key as one call on the leader of its slot.
func (sc *Client) CallSlot(ctx context.Context, slot uint16, kind call.Kind, key string, commands ...[]string) (resp.Value, error) {
	s := sc.Members.Table().Shard(slot)
	switch {
	case s == nil:
		return resp.Value{}, members.ErrNoCluster
	case len(key) > keyspace.MaxKeyLen:
		return resp.Value{}, ErrLongName
	}
	var cmds [][][]byte
	for _, argv := range commands {
		cmds = append(cmds, leadercall.Words(argv))
	}
	return sc.Caller.DoAll(ctx, s.ID, kind, cmds)
}

// AskShards runs a command in all data shards at once.
func (sc *Client) AskShards(ctx context.Context, kind call.Kind, cmd op.Command) ([]resp.Value, error) {
	shards := sc.Members.Table().Shards()
	if len(shards) == 0 {
		return nil, members.ErrNoCluster
	}
	var g errgroup.Group
	replies := make([]resp.Value, len(shards))
	for i, s := range shards {
		g.Go(func() (err error) {
			if replies[i], err = sc.Caller.Do(ctx, s.ID, kind, cmd...); replies[i].IsErr() {
				return admin.Refusal(replies[i].Str)
			}
			if err != nil && kind == call.Write {
				return fmt.Errorf("%w: other shards may have done it, so repeat the command (%w)", call.ErrInDoubt, err)
			}
			return err
		})
	}
	return replies, g.Wait()
}
