package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/base/durable"
	"millrace/internal/base/wake"
	"millrace/internal/kv/pebblekv"
	"millrace/node/datadir"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/members"
	"millrace/node/internal/peer"
	"millrace/node/internal/replicas"
	"millrace/node/internal/space"
	"millrace/node/machine"
	"millrace/node/placement"
	"millrace/raftlog"
	"millrace/raftlog/disk"
	"millrace/router/room"
	"millrace/shard"
	"millrace/state"
)

// hostingRetry is the time between two rounds of hosting while the map stays the same. A
// round repeats failed steps, and checks whether unwanted replicas can be removed now.
const hostingRetry = 2 * time.Second

// hosting opens and removes replicas until this node has exactly those that the map gives
// it. The goroutine of run is the only one that opens and removes replicas of data shards.
type hosting struct {
	id, dir  string // of this node
	log      *slog.Logger
	machine  *placement.Machine
	members  *members.Roster
	replicas *replicas.Set
	disks    *disks
	space    *space.Disk
	limits   *limits
	peers    *peer.Peers
	common   shard.Config // the part that all replicas share
	// status asks the leader of a shard for its status.
	status      func(ctx context.Context, id uint32) (shard.Status, error)
	learn       func(id uint32, leader string, term uint64) // see shard.Config.OnLeader
	shardFailed func(id uint32, err error)                  // see shard.Config.OnFatal

	changed wake.Signal     // signalled after a new map was published
	met     map[string]bool // the nodes of the map that meet has connected to; owned by run
	noRoom  bool            // set for the rest of a round once flushMap has given up; owned by run
}

// notify starts a round soon, because the map has changed. It does not block.
func (h *hosting) notify() { h.changed.Send() }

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
	m := h.machine.Map()
	if m == nil {
		return nil
	}
	h.meet(m)
	if err := h.dropOutdated(); err != nil {
		return err
	}
	if err := h.hostEnded(ctx, m); err != nil {
		return err
	}
	for i := range m.Shards {
		s := &m.Shards[i]
		open := h.replicas.Get(s.ID) != nil
		if !open {
			switch may, err := h.mayOpen(m, s); {
			case err != nil:
				return fmt.Errorf("open shard %d: %w", s.ID, err)
			case !may:
				continue // the end of its parent starts another round
			}
		}
		switch {
		case s.ShouldHost(h.id) && !open:
			if err := h.open(s); err != nil {
				return fmt.Errorf("open shard %d: %w", s.ID, err)
			}
		case !s.ShouldHost(h.id) && !open:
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
		case !s.ShouldHost(h.id) && open:
			if err := h.retire(ctx, s); err != nil {
				return fmt.Errorf("remove the replica of shard %d: %w", s.ID, err)
			}
		}
	}
	return nil
}

