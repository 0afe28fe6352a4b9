package vacuum

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/internal/base/tick"
	"millrace/internal/protocol/call"
	"millrace/node/internal/members"
	"millrace/node/internal/purge"
)

// sweep leads a vacuum: it purges the shards, and then lets the nodes clean their files.
type sweep struct {
	*Service
	task       *task
	everywhere bool // all shards and nodes; otherwise this node and its shards
}

func (s sweep) run(ctx context.Context) (rewritten uint64, err error) {
	began := time.Now()
	if err = s.awaitNodes(ctx); err == nil {
		err = s.purgeShards(ctx)
	}
	if kept := err; kept == nil || errors.Is(kept, purge.ErrKept) {
		rewritten, err = s.cleanNodes(ctx)
		err = cmp.Or(err, kept)
	}
	switch {
	case ctx.Err() != nil:
		err = fmt.Errorf("node %.8s stops", s.Members.ID)
	case err != nil:
		s.Log.Warn("a vacuum has failed", "all_nodes", s.everywhere, "error", err)
	default:
		s.Log.Info("a vacuum is done", "all_nodes", s.everywhere, "began", began, "rewritten_bytes", rewritten)
	}
	return rewritten, err
}

// nodes returns the IDs of the nodes to clean, as the map has them now.
func (s sweep) nodes() (ids []string) {
	if !s.everywhere {
		return []string{s.Members.ID}
	}
	for _, n := range s.Members.Table().Nodes() {
		ids = append(ids, n.ID)
	}
	return ids
}

// awaitNodes returns an error if a node is away, so that the vacuum fails before its work and not after it.
func (s sweep) awaitNodes(ctx context.Context) error {
	for absent := (absences{}); ; {
		away, err := s.findAway(absent, s.nodes())
		if away == "" || err != nil {
			return err
		}
		s.task.report(fmt.Sprintf("waiting for node %.8s", away), 0, 0)
		if !tick.Sleep(ctx, poll) {
			return ctx.Err()
		}
	}
}

// purgeShards purges the shards of the sweep. If the state of all is clean but the bucket keeps deleted data, it returns purge.ErrKept.
func (s sweep) purgeShards(ctx context.Context) error {
	p := &purging{task: s.task, env: s.Purge(), shards: func(all bool) (ids []uint32) {
		for _, sh := range s.Members.Table().Shards() {
			isHere := s.Replicas.Get(sh.ID) != nil || sh.ShouldHost(s.Members.ID)
			if all || s.everywhere || isHere {
				ids = append(ids, sh.ID)
			}
		}
		return ids
	}}
	return p.run(ctx)
}

const (
	// parallelPurges bounds the shards that are purged at once. A purge mostly waits.
	parallelPurges = 8
	// partsOfShard is the unit in which the progress of a purge is counted.
	partsOfShard = 1000
)

// purging runs the purges of one sweep.
type purging struct {
	task *task
	env  purge.Env
	// shards returns the data shards as the map has them now: all of them, or those to purge.
	shards func(all bool) []uint32

	mu    sync.Mutex        // guards the fields below while purges run
	parts map[uint32]uint64 // that are done, by shard
	kept  error             // a purge.ErrKept
}

// run waits for the intents of all shards, because any of them may delete something in a shard to purge. Then it purges.
func (p *purging) run(ctx context.Context) error {
	p.task.report("waiting for transactions over several shards", 0, 0)
	awaitIntents := func(ctx context.Context, id uint32) error { return purge.AwaitIntents(ctx, p.env, id) }
	if err := eachShard(ctx, func() []uint32 { return p.shards(true) }, awaitIntents); err != nil {
		return err
	}
	p.parts = make(map[uint32]uint64)
	for _, id := range p.shards(false) {
		p.report(id, 0, 1)
	}
	if err := eachShard(ctx, func() []uint32 { return p.shards(false) }, p.purge); err != nil {
		return err
	}
	return p.kept
}

// eachShard does some work once for each of the shards. The heirs of a shard that is split meanwhile get their own turns.
func eachShard(ctx context.Context, shards func() []uint32, work func(ctx context.Context, id uint32) error) error {
	var mu sync.Mutex // guards done while the work runs
	done := make(map[uint32]bool)
	for {
		ids := slices.DeleteFunc(shards(), func(id uint32) bool { return done[id] })
		if len(ids) == 0 {
			return nil
		}
		g, all := errgroup.WithContext(ctx)
		g.SetLimit(parallelPurges)
		for _, id := range ids {
			g.Go(func() error {
				err := work(all, id)
				if errors.Is(err, call.ErrMoved) {
					tick.Sleep(all, poll) // the map may have yet to show the heirs
					return all.Err()
				}
				mu.Lock()
				defer mu.Unlock()
				done[id] = true
				return err
			})
		}
		if err := g.Wait(); err != nil {
			return err
		}
	}
}

