package shard

import (
	"context"
	"math"
	"slices"
	"sync"

	"millrace/shard/internal/votes"
)

// A replica that has missed records gets them from the log, if the log still has them, and otherwise a copy of the whole shard.
// So the log holds records for other replicas as long as they are cheaper than a copy, and the disk has room:
//
//	first ─────── needed ─────── due ─────── last
//	└─ deleted ──┘└─── held ────┘└─ trailing ─┘
//
// Raft truncates up to due. Followers hold records too, because any of them may lead when the absent replica returns. They get
// no answers to appends, so every replica asks the others how far they are.

// retention knows which records other replicas and backups still need.
type retention struct {
	cfg *Config
	// nodes returns the other nodes with a replica, and stateBytes about the size of a copy.
	nodes      func() []string
	stateBytes func() int64

	mu       sync.Mutex
	replicas map[string]need // by node; guarded by mu, as all below
	pins     []uint64        // the indexes from which backups need the log
}

// need is what a replica or a backup needs of the log.
type need struct {
	// from is the first record. The reader has it already, but it shows that the logs agree.
	from    uint64
	absent  bool // it did not answer the last survey
	copying bool // a snapshot as of from is on its way to it
	// graceBytes is the cost of the records that were written during its last copy. Another copy would leave it as far behind.
	// It shrinks as the replica catches up.
	graceBytes int64
}

func newRetention(sh *shared) *retention {
	return &retention{cfg: sh.cfg, nodes: sh.otherNodes, stateBytes: sh.stateBytes, replicas: map[string]need{}}
}

// otherNodes returns the nodes of the shard's other replicas.
func (sh *shared) otherNodes() (nodes []string) {
	for _, s := range sh.configs.last().Servers {
		if string(s.ID) != sh.cfg.NodeID {
			nodes = append(nodes, string(s.ID))
		}
	}
	return nodes
}

// stateBytes returns about the size of the state on disk. That of a shard that was split belongs to its heirs.
func (sh *shared) stateBytes() int64 {
	if sh.over.Load() != nil {
		return 0
	}
	bytes, _ := sh.cfg.State.EstimateDiskUsage(sh.lo, sh.hi) // fails only if lo is above hi
	return int64(bytes)
}

// holdFacts has the facts that decide whether the log holds the records of one need.
type holdFacts struct {
	need
	records       uint64
	bytes         int64
	stateBytes    int64
	tight, scarce bool // see Config
}

// cost returns the effort of sending records, in bytes of a copy.
func (l *Limits) cost(records uint64, bytes int64) int64 {
	return max(bytes, int64(records)*l.RecordCost)
}

// holds decides whether the log holds the records.
func (l *Limits) holds(h holdFacts) bool {
	cheaperThanCopy := l.cost(h.records, h.bytes) <= h.stateBytes+h.graceBytes
	// A reader that is at work soon needs less, even if the shard is small.
	lagsLittle := !h.absent && h.bytes <= l.HeldBytes && h.records <= l.HeldRecords
	switch {
	case h.scarce:
		return false
	case h.tight && (h.absent || h.bytes > l.LogBytes): // a little stays, so that a replica can still leave such a disk
		return false
	}
	return h.copying || cheaperThanCopy || lagsLittle
}

// needed returns the first record that the log must hold, or MaxUint64 if there is none. It also counts the further pins.
func (r *retention) needed(pins ...uint64) uint64 {
	first, last := r.bounds()
	least := uint64(math.MaxUint64)
	if first == 0 {
		return least
	}
	h := holdFacts{stateBytes: r.stateBytes(), tight: r.cfg.Tight(), scarce: r.cfg.Scarce()}
	for _, n := range r.needs(first, pins) {
		if n.from < first || n.from > last { // the log cannot help it, or it needs nothing
			continue
		}
		h.need, h.records, h.bytes = n, last-n.from, r.cfg.Log.Bytes(n.from+1, last)
		if r.cfg.Limits.holds(h) {
			least = min(least, n.from)
		}
	}
	return least
}