// dropOutdated closes and empties the replicas that need their own room for a copy. The round then opens them again.
func (h *hosting) dropOutdated() error {
	for id, r := range h.replicas.All() {
		if !r.Outdated() {
			continue
		}
		first, last := r.Slots()
		h.replicas.Put(id, nil)
		if err := r.Close(); err != nil {
			return err
		}
		if err := h.destroy(retirement{Shard: id, First: first, Last: last, Stays: true}); err != nil {
			return err
		}
		h.log.Warn("an outdated replica was dropped to make room for its copy", "shard", id)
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
	done, wait := h.disks.state.Flusher.Start()
	if h.noRoom = !h.await(done); h.noRoom {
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
		if id != h.id && m.Nodes[i].State != placement.Removed && !h.met[id] {
			h.met[id] = true
			h.peers.Connect(id)
		}
	}
}

// onDisk reports whether the Raft log on disk holds anything of a shard.
func (h *hosting) onDisk(id uint32) (bool, error) {
	ids, err := h.disks.log.Shards()
	return slices.Contains(ids, id), err
}

// open starts this node's replica of a data shard.
func (h *hosting) open(s *placement.Shard) error {
	sm := state.New(s.First, s.Last)
	sm.CountLookups(&h.replicas.Counts.Lookups)
	sm.CountChanges(&h.replicas.Counts.Changes)
	sm.LogChanges(h.replicas.ChangeLog(s.ID))
	sm.CountEvents(&h.replicas.Counts.Events)
	sm.CountJobEvents(&h.replicas.Counts.Jobs)
	sm.CountScripts(h.replicas.Counts.Scripts)
	sm.CountKeys(h.replicas.Counts.Keys.Count)
	sm.OnDatabase(pebblekv.Reader{R: h.disks.state.DB}, h.disks.used.Add)
	sm.ObserveTakes(&h.space.Ledger)
	sm.OnUnattended(h.replicas.Unattended.Send)
	sm.ShareLargeCalls(&h.limits.largeCall)
	replicas := func() int { return len(h.replicas.All()) }
	cfg := h.config(s.ID, s.First, s.Last, machine.New(sm, h.limits.memoryBytes, replicas, func() bool { return h.space.Lacking(s.ID) }, &h.space.Headroom))
	cfg.Founders, cfg.Born, cfg.OnOutdated = h.founders(s), s.Parent != 0, h.notify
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
		h.log.Warn("a replica cannot be opened yet", "shard", s.ID, "error", err)
		return nil // a later round tries again
	}
	if err != nil {
		return err
	}
	h.replicas.Put(s.ID, r)
	return nil
}

// appliedElsewhere returns how far the other replicas of a shard have come, or 0 if none tells in time.
func (h *hosting) appliedElsewhere(s *placement.Shard) uint64 {
	ctx, cancel := context.WithTimeout(context.Background(), leadercall.HintTimeout)
	defer cancel()
	applied := make([]uint64, len(s.Replicas))
	var wg sync.WaitGroup
	for i, node := range s.Replicas {
		wg.Go(func() {
			p, _ := h.common.Prober.Probe(ctx, node, s.ID) // zero after an error
			applied[i] = p.Applied
		})
	}
	wg.Wait()
	return slices.Max(applied)
}

// config returns the configuration of a replica.
func (h *hosting) config(id uint32, first, last uint16, m shard.Machine) shard.Config {
	c := h.common
	c.ID, c.FirstSlot, c.LastSlot, c.Machine = id, first, last, m
	c.Log, c.State, c.Flusher, c.FS = h.disks.log.Store(id), h.disks.state.DB, h.disks.state.Flusher, h.space.FS
	c.Transport = func() raft.Transport {
		room := func(leader string, bytes int64) error { return h.room(id, leader, bytes) }
		return h.peers.Transport(id, peer.TransportOptions{Applied: h.applied(id), Room: room})
	}
	c.MovesPaused = func() bool { return id != placement.MetaShard && h.members.Table().Map().Settings.MovesPaused }
	c.OnLeader = func(leader string, term uint64) { h.learn(id, leader, term) }
	c.OnEnd = h.notify
	c.OnFatal = func(err error) { h.shardFailed(id, err) }
	return c
}

// room returns why this node does not take records of a shard from the leader on another node, or nil.
func (h *hosting) room(id uint32, leader string, bytes int64) error {
	return h.space.Takes(bytes, func() bool {
		if h.space.FullShard(id) != room.Enough {
			return true
		}
		m, ok := h.members.Gossip.Lookup(leader)
		return ok && m.Meta.Draining // its disk is nearly full, or it stops
	})
}

// applied returns a function that tells the transport the applied index of a replica, or 0
// while the replica is not running.
func (h *hosting) applied(id uint32) func() uint64 {
	return func() uint64 {
		if r := h.replicas.Get(id); r != nil {
			return r.Applied()
		}
		return 0
	}
}