// purge purges a shard. It notes a purge.ErrKept, and does not return it.
func (p *purging) purge(ctx context.Context, id uint32) error {
	err := purge.Shard(ctx, p.env, id, func(done, total int64) { p.report(id, done, total) })
	if errors.Is(err, call.ErrMoved) || !errors.Is(err, purge.ErrKept) {
		return err
	}
	p.report(id, 1, 1)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.kept = cmp.Or(p.kept, err)
	return nil
}

func (p *purging) report(id uint32, done, total int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.parts[id] = uint64(float64(min(done, total)) / float64(max(total, 1)) * partsOfShard)
	var sum uint64
	for _, parts := range p.parts {
		sum += parts
	}
	p.task.report("purging the shards", sum, uint64(len(p.parts))*partsOfShard)
}

// cleanNodes returns once all nodes are clean at the same moment. A third of them work at once, because a write needs only a
// majority, and so need not wait for a busy follower.
//
// A clean node can get old records again, with a replica whose leader has yet to shed them. It then begins anew when it is asked.
// But the nodes are asked one after the other, so only a second round in which all are still done proves that there was such a moment.
func (s sweep) cleanNodes(ctx context.Context) (rewritten uint64, err error) {
	shares, absent := make(map[string]admin.Vacuum), absences{}
	for cleanRounds := 0; cleanRounds < 2; {
		nodes := s.nodes()
		var working []string // and those that wait for their turn
		atOnce := max(len(nodes)/3, 1)
		for _, node := range nodes {
			before, hasBegun := shares[node]
			if !hasBegun && len(working) >= atOnce {
				working = append(working, node)
				continue
			}
			v, answered := s.askNode(ctx, node, before.Ticket)
			if absent.lasts(node, answered) {
				return rewritten, s.awayError(node)
			}
			if answered {
				shares[node] = v
				s.task.warn(v.Warning)
			}
			switch {
			case v.State == admin.VacuumFailed:
				return rewritten, fmt.Errorf("node %.8s: %s", node, v.Error)
			case v.State != admin.VacuumDone:
				working = append(working, node)
			case before.State != admin.VacuumDone:
				rewritten += v.RewrittenBytes
			}
		}
		if cleanRounds++; len(working) == 0 {
			continue
		}
		cleanRounds = 0
		v := shares[working[0]]
		s.task.report(fmt.Sprintf("%d of %d nodes are done; node %.8s: %s", len(nodes)-len(working), len(nodes), working[0], v.Stage), v.Done, v.Total)
		if !tick.Sleep(ctx, poll) {
			return rewritten, ctx.Err()
		}
	}
	return rewritten, nil
}

// askNode asks a node how far it is with its files. Without a ticket, the node begins.
func (s sweep) askNode(ctx context.Context, node, ticket string) (v admin.Vacuum, answered bool) {
	var rate int64
	if s.everywhere {
		rate = s.clusterRate.Load()
	}
	reply := s.Gatherer.AskOne(ctx, node, filesPart, ticket, fmt.Sprint(rate))
	if reply.IsErr() || json.Unmarshal(reply.Str, &v) != nil {
		return admin.Vacuum{}, false
	}
	return v, true
}

// absences knows since when each node has been away.
type absences map[string]time.Time

// lasts notes whether a node is there, and reports whether it has been away for awayAfter.
func (a absences) lasts(node string, there bool) bool {
	if there {
		delete(a, node)
		return false
	}
	if a[node].IsZero() {
		a[node] = time.Now()
	}
	return time.Since(a[node]) >= awayAfter
}

// findAway returns one of the nodes that is not alive, or "". It returns an error if one has been away for too long.
func (s *Service) findAway(absent absences, nodes []string) (away string, err error) {
	for _, node := range nodes {
		alive := s.Members.Alive(node)
		if absent.lasts(node, alive) {
			return node, s.awayError(node)
		}
		if !alive {
			away = node
		}
	}
	return away, nil
}

func (s *Service) awayError(node string) error {
	return fmt.Errorf("node %.8s at %s is away: start it or replace it, and repeat the vacuum", node, members.PeerAddrIn(s.Members.Table().Map(), node))
}
