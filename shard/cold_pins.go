package shard

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"millrace/internal/format/cold"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/shard/internal/writeback"
)

const (
	// minPinBytes is the least that one read may pin, however little memory its node has.
	minPinBytes = 32 << 20
	// parallelFetches bounds the blocks that one read fetches at once.
	parallelFetches = 4
	// trailBlocks is the number of blocks after which a trail forgets its older half.
	trailBlocks = 1024
)

// pinBudget bounds the bytes that the reads of a node pin. A read beyond most is refused. If all reads together would
// have more than twice as much, the one that asks is answered call.ErrOverloaded, and its sender repeats it.
type pinBudget struct {
	most int64
	used atomic.Int64
}

// pins are the cold blocks of one read. A read that misses runs again with more pins, so it comes to an end whatever
// the caches drop meanwhile. One goroutine at a time uses them. Nil has no blocks.
type pins struct {
	blocks map[cold.Ref]*cold.Block
	budget *pinBudget
	bytes  int64 // taken from budget
}

// reserve takes the memory for a block from the budget.
func (p *pins) reserve(ref cold.Ref) error {
	n := max(int64(ref.Plain), minColdBytes)
	if p.bytes+n > p.budget.most {
		return fmt.Errorf("%w: a read may load %d MiB of blocks; ask for fewer with COUNT", errTooCold, p.budget.most>>20)
	}
	if p.budget.used.Add(n) > 2*p.budget.most {
		p.budget.used.Add(-n)
		return call.ErrOverloaded
	}
	p.bytes += n
	return nil
}

// release gives the memory back.
func (p *pins) release() {
	if p != nil {
		p.budget.used.Add(-p.bytes)
		p.bytes, p.blocks = 0, nil
	}
}

// coldView returns v, a view of the viewer, with the blocks of p and those that the node has in memory. Because of these, the
// short pages of a reader miss once for each block, and not once each. p may be nil.
func (vw *viewer) coldView(v kv.Reader, p *pins) kv.Reader {
	view, isOpen := v.(*writeback.View)
	_, lacksBucket := vw.cfg.Cold.(noBucket)
	if lacksBucket || !isOpen {
		return v
	}
	return coldView{view, p, vw.cfg.Cold}
}

// coldView is a view with the cold blocks that are at hand for one read.
type coldView struct {
	*writeback.View
	pins  *pins
	store ColdStore
}

// ColdBlock implements cold.Source.
func (v coldView) ColdBlock(ref cold.Ref) *cold.Block {
	if v.pins != nil && v.pins.blocks[ref] != nil {
		return v.pins.blocks[ref]
	}
	return v.store.Decoded(ref)
}

// trail recognizes sequential readers by the blocks at which earlier reads may have stopped. So a look at a single
// entry does not cost megabytes of read-ahead.
type trail struct {
	mu           sync.Mutex
	newer, older map[cold.Ref]bool // guarded by mu
}

// follow reports whether a read that needs ref continues an earlier one, and notes where the next one may continue.
func (t *trail) follow(ref cold.Ref, next []cold.Ref) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	found := t.newer[ref] || t.older[ref]
	delete(t.newer, ref)
	delete(t.older, ref)
	if t.newer == nil || len(t.newer) >= trailBlocks {
		t.newer, t.older = make(map[cold.Ref]bool), t.newer
	}
	for _, ref := range next {
		t.newer[ref] = true
	}
	return found
}

// pin fetches the blocks that a read has missed, and adds them to p, which may be nil. It also adds the blocks that
// the range will likely reach. If the read cannot tell, or has missed before, it adds at least twice as many as the range has read,
// so that a long one runs a few times only: with 1, 4, 13 … blocks.
// A failure of these is no error, because the read may end before them. After an error the pins are released.
func (vw *viewer) pin(ctx context.Context, p *pins, m *cold.Miss) (*pins, error) {
	wanted := m.Likely
	if wanted == 0 || p != nil {
		wanted = max(wanted, min(2*m.Behind, len(m.Ahead)))
	}
	if p == nil {
		p = &pins{blocks: make(map[cold.Ref]*cold.Block), budget: &vw.cfg.LargeReads.pins}
	}
	for _, ref := range m.Need {
		if err := p.reserve(ref); err != nil {
			p.release()
			return nil, err
		}
	}
	extra := 0
	for extra < wanted && p.reserve(m.Ahead[extra]) == nil {
		extra++
	}
	refs := slices.Concat(m.Need, m.Ahead[:extra])
	if vw.trail.follow(m.Need[0], m.Ahead[:min(extra+1, len(m.Ahead))]) {
		vw.cfg.Cold.Prefetch(slices.Concat(m.Need, m.Ahead))
	}
	blocks := make([]*cold.Block, len(refs))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelFetches)
	for i, ref := range refs {
		g.Go(func() (err error) {
			if blocks[i], err = vw.cfg.Cold.Fetch(ctx, ref); i >= len(m.Need) {
				return nil
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		p.release()
		return nil, err
	}
	for i, ref := range refs {
		p.blocks[ref] = blocks[i]
	}
	return p, nil
}

// pinFailure returns the result of a call for which pin has failed.
func (r *reads) pinFailure(err error) call.Result {
	switch {
	case r.ctx.Err() != nil:
		return call.Result{Err: call.ErrStopping}
	case errors.Is(err, call.ErrOverloaded):
		r.counters.overloaded.Add(1)
		return call.Result{Err: err}
	}
	return call.Result{Reply: coldReply(err)}
}

// park fetches the blocks that the first command of p has missed, and gives p to again in the viewer's pool. The read
// holds neither a view nor a reader meanwhile. Its read index holds for the later view too. Only jobs that
// viewer.wait waits for may call park. The budget of the pins bounds the goroutines.
func (r *reads) park(p pendingRead, m *cold.Miss, again func(pendingRead)) {
	r.views.large.Add(1)
	go func() {
		ctx, cancel := r.contextUntil(r.ctx, min(p.deadlineNS, r.watch.now()+int64(r.cfg.Timing.Cold)))
		defer cancel()
		var err error
		if p.pins, err = r.views.pin(ctx, p.pins, m); err != nil {
			r.finish(&p, r.pinFailure(err))
			r.views.large.Done()
			return
		}
		r.views.run(func() {
			defer r.views.large.Done()
			again(p)
		})
	}()
}