// When a shard is split, its replica on this node leaves its slots to two heirs: see shard/end.go. Two shards
// must never write to the same slots of a node. So an heir is opened only once the replica of its parent,
// if this node has one, has come to the end of the log.

// hostEnded opens the replicas of shards that were split, because the other replicas may need their logs. It
// removes what is left of shards that the map does not have any more.
func (h *hosting) hostEnded(ctx context.Context, m *placement.Map) error {
	for i := range m.Ended {
		e := &m.Ended[i]
		s := &placement.Shard{ID: e.ID, First: m.Shard(e.Heir).First, Last: m.Shard(e.Heir + 1).Last, Founded: true}
		onDisk, err := h.onDisk(e.ID)
		r := h.replicas.Get(e.ID)
		switch {
		case err != nil:
		case r == nil && onDisk:
			err = h.open(s)
		case r != nil && r.Ended() == nil && !slices.Contains(e.Replicas, h.id):
			err = h.retire(ctx, s) // it had left this node shortly before the split
		}
		if err != nil {
			return fmt.Errorf("shard %d, which was split: %w", e.ID, err)
		}
	}
	ids, err := h.disks.log.Shards()
	if err != nil {
		return err
	}
	for _, id := range ids {
		if id != placement.MetaShard && id < m.NextID() && m.Shard(id) == nil && m.EndedShard(id) == nil {
			if err := h.discard(m, id); err != nil {
				return fmt.Errorf("remove shard %d, which was split: %w", id, err)
			}
		}
	}
	return nil
}

// discard removes what is left of a shard that was split. All its members have come to the end of the log.
// So if this node's replica has not, it had left this node before, and its state is of no use.
func (h *hosting) discard(m *placement.Map, id uint32) error {
	if r := h.replicas.Get(id); r != nil {
		h.replicas.Put(id, nil)
		if err := r.Close(); err != nil {
			return err
		}
	}
	if flushed, err := h.flushMap(); !flushed {
		return err
	}
	gone, err := shard.Discard(h.disks.log.Store(id))
	if err != nil {
		return err
	}
	for i := range m.Shards {
		s := &m.Shards[i]
		owner, err := shard.OwnerOf(h.disks.state.DB, s.First)
		if err != nil {
			return err
		}
		if !gone && owner == id {
			last, err := h.lastUnowned(m, i)
			if err != nil {
				return err
			}
			if err := h.destroy(retirement{Shard: id, First: s.First, Last: last}); err != nil {
				return err
			}
			gone = true
		}
	}
	if gone {
		h.log.Info("the log of a shard that was split is gone", "shard", id)
		return nil
	}
	return h.disks.log.Store(id).Remove()
}

// lastUnowned returns the last slot of a former shard that began with shard i of the map. The map does not say
// where the former shard ended. But this node has no replica of the heirs that follow, so the slots go on to the
// next shard that has a replica here. Those of other shards on the way are empty.
func (h *hosting) lastUnowned(m *placement.Map, i int) (uint16, error) {
	last := m.Shards[i].Last
	for _, s := range m.Shards[i+1:] {
		owner, err := shard.OwnerOf(h.disks.state.DB, s.First)
		if err != nil || owner != 0 || h.replicas.Get(s.ID) != nil {
			return last, err
		}
		if onDisk, err := h.onDisk(s.ID); err != nil || onDisk {
			return last, err
		}
		// The parent of a right heir may have its state there.
		if free, err := h.mayOpen(m, &s); err != nil || !free {
			return last, err
		}
		last = s.Last
	}
	return last, nil
}

// mayOpen reports whether no other replica of this node writes to the slots of s.
func (h *hosting) mayOpen(m *placement.Map, s *placement.Shard) (bool, error) {
	parent := m.ParentOf(s.ID)
	if parent == nil {
		return true, nil
	}
	if r := h.replicas.Get(parent.ID); r != nil {
		return r.Ended() != nil, nil
	}
	onDisk, err := h.onDisk(parent.ID)
	return !onDisk, err
}

