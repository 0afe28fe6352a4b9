package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/datadir"
	"millrace/node/internal/machine"
	"millrace/node/peer"
	"millrace/placement"
	"millrace/shard"
	"millrace/stream"
)

// hostingRetry is the time between two rounds of hosting while the map stays the same. A
// round repeats failed steps, and checks whether unwanted replicas can be removed now.
const hostingRetry = 2 * time.Second

// hosting opens and removes replicas until this node has exactly those that the map gives
// it. The goroutine of run is the only one that opens and removes replicas of data shards.
type hosting struct {
	n       *Node
	changed chan struct{}   // signalled after a new map was published; room for one
	met     map[string]bool // the nodes of the map that meet has connected to; owned by run
	// noRoom is set for the rest of a round once flushMap has given up; owned by run.
	noRoom bool
	// sends limits how many snapshots this node sends at a time, counted over all shards.
	sends chan struct{}
	// status asks the leader of a shard for its status; tests replace it.
	status func(ctx context.Context, id uint32) (shard.Status, error)
}

func newHosting(n *Node) *hosting {
	return &hosting{n: n, changed: make(chan struct{}, 1), met: make(map[string]bool), sends: make(chan struct{}, shard.SendsDefault), status: n.shardStatus}
}

// notify starts a round soon, because the map has changed. It does not block.
func (h *hosting) notify() {
	select {
	case h.changed <- struct{}{}:
	default:
	}
}

// run reconciles until ctx ends. It returns an error if a replica cannot be opened or
// removed, because the disk is then likely to be broken.
func (h *hosting) run(ctx context.Context) error {
	t := time.NewTicker(hostingRetry)
	defer t.Stop()
	for {
		if err := h.reconcile(ctx); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-h.changed:
		case <-t.C:
		}
	}
}

// reconcile goes once over the map, and opens or removes replicas where they differ from it.
func (h *hosting) reconcile(ctx context.Context) error {
	h.noRoom = false
	m := h.n.meta.machine.Map()
	if m == nil {
		return nil
	}
	h.meet(m)
	if err := h.hostEnded(ctx, m); err != nil {
		return err
	}
	for i := range m.Shards {
		s := &m.Shards[i]
		open := h.n.replicas.get(s.ID) != nil
		if !open {
			switch may, err := h.mayOpen(m, s); {
			case err != nil:
				return fmt.Errorf("open shard %d: %w", s.ID, err)
			case !may:
				continue // the end of its parent starts another round
			}
		}
		switch {
		case s.ShouldHost(h.n.id) && !open:
			if err := h.open(s); err != nil {
				return fmt.Errorf("open shard %d: %w", s.ID, err)
			}
		case !s.ShouldHost(h.n.id) && !open:
			// This node may have stopped before it removed a replica that has moved away. It
			// opens that replica like a wanted one, because only the shard's leader can
			// confirm that it is no longer needed; a later round then retires it.
			left, err := h.leftBehind(s)
			if err == nil && left {
				err = h.open(s)
			}
			if err != nil {
				return fmt.Errorf("open shard %d: %w", s.ID, err)
			}
		case !s.ShouldHost(h.n.id) && open:
			if err := h.retire(ctx, s); err != nil {
				return fmt.Errorf("remove the replica of shard %d: %w", s.ID, err)
			}
		}
	}
	return nil
}

// flushMap reports whether the present map is on disk. A start acts on the flushed map, which may be older than the one
// in memory. So the map is flushed before each change of the Raft logs that an older map would misread:
//
//	the change                      a start with an older map would
//	the log of an heir begins       take it for the log of a shard that is gone, and remove it
//	a replica is removed            found the shard a second time
//	a split shard's log is removed  open the shard again, without its log
//
// Other changes of the map are safe to lose, because the meta group's log brings them back. They are flushed
// after mapFlushDelay.
//
// On a full disk flushMap gives up, so that the round goes on with the replicas that need no flush. The caller
// leaves its change to a later round.
func (h *hosting) flushMap() (bool, error) {
	if h.noRoom {
		return false, nil
	}
	done, wait := h.n.disks.state.Flusher.Start()
	if h.noRoom = !h.n.space.await(done); h.noRoom {
		return false, nil
	}
	err := wait()
	return err == nil, err
}

// meet connects to nodes that are new in the map, so that the first election of a shard finds
// them connected.
func (h *hosting) meet(m *placement.Map) {
	for i := range m.Nodes {
		id := m.Nodes[i].ID
		if id != h.n.id && m.Nodes[i].State != placement.Removed && !h.met[id] {
			h.met[id] = true
			h.n.peers.Connect(id)
		}
	}
}

// onDisk reports whether the Raft log on disk holds anything of a shard.
func (h *hosting) onDisk(id uint32) (bool, error) {
	ids, err := h.n.disks.log.Shards()
	return slices.Contains(ids, id), err
}