// bounds returns the ends of the log. Both are 0 if it is empty or closed.
func (r *retention) bounds() (first, last uint64) {
	first, _ = r.cfg.Log.FirstIndex()
	last, _ = r.cfg.Log.LastIndex()
	return first, last
}

// needs returns the needs of all replicas and pins. A replica of which nothing is known may need the log from its first record.
func (r *retention) needs(first uint64, pins []uint64) (all []need) {
	nodes := r.nodes()
	r.mu.Lock()
	defer r.mu.Unlock()
	known := r.replicas
	r.replicas = make(map[string]need, len(nodes))
	for _, node := range nodes {
		n, ok := known[node]
		if !ok {
			n.from = first
		}
		r.replicas[node] = n
		all = append(all, n)
	}
	for _, index := range slices.Concat(r.pins, pins) {
		if index+1 >= first { // a backup compares no logs
			all = append(all, need{from: max(index, first)})
		}
	}
	return all
}

// learn notes how far the replicas are that have answered a survey, and that the others are absent.
func (r *retention) learn(s votes.Survey) {
	first, last := r.bounds()
	r.mu.Lock()
	defer r.mu.Unlock()
	for node, n := range r.replicas {
		i := slices.IndexFunc(s.Answers, func(a votes.Answer) bool { return a.Node == node && !a.Halted })
		n.absent = i < 0
		switch {
		case n.absent, n.copying:
		case s.Answers[i].Applied >= first:
			n.from = s.Answers[i].Applied
			n.graceBytes = min(n.graceBytes, r.costAfter(n.from, last))
		default: // it gets a copy, and then needs the records after that; only the leader knows which those are
			n.from = max(n.from, first)
		}
		r.replicas[node] = n
	}
}

// costAfter returns the cost of the records after index, up to last.
func (r *retention) costAfter(index, last uint64) int64 {
	if index >= last {
		return 0
	}
	return r.cfg.Limits.cost(last-index, r.cfg.Log.Bytes(index+1, last))
}

// beginCopy holds the records from index on for a node, however many follow. end reports whether the node has got its snapshot.
func (r *retention) beginCopy(node string, index uint64) (end func(installed bool)) {
	set := func(n need) {
		first, _ := r.bounds()
		n.from = max(index, first) // the log may begin right after its marker
		r.mu.Lock()
		defer r.mu.Unlock()
		r.replicas[node] = n
	}
	set(need{copying: true})
	return func(installed bool) {
		var n need
		if _, last := r.bounds(); installed {
			n.graceBytes = r.costAfter(index, last)
		}
		set(n)
	}
}

// pin holds the records after index for a backup, until the returned function is called.
func (r *retention) pin(index uint64) (unpin func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pins = append(r.pins, index)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if i := slices.Index(r.pins, index); i >= 0 {
			r.pins = slices.Delete(r.pins, i, i+1)
		}
	}
}

// reviewLog asks the other replicas how far they are, and deletes the held records that nobody needs any more.
func (s *supervisor) reviewLog(inst *instance) {
	s.reviewWith(inst, func() error { return s.review(inst.ctx, inst.log) })
}

// reviewWith runs review in a goroutine of its own, unless another review is under way.
func (s *supervisor) reviewWith(inst *instance, review func() error) {
	if !inst.reviewing.CompareAndSwap(false, true) {
		return
	}
	inst.bg.Go(func() {
		defer inst.reviewing.Store(false)
		if err := review(); err != nil {
			s.cfg.Logger.Warn("held records were not deleted", "shard", s.cfg.ID, "error", err)
		}
	})
}

func (s *supervisor) review(ctx context.Context, log *watchedLog) error {
	log.surveyed()
	if err := log.releaseForReview(); err != nil { // room must not wait for a silent node
		return err
	}
	log.needs.learn(s.guard.survey(ctx, s.otherNodes()))
	return log.releaseForReview()
}