// leftBehind reports whether this node has the replica of a shard that the map does not want here: its
// log, or the state that its parent has left.
func (h *hosting) leftBehind(s *placement.Shard) (bool, error) {
	onDisk, err := h.onDisk(s.ID)
	if err != nil || onDisk || s.Parent == 0 {
		return onDisk, err
	}
	owner, err := shard.OwnerOf(h.disks.state.DB, s.First)
	return owner == s.ID, err
}

// founders returns the founders with which this node opens a replica, or nil if it must get everything
// from the shard's leader. A replica that begins with the state of its parent can do so at any time, with or
// without a vote.
func (h *hosting) founders(s *placement.Shard) []string {
	if s.Parent != 0 || !s.Founded && slices.Contains(s.Founders, h.id) {
		return s.Founders
	}
	return nil
}

// retirement is the content of the file "retiring-N", where N is the shard.
type retirement struct {
	Shard uint32 `json:"shard"`
	First uint16 `json:"first_slot"`
	Last  uint16 `json:"last_slot"`
	// Stays says that the replica only drops its state for a copy, and remains a member.
	Stays bool `json:"stays,omitempty"`
}

// path returns the path of the mark in the data directory dir.
func (r retirement) path(dir string) string {
	return filepath.Join(dir, fmt.Sprintf("%s%d", datadir.RetirePrefix, r.Shard))
}

// mark writes the mark to the data directory dir.
func (r retirement) mark(dir string) error {
	b, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return durable.WriteFile(r.path(dir), append(b, '\n'))
}

// retire removes a replica that the map no longer gives this node, once the shard's leader
// confirms that its Raft configuration does not contain it. It takes four steps:
//
//  1. Ask the leader while the replica runs, and flush the map.
//  2. Close the replica.
//  3. Ask the leader again.
//  4. Destroy the replica.
//
// The first answer may soon be out of date. The shard may be handed back to this node, and
// a running replica, which has nearly all of the log, may become a voter at once. A closed
// replica cannot: before it becomes a voter, the leader asks it how far it is, and gets no
// answer. It does not vote or acknowledge records either, so the term on its disk remains
// the last term that it has seen. So the second answer stays true.
func (h *hosting) retire(ctx context.Context, s *placement.Shard) error {
	r := h.replicas.Get(s.ID)
	term, err := h.lastTerm(s.ID)
	if err != nil || r.Status().Term < term { // a replica that does not run shows the term 0
		return err
	}
	if st, err := h.status(ctx, s.ID); err != nil || !mayRetire(h.id, term, st) || !r.Dispensable(ctx, st.Node) {
		return nil // still a member, no leader answers, or the leader lacks records: the replica stays
	}
	if flushed, err := h.flushMap(); err != nil {
		return err
	} else if !flushed {
		h.space.DropBallast()
		return nil // a later round tries again
	}
	h.replicas.Put(s.ID, nil)
	if err := r.Close(); err != nil {
		return err
	}
	if term, err = h.lastTerm(s.ID); err != nil {
		return err
	}
	if st, err := h.status(ctx, s.ID); err != nil || !mayRetire(h.id, term, st) {
		return nil // the next round opens it again
	}
	if err := h.destroy(retirement{Shard: s.ID, First: s.First, Last: s.Last}); err != nil {
		return err
	}
	h.log.Info("this node's replica was removed, because the shard has moved away", "shard", s.ID)
	return nil
}

// lastTerm returns the last term that this node's replica of a shard has seen. That is 0 if no leader has ever talked
// to it, for example because the map took it back at once.
func (h *hosting) lastTerm(id uint32) (uint64, error) {
	term, err := h.disks.log.Store(id).GetUint64([]byte("CurrentTerm"))
	if errors.Is(err, raftlog.ErrNotFound) {
		return 0, nil
	}
	return term, err
}

