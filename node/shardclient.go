package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/internal/format/op"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/node/placement"
	"millrace/resp"
	"millrace/router"
	"millrace/shard"
	"millrace/stream"
)

var errLongName = fmt.Errorf("the name of a key has at most %d bytes", keyspace.MaxKeyLen)

// shardClient makes the node's own requests to shards: for their status, for a change of the map or of their
// voters, and for data. Any goroutine may use it.
type shardClient struct {
	log      *slog.Logger
	members  *members
	replicas *replicas
	leaders  *placement.Leaders
	delivery *delivery
	caller   *leaderCaller
}

// nodesToAsk returns the nodes that may know the leader of a shard, the likeliest first:
// this node if it has a replica, and then the other nodes that the map gives one.
func (sc *shardClient) nodesToAsk(shard uint32) []string {
	var nodes []string
	if sc.replicas.get(shard) != nil {
		nodes = append(nodes, sc.members.id)
	}
	wanted := sc.members.maps.Table().Replicas(shard)
	for _, id := range wanted {
		if id != sc.members.id {
			nodes = append(nodes, id)
		}
	}
	if shard != placement.MetaShard && len(wanted) == 1 {
		// While the only replica moves, the map names its new node, which has yet to hear of the leader.
		for _, other := range sc.members.maps.Table().Nodes() {
			if other.ID != sc.members.id && other.ID != wanted[0] && sc.members.alive(other.ID) {
				nodes = append(nodes, other.ID)
			}
		}
	}
	if len(nodes) > 1 || shard != placement.MetaShard {
		return nodes
	}
	// This node has no map yet. Every node that is in the cluster has a replica of the meta
	// group, and gossip tells which nodes are.
	for _, m := range sc.members.gossip.Members() {
		if m.ID != sc.members.id && m.Meta.InCluster {
			nodes = append(nodes, m.ID)
		}
	}
	return nodes
}

// changeMap runs a command of the meta group, and returns once this node has the new map. A refusal
// is returned as an error without its code.
func (sc *shardClient) changeMap(ctx context.Context, argv ...string) error {
	reply, err := sc.caller.do(ctx, placement.MetaShard, call.Write, words(argv)...)
	if reply.IsErr() {
		return errors.New(strings.TrimPrefix(string(reply.Str), "ERR "))
	}
	if err != nil {
		return err
	}
	sc.log.Info("the cluster map was changed", "user", router.UserOf(ctx), "change", strings.Join(argv, " "))
	ctx, cancel := context.WithTimeout(ctx, leaderCallTimeout)
	defer cancel()
	if !await(ctx, func() bool { return sc.members.maps.Table().Version() >= uint64(reply.Int) }) {
		return call.ErrInDoubt // it is done, but this node does not know it yet
	}
	return nil
}

// change asks a shard's leader for one change of its Raft configuration, which must still
// be the one with index configIndex. verb is one of the three above.
func (sc *shardClient) change(ctx context.Context, id uint32, configIndex uint64, verb, node string) error {
	_, err := sc.caller.do(ctx, id, call.Admin, words([]string{verb, node, fmt.Sprint(configIndex)})...)
	return err
}

// Transfer hands the leadership of a shard to a node.
func (sc *shardClient) Transfer(ctx context.Context, id uint32, node string) error {
	_, err := sc.caller.do(ctx, id, call.Admin, words([]string{"TRANSFER", node})...)
	return err
}

// awaitLeader waits until node leads a shard and takes writes. After leaderCallTimeout it returns
// call.ErrInDoubt, because the node may still take over.
func (sc *shardClient) awaitLeader(ctx context.Context, id uint32, node string) error {
	ctx, cancel := context.WithTimeout(ctx, leaderCallTimeout)
	defer cancel()
	leads := await(ctx, func() bool {
		st, err := sc.shardStatus(ctx, id)
		return err == nil && st.Ready && st.Node == node
	})
	if !leads {
		return fmt.Errorf("%w: node %.8s does not lead shard %d yet; millrace shard list shows the leader", call.ErrInDoubt, node, id)
	}
	return nil
}

// shardStatus asks the leader of a shard for its status.
func (sc *shardClient) shardStatus(ctx context.Context, id uint32) (shard.Status, error) {
	return sc.askStatus(ctx, id, "STATUS")
}

// askStatus sends a request that the leader of a shard answers with its status.
func (sc *shardClient) askStatus(ctx context.Context, id uint32, request string) (shard.Status, error) {
	var st shard.Status
	v, err := sc.caller.do(ctx, id, call.Admin, []byte(request))
	if err != nil {
		return st, err
	}
	if err := json.Unmarshal(v.Str, &st); err != nil {
		return st, fmt.Errorf("status of shard %d: %w", id, err)
	}
	return st, nil
}

