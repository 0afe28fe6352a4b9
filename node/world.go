package node

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"millrace/call"
	"millrace/node/gossip"
	"millrace/placement"
	"millrace/shard"
)

// world lets the placement controller see the cluster and change it.
type world struct{ n *Node }

// Map implements placement.World.
func (w world) Map() *placement.Map { return w.n.meta.machine.Map() }

// Members implements placement.World.
func (w world) Members() []placement.Member {
	out := []placement.Member{{ID: w.n.id, Alive: !w.n.leaving(), Disk: w.n.space.disk()}}
	for _, m := range w.n.gossip.Members() {
		if m.ID != w.n.id {
			out = append(out, placement.Member{ID: m.ID, Alive: m.Alive && !m.Meta.Draining, Disk: diskOf(&m.Meta)})
		}
	}
	return out
}

// diskOf returns the disk of another node.
func diskOf(m *gossip.Meta) placement.Disk {
	total := uint64(m.DiskMiB) << 20
	return placement.Disk{Used: total / 100 * uint64(m.DiskUsed), Total: total}
}

// ShardStatus implements placement.World.
func (w world) ShardStatus(ctx context.Context, id uint32) (placement.ShardStatus, error) {
	return w.n.placementStatus(ctx, id)
}

// Propose implements placement.World.
func (w world) Propose(ctx context.Context, argv []string) error { return w.n.meta.propose(ctx, argv) }

// AddNonvoter implements placement.World.
func (w world) AddNonvoter(ctx context.Context, id uint32, node string, configIndex uint64) error {
	return w.n.change(ctx, id, configIndex, "ADDNONVOTER", node)
}

// AddVoter implements placement.World.
func (w world) AddVoter(ctx context.Context, id uint32, node string, configIndex uint64) error {
	return w.n.change(ctx, id, configIndex, "ADDVOTER", node)
}

// Remove implements placement.World.
func (w world) Remove(ctx context.Context, id uint32, node string, configIndex uint64) error {
	return w.n.change(ctx, id, configIndex, "REMOVE", node)
}

// Transfer implements placement.World.
func (w world) Transfer(ctx context.Context, id uint32, node string) error {
	_, err := w.n.caller.do(ctx, id, call.Admin, words([]string{"TRANSFER", node})...)
	return err
}

// Split implements placement.World.
func (w world) Split(ctx context.Context, id uint32, end placement.End, configIndex uint64) error {
	_, err := w.n.caller.do(ctx, id, call.Admin, words([]string{"SPLIT", fmt.Sprint(end.At), fmt.Sprint(configIndex), fmt.Sprint(end.Heir)})...)
	return err
}

// change asks a shard's leader for one change of its Raft configuration, which must still
// be the one with index configIndex. verb is one of the three above.
func (n *Node) change(ctx context.Context, id uint32, configIndex uint64, verb, node string) error {
	_, err := n.caller.do(ctx, id, call.Admin, words([]string{verb, node, fmt.Sprint(configIndex)})...)
	return err
}

// shardStatus asks the leader of a shard for its status.
func (n *Node) shardStatus(ctx context.Context, id uint32) (shard.Status, error) {
	return n.askStatus(ctx, id, "STATUS")
}

// askStatus sends a request that the leader of a shard answers with its status.
func (n *Node) askStatus(ctx context.Context, id uint32, request string) (shard.Status, error) {
	var st shard.Status
	v, err := n.caller.do(ctx, id, call.Admin, []byte(request))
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
func (n *Node) placementStatus(ctx context.Context, id uint32) (placement.ShardStatus, error) {
	st, err := n.shardStatus(ctx, id)
	if err != nil {
		return placement.ShardStatus{}, err
	}
	if !st.Ready && st.End == nil { // it still shows an earlier configuration
		return placement.ShardStatus{}, fmt.Errorf("the leader of shard %d is not ready", id)
	}
	out := placement.ShardStatus{Leader: st.Node, Term: st.Term, Commit: st.Commit, ConfigIndex: st.ConfigurationIndex, Bytes: st.StateBytes, Load: st.Load}
	if st.End == nil && out.Bytes > placement.LargeShard {
		out.Middle, _ = n.middle(ctx, id) // without an answer, no split is advised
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
		s.DiffersAt = st.Differing[s.ID]
		wg.Go(func() {
			p, err := n.delivery.Probe(ctx, s.ID, id)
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

// handOverPause is the pause after which a failed transfer is tried again.
const handOverPause = 50 * time.Millisecond

// handOver transfers the leadership of every shard that this node leads to another voter,
// all of them in parallel. It tries again what fails, until ctx ends.
func (n *Node) handOver(ctx context.Context) {
	var wg sync.WaitGroup
	for id, s := range n.replicas.all() {
		wg.Go(func() {
			for n.handOverShard(ctx, id, s) != nil {
				select {
				case <-time.After(handOverPause):
				case <-ctx.Done():
					return
				}
			}
		})
	}
	wg.Wait()
}

// handOverShard transfers the leadership of a shard, if this node has it and another voter
// answers.
func (n *Node) handOverShard(ctx context.Context, id uint32, s *shard.Shard) error {
	st := s.Status()
	if st.Leader != n.id || len(st.Voters) < 2 || st.End != nil { // nobody calls a shard that was split
		return nil
	}
	heir := n.heir(ctx, id, st.Voters)
	if heir == "" {
		n.log.Warn("no other voter can take over a leadership", "shard", id)
		return nil
	}
	err := s.Transfer(ctx, heir)
	if err != nil {
		n.log.Warn("a leadership transfer failed", "shard", id, "to", heir[:8], "error", err)
	}
	return err
}

// heir returns the voter that should lead a shard after this node: of those that answer
// and may lead, the preferred one if it has caught up, and otherwise the one with the longest log.
// It returns "" if there is none.
func (n *Node) heir(ctx context.Context, id uint32, voters []string) string {
	preferred := ""
	if s := n.maps.Table().ShardByID(id); s != nil {
		preferred = s.Preferred
	}
	best, last := "", uint64(0)
	for _, v := range slices.Sorted(slices.Values(voters)) {
		if m, ok := n.gossip.Lookup(v); v == n.id || ok && m.Meta.Draining {
			continue
		}
		pctx, cancel := context.WithTimeout(ctx, probeTimeout)
		p, err := n.delivery.Probe(pctx, v, id)
		cancel()
		if v == preferred {
			p.LastIndex += placement.TransferWithin
		}
		if err == nil && p.Hosted && !p.Halted && !p.Draining && (best == "" || p.LastIndex > last) {
			best, last = v, p.LastIndex
		}
	}
	return best
}