// mayRetire reports whether st, the status that a leader answered, proves that node is no
// member of the shard. term is the last term that node's replica has seen. A leader of an
// older term was paused or cut off, and may not know that node was added since. One that is not ready
// still applies records of earlier terms, and shows a configuration that is long past. But the leader of a
// shard that was split is never ready, and shows its last configuration.
func mayRetire(node string, term uint64, st shard.Status) bool {
	return (st.Ready || st.End != nil) && st.Term >= term && len(st.Voters) > 0 &&
		!slices.Contains(st.Voters, node) && !slices.Contains(st.Nonvoters, node)
}

// destroy sets the mark, deletes the replica, and removes the mark. Every step is synced. If a
// crash could bring the mark back later, the next start would destroy a newer replica.
func (h *hosting) destroy(r retirement) error {
	if err := r.mark(h.dir); err != nil {
		return err
	}
	return h.finish(r)
}

// finish deletes a replica whose mark is set, and then the mark.
func (h *hosting) finish(r retirement) error {
	remove := shard.Destroy
	if r.Stays {
		remove = shard.DropState
	}
	if err := h.withRoom(func() error { return remove(h.config(r.Shard, r.First, r.Last, nil)) }); err != nil {
		return err
	}
	return datadir.RemoveFile(r.path(h.dir))
}

// maxRemovalWait bounds the time for which the removal of a replica waits for a flush that fails.
const maxRemovalWait = 10 * time.Second

// withRoom runs remove, which needs a flush, and gives the ballast up if that fails. Pebble cannot take the removal back, and until
// its end the node can neither open another replica nor stop. So the process ends after maxRemovalWait, and the next start finds the mark.
func (h *hosting) withRoom(remove func() error) (err error) {
	done := make(chan struct{})
	go func() { // waited for below, because the slots must not be used before it has ended
		defer close(done)
		err = remove()
	}()
	var failingSince time.Time
	for !h.await(done) {
		f := h.disks.failure()
		lacksFiles := f != nil && disk.Classify(f.Err) == disk.Starved
		if !lacksFiles {
			h.space.DropBallast()
		}
		if f == nil { // only a compaction has failed
			failingSince = time.Time{}
			continue
		}
		if failingSince.IsZero() {
			failingSince = time.Now()
		}
		if took := time.Since(failingSince); took >= maxRemovalWait {
			h.disks.fatal(disk.Classify(f.Err), fmt.Errorf("the removal of a replica has waited for a flush for %v: %w", took.Round(time.Second), f.Err))
		}
	}
	return err
}

// await waits until done is closed by work that needs a flush. It gives up and returns false if a flush fails
// or a compaction meets a full disk meanwhile, because Pebble then repeats it until there is room.
func (h *hosting) await(done <-chan struct{}) bool {
	before := h.space.LastFull()
	t := time.NewTicker(space.Interval)
	defer t.Stop()
	for {
		select {
		case <-done:
			return true
		case <-t.C:
			if h.space.LastFull() != before || h.disks.failure() != nil {
				return false
			}
		}
	}
}

// finishRetiring repeats the removals that a crash has interrupted. It runs before any
// replica is opened.
func (h *hosting) finishRetiring() error {
	paths, err := filepath.Glob(filepath.Join(h.dir, datadir.RetirePrefix+"*"))
	if err != nil {
		return err
	}
	for _, path := range paths {
		if filepath.Ext(path) == ".new" { // a crash came before the mark was set
			if err := os.Remove(path); err != nil {
				return err
			}
			continue
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		var r retirement
		if err := json.Unmarshal(b, &r); err != nil || r.Shard == placement.MetaShard || r.path(h.dir) != path {
			return fmt.Errorf("%s does not name the replica to remove: %w", path, err)
		}
		if err := h.finish(r); err != nil {
			return err
		}
		h.log.Info("an interrupted removal of a replica was finished", "shard", r.Shard)
	}
	return nil
}