// open starts this node's replica of a data shard.
func (h *hosting) open(s *placement.Shard) error {
	state := stream.NewState(s.First, s.Last)
	state.CountLookups(&h.n.lookups)
	state.CountChanges(&h.n.changes)
	state.CountEvents(&h.n.events)
	cfg := h.config(s.ID, s.First, s.Last, machine.New(state, func() bool { return h.n.space.lacking(s.ID) }))
	cfg.Founders, cfg.Born = h.founders(s), s.Parent != 0
	old, err := h.onDisk(s.ID)
	if err != nil {
		return err
	}
	if !old && s.Founded {
		cfg.StaleFrom = h.appliedElsewhere(s)
	}
	// If this round has put a removal off, the keys of a shard that was split may still be in the slots.
	if !old && (cfg.Born || h.noRoom) {
		if flushed, err := h.flushMap(); !flushed {
			return err
		}
	}
	r, err := shard.Open(cfg)
	if errors.Is(err, shard.ErrForeignState) {
		h.n.log.Warn("a replica cannot be opened yet", "shard", s.ID, "error", err)
		return nil // a later round tries again
	}
	if err != nil {
		return err
	}
	h.n.replicas.put(s.ID, r)
	return nil
}

// appliedElsewhere returns how far the other replicas of a shard have come, or 0 if none tells in time.
func (h *hosting) appliedElsewhere(s *placement.Shard) uint64 {
	ctx, cancel := context.WithTimeout(context.Background(), leaderHintTimeout)
	defer cancel()
	applied := make([]uint64, len(s.Replicas))
	var wg sync.WaitGroup
	for i, node := range s.Replicas {
		wg.Go(func() {
			p, _ := h.n.delivery.Probe(ctx, node, s.ID) // zero after an error
			applied[i] = p.Applied
		})
	}
	wg.Wait()
	return slices.Max(applied)
}

// config returns the configuration of a replica: the given values, and the part that all
// replicas of this node have in common.
func (h *hosting) config(id uint32, first, last uint16, m shard.Machine) shard.Config {
	n := h.n
	digests, digestBytes := uint64(productionDigestEvery), uint64(productionDigestBytes)
	if n.cfg.EnableDebug {
		digests, digestBytes = digestEvery, 0
	}
	return shard.Config{
		ID: id, NodeID: n.id, FirstSlot: first, LastSlot: last, Machine: m,
		Log: n.disks.log.Store(id), State: n.disks.state.DB, Flusher: n.disks.state.Flusher,
		StagingDir: filepath.Join(n.cfg.DataDir, datadir.StagingDir), FS: n.fs, SnapshotSlots: h.sends,
		Transport: func() raft.Transport {
			return n.peers.Transport(id, peer.TransportOptions{Applied: h.applied(id), Room: func(leader string, bytes int64, snapshot bool) error { return n.room(id, leader, bytes, snapshot) }})
		},
		Prober: n.delivery, LargeReads: n.large,
		Clock: n.clock.nowMS, ClockOf: n.peers.Clock, Level: n.level,
		Limits: shard.Limits{
			LogRecords: uint64(n.cfg.LogRecords), TrailingRecords: uint64(n.cfg.LogRecords / 4),
			QueueBytes: int(min(max(n.cfg.MemoryBytes/writeQueueShare, minWriteQueue), maxWriteQueue)),
		},
		Scarce:      n.space.low.Load,
		MovesPaused: func() bool { return id != placement.MetaShard && n.maps.Table().Map().Settings.MovesPaused },
		OnLeader:    func(leader string, term uint64) { n.learn(id, leader, term) },
		OnDue:       func(names int64) { n.expired.Add(names) },
		OnEnd:       h.notify,
		OnFatal:     func(err error) { n.shardFailed(id, err) },
		Logger:      n.log, Metrics: n.stages, DigestEvery: digests, DigestBytes: digestBytes,
	}
}

// applied returns a function that tells the transport the applied index of a replica, or 0
// while the replica is not running.
func (h *hosting) applied(id uint32) func() uint64 {
	return func() uint64 {
		if r := h.n.replicas.get(id); r != nil {
			return r.Applied()
		}
		return 0
	}
}

// learn records which node leads a shard, as one of this node's replicas has seen it. An
// empty leader means that the leader of term is lost.
func (n *Node) learn(id uint32, leader string, term uint64) {
	if leader == "" {
		n.leaders.Forget(id, term)
	} else {
		n.leaders.Learn(id, leader, term)
	}
	if id == placement.MetaShard {
		n.meta.notify()
	}
}

// shardFailed handles an error after which a replica cannot go on. A disk failure ends the
// process at once; any other error ends Run.
func (n *Node) shardFailed(id uint32, err error) {
	err = fmt.Errorf("shard %d: %w", id, err)
	if e, ok := errors.AsType[*datadir.DiskError](datadir.Classify(err)); ok {
		n.fatal(e.Class, err)
	}
	n.fail(err)
}