// placementStatus asks the leader of a shard for its status, and then all replicas in
// parallel how far they are.
func (sc *shardClient) placementStatus(ctx context.Context, id uint32) (placement.ShardStatus, error) {
	st, err := sc.shardStatus(ctx, id)
	if err != nil {
		return placement.ShardStatus{}, err
	}
	if !st.Ready && st.End == nil { // it still shows an earlier configuration
		return placement.ShardStatus{}, fmt.Errorf("the leader of shard %d is not ready", id)
	}
	out := placement.ShardStatus{Leader: st.Node, Term: st.Term, Commit: st.Commit, ConfigIndex: st.ConfigurationIndex, Bytes: st.StateBytes, Load: st.Load}
	out.OpenIntents, out.OldestIntentMS, out.AheadMS = st.OpenIntents, st.OldestIntentMS, st.AheadMS
	for _, r := range st.Stalls {
		out.Stalls = append(out.Stalls, r.String())
	}
	out.RecordBytes = uint64(st.LogBytes) / max(st.LogRecords, 1)
	if st.End == nil && out.Bytes > placement.LargeShard {
		out.Middle, _ = sc.middle(ctx, id) // without an answer, no split is advised
	}
	if e := st.End; e != nil {
		out.End = &placement.End{Index: e.Index, At: e.At, Heir: e.Heir}
	}
	for _, v := range st.Voters {
		out.Servers = append(out.Servers, placement.Server{ID: v, Voter: true})
	}
	for _, v := range st.Nonvoters {
		out.Servers = append(out.Servers, placement.Server{ID: v})
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for i := range out.Servers {
		s := &out.Servers[i]
		if p, ok := st.Sending[s.ID]; ok {
			s.Snapshot = &p
		}
		s.DiffersAt, s.Setback = st.Differing[s.ID], st.Setbacks[s.ID]
		wg.Go(func() {
			p, err := sc.delivery.Probe(ctx, s.ID, id)
			if s.Halted = p.Halted; err == nil && p.Hosted && !p.Halted {
				s.Answered, s.LastIndex, s.Applied, s.Draining = true, p.LastIndex, p.Applied, p.Draining
			}
		})
	}
	wg.Wait()
	return out, nil
}

// probeTimeout limits the question to one replica how far it is.
const probeTimeout = time.Second

// shardStatuses asks about all shards in parallel, the meta group included.
func (sc *shardClient) shardStatuses(ctx context.Context, t *placement.Table) []admin.ShardStatus {
	if t.ClusterID() == "" {
		return []admin.ShardStatus{}
	}
	out := []admin.ShardStatus{{ID: placement.MetaShard}}
	for _, s := range t.Shards() {
		out = append(out, admin.ShardStatus{ID: s.ID, FirstSlot: int(s.First), LastSlot: int(s.Last), Preferred: s.Preferred, Cut: int(s.Cut), Pinned: s.Pinned})
	}
	var wg sync.WaitGroup
	for i := range out {
		wg.Go(func() {
			out[i].Replicas = []admin.ReplicaStatus{}
			st, err := sc.placementStatus(ctx, out[i].ID)
			if err != nil {
				return // Leader stays empty: no leader answers
			}
			out[i].Middle, out[i].Load, out[i].Unsettled = st.Middle, st.Load, t.Map().Waits(out[i].ID, &st)
			out[i].Leader, out[i].Term, out[i].Commit, out[i].Bytes = st.Leader, st.Term, st.Commit, st.Bytes
			out[i].OpenIntents, out[i].OldestIntentMS, out[i].AheadMS = st.OpenIntents, st.OldestIntentMS, st.AheadMS
			out[i].Stalls = st.Stalls
			for _, r := range st.Servers {
				rs := admin.ReplicaStatus{Node: r.ID, Voter: r.Voter, Reached: r.Answered, Halted: r.Halted, DiffersAt: r.DiffersAt, Snapshot: r.Snapshot, Setback: r.Setback}
				if r.Answered {
					rs.Applied, rs.Lag = r.Applied, st.Commit-min(st.Commit, r.Applied)
					rs.LagBytes = rs.Lag * st.RecordBytes
				}
				out[i].Replicas = append(out[i].Replicas, rs)
			}
		})
	}
	wg.Wait()
	return out
}

// middle asks the leader of a shard where a split divides its bytes best.
func (sc *shardClient) middle(ctx context.Context, id uint32) (m call.Middle, err error) {
	v, err := sc.caller.do(ctx, id, call.Admin, []byte("MIDDLE"))
	if err != nil {
		return m, err
	}
	if err := json.Unmarshal(v.Str, &m); err != nil {
		return m, fmt.Errorf("middle of shard %d: %w", id, err)
	}
	return m, nil
}

// errUnsettled means that a new leader does not know yet which records its predecessors
// have committed.
var errUnsettled = errors.New("the leader has not committed anything in its term yet")

// progress tells WAIT how many replicas have a shard's writes on disk. It asks the leader,
// which knows the position of each follower that has acknowledged a record in its term. A
// majority certainly has every committed record, also before the followers of a new leader
// have acknowledged anything.
//
// For example, of 3 voters the leader and one more are certain, so Sure is 1, because WAIT
// does not count the leader. For wanted 2, both followers must have the commit index on
// disk.
//
// This also holds after the shard's voters have changed: a majority of the present voters
// has the record that made them voters, and so all records before it.
func (sc *shardClient) progress(ctx context.Context, id uint32) (router.Progress, error) {
	st, err := sc.askStatus(ctx, id, "PROGRESS")
	if err != nil {
		return router.Progress{}, err
	}
	if !st.Ready {
		return router.Progress{}, errUnsettled
	}
	out := router.Progress{Sure: len(st.Voters) / 2, Commit: st.Commit, Others: make(map[string]uint64)}
	for _, replica := range append(st.Voters, st.Nonvoters...) {
		if at, ok := st.Stored[replica]; ok && replica != st.Node {
			out.Others[replica] = at
		}
	}
	return out, nil
}

// applyAcknowledged returns when this node's replica of a shard has applied every write that was acknowledged before. It also
// returns if there is no such replica or no leader, and when ctx ends.
func (sc *shardClient) applyAcknowledged(ctx context.Context, id uint32) {
	replica := sc.replicas.get(id)
	if replica == nil {
		return
	}
	p, err := sc.progress(ctx, id)
	for err == nil && replica.Applied() < p.Commit {
		time.Sleep(time.Millisecond)
		err = ctx.Err()
	}
}

// readReplica runs a command on this node's replica of a shard, as it is now. An error reply is an error.
func (sc *shardClient) readReplica(ctx context.Context, shard uint32, argv ...string) (resp.Value, error) {
	v, err := sc.caller.ask(ctx, sc.members.id, newCall(shard, 0, call.ReadStale, words(argv)))
	if v.IsErr() {
		err = errors.New(string(v.Str))
	}
	return v, err
}

// readLeader runs a command that only reads on the leader of a shard. An error reply is an error.
func (sc *shardClient) readLeader(ctx context.Context, shard uint32, argv ...string) (resp.Value, error) {
	return sc.caller.do(ctx, shard, call.Read, words(argv)...)
}

// shardOf returns the shard that has a key now.
func (sc *shardClient) shardOf(key []byte) (uint32, bool) {
	if s := sc.members.maps.Table().Shard(kv.Slot(key)); s != nil {
		return s.ID, true
	}
	return 0, false
}

// callSlot runs commands for a key as one call on the leader of its slot.
func (sc *shardClient) callSlot(ctx context.Context, slot uint16, kind call.Kind, key string, commands ...[]string) (resp.Value, error) {
	s := sc.members.maps.Table().Shard(slot)
	switch {
	case s == nil:
		return resp.Value{}, errNoCluster
	case len(key) > keyspace.MaxKeyLen:
		return resp.Value{}, errLongName
	}
	var cmds [][][]byte
	for _, argv := range commands {
		cmds = append(cmds, words(argv))
	}
	return sc.caller.doAll(ctx, s.ID, kind, cmds)
}

// askShards runs a command in all data shards at once.
func (sc *shardClient) askShards(ctx context.Context, kind call.Kind, cmd op.Command) ([]resp.Value, error) {
	shards := sc.members.maps.Table().Shards()
	if len(shards) == 0 {
		return nil, errNoCluster
	}
	var g errgroup.Group
	replies := make([]resp.Value, len(shards))
	for i, s := range shards {
		g.Go(func() (err error) {
			if replies[i], err = sc.caller.do(ctx, s.ID, kind, cmd...); replies[i].IsErr() {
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

func (sc *shardClient) readFeed(ctx context.Context, kind string, argv []string) (resp.Value, error) {
	slot := kv.Slot([]byte(argv[0]))
	if kind == "HEADS" {
		cursor, _ := strconv.ParseUint(argv[0], 10, 64) // the shard refuses other words
		slot = streams.CursorSlot(cursor)
	}
	return sc.callSlot(ctx, slot, call.Read, argv[0], op.Feed(kind, argv).Strings())
}

// words returns argv as the words of a call.
func words(argv []string) [][]byte {
	out := make([][]byte, len(argv))
	for i, w := range argv {
		out[i] = []byte(w)
	}
	return out
}
