package shardclient

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"millrace/admin"
	"millrace/internal/protocol/call"
	"millrace/node/internal/leadercall"
	"millrace/node/placement"
	"millrace/router"
	"millrace/shard"
)

// AwaitLeader waits until node leads a shard and takes writes. After leadercall.Timeout it returns
// call.ErrInDoubt, because the node may still take over.
func (sc *Client) AwaitLeader(ctx context.Context, id uint32, node string) error {
	ctx, cancel := context.WithTimeout(ctx, leadercall.Timeout)
	defer cancel()
	leads := leadercall.Await(ctx, func() bool {
		st, err := sc.ShardStatus(ctx, id)
		return err == nil && st.Ready && st.Node == node
	})
	if !leads {
		return fmt.Errorf("%w: node %.8s does not lead shard %d yet; millrace shard list shows the leader", call.ErrInDoubt, node, id)
	}
	return nil
}

// ShardStatus asks the leader of a shard for its status.
func (sc *Client) ShardStatus(ctx context.Context, id uint32) (shard.Status, error) {
	return sc.askStatus(ctx, id, "STATUS")
}

// ConfirmedLeader returns the node that answers as the leader of a shard.
func (sc *Client) ConfirmedLeader(ctx context.Context, id uint32) (string, error) {
	st, err := sc.ShardStatus(ctx, id)
	return st.Node, err
}

// askStatus sends a request that the leader of a shard answers with its status.
func (sc *Client) askStatus(ctx context.Context, id uint32, request string) (shard.Status, error) {
	var st shard.Status
	v, err := sc.Caller.Do(ctx, id, call.Admin, []byte(request))
	if err != nil {
		return st, err
	}
	if err := json.Unmarshal(v.Str, &st); err != nil {
		return st, fmt.Errorf("status of shard %d: %w", id, err)
	}
	return st, nil
}

// PlacementStatus asks the leader of a shard for its status, and then all replicas in
// parallel how far they are.
func (sc *Client) PlacementStatus(ctx context.Context, id uint32) (placement.ShardStatus, error) {
	st, err := sc.ShardStatus(ctx, id)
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
		out.Middle, _ = sc.Middle(ctx, id) // without an answer, no split is advised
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
	ctx, cancel := context.WithTimeout(ctx, leadercall.ProbeTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for i := range out.Servers {
		s := &out.Servers[i]
		if p, ok := st.Sending[s.ID]; ok {
			s.Snapshot = &p
		}
		s.DiffersAt, s.Setback = st.Differing[s.ID], st.Setbacks[s.ID]
		wg.Go(func() {
			p, err := sc.Delivery.Probe(ctx, s.ID, id)
			if s.Halted = p.Halted; err == nil && p.Hosted && !p.Halted {
				s.Answered, s.LastIndex, s.Applied, s.Draining = true, p.LastIndex, p.Applied, p.Draining
			}
		})
	}
	wg.Wait()
	return out, nil
}

// ShardStatuses asks about all shards in parallel, the meta group included.
func (sc *Client) ShardStatuses(ctx context.Context, t *placement.Table) []admin.ShardStatus {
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
			st, err := sc.PlacementStatus(ctx, out[i].ID)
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

// Middle asks the leader of a shard where a split divides its bytes best.
func (sc *Client) Middle(ctx context.Context, id uint32) (m call.Middle, err error) {
	v, err := sc.Caller.Do(ctx, id, call.Admin, []byte("MIDDLE"))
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

// Progress tells WAIT how many replicas have a shard's writes on disk. It asks the leader,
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
func (sc *Client) Progress(ctx context.Context, id uint32) (router.Progress, error) {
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

// ApplyAcknowledged returns when this node's replica of a shard has applied every write that was acknowledged before. It also
// returns if there is no such replica or no leader, and when ctx ends.
func (sc *Client) ApplyAcknowledged(ctx context.Context, id uint32) {
	replica := sc.Replicas.Get(id)
	if replica == nil {
		return
	}
	p, err := sc.Progress(ctx, id)
	for err == nil && replica.Applied() < p.Commit {
		time.Sleep(time.Millisecond)
		err = ctx.Err()
	}
}
