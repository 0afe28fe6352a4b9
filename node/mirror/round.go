package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/stream/protocol"
)

const (
	// maxUnmatched bounds the names that a round keeps while it looks for renames in one slot, and those that it puts off to its
	// end. Beyond it, a renamed stream may be copied anew.
	maxUnmatched = 10_000
	// maxRemembered bounds the streams that wait for their deletion, the sweeps, and the progress of states. Further ones have to wait for a later round.
	maxRemembered = 100_000
)

// memory is passed from one round of a part to the next. A new leader begins without it, and only has to wait longer.
type memory struct {
	// whole is the start of the last round that copied all entries, and equal is the last time at which the streams had also
	// followed all deletions. copied is like whole, but it bears streams that are renamed or deleted while they are copied.
	whole, equal, copied time.Time
	almost               time.Time // the start of the last round that met nothing worse than such a stream

	gone   map[uint64]goneStream // by the number of the copy
	sweeps map[value]sweep
	states map[value]progress
}

// goneStream is a copy whose original is gone. The entries may live on under another name, after a COPY or a RESTORE. So the copy
// stays until all shards have copied all that the source had when it was found.
type goneStream struct {
	found time.Time
	since time.Time // the source still had it; zero: that is not known
}

// round is one walk over the streams of a part. The error of one stream does not end it.
type round struct {
	*Target
	*memory
	source  Feed
	part    Part
	covered func(name []byte) bool
	counts  *sourceCounts

	began   time.Time
	reading time.Duration // of the target's heads
	missing uint64
	omitted string
	partial bool // the state of some stream cannot be copied
	workers errgroup.Group
	later   unmatched // strays that are in the way of other streams
	found   map[uint64]goneStream
	due     []*copier // of streams that are gone
	forgot  bool      // more has to be deleted than the next round will know of

	mu         sync.Mutex // guards the rest while streams are copied
	behind     bool       // a stream lacks entries
	changed    bool       // a stream was renamed or deleted while it was copied
	waits      bool       // a root or a partition waits for others
	unfinished map[uint16]bool
	open       map[value]sweep
	progress   map[value]progress
	postponed  []*copier // that have met errReceivers
	err        error
	groupsErr  error
}

func (r *round) run(ctx context.Context) {
	r.began, r.later, r.unfinished = time.Now(), make(unmatched), make(map[uint16]bool)
	r.found, r.open = make(map[uint64]goneStream), make(map[value]sweep)
	r.progress = make(map[value]progress)
	r.workers.SetLimit(workers)
	err := r.walk(ctx)
	_ = r.workers.Wait() // its functions return nil
	if err != nil {
		r.err = cmp.Or(r.err, err)
		return
	}
	r.replace(ctx)
	_ = r.workers.Wait()
	for _, c := range r.postponed {
		c.mayCopyOthers = true
		r.work(ctx, c, c.copyState)
	}
	_ = r.workers.Wait()
	whole := r.err == nil && !r.behind && !r.waits && !r.changed
	if r.err == nil && !r.behind && !r.waits {
		r.copied, r.almost = r.almost, r.began
	}
	if whole {
		r.whole, r.copied = r.began, r.began
	}
	r.deleteGone(ctx)
	r.gone, r.sweeps, r.states = r.found, r.open, r.progress
	if whole && r.err == nil && r.groupsErr == nil && !r.forgot {
		r.noteEqual()
	}
}

// noteEqual moves memory.equal as far as the deletions have followed.
func (r *round) noteEqual() {
	equal := r.began
	for _, g := range r.gone {
		equal = earlier(equal, g.since)
	}
	for _, s := range r.sweeps {
		equal = earlier(equal, s.since)
	}
	if equal.After(r.equal) {
		r.equal = equal
	}
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// walk starts the work on all streams. Unmatched names wait until their whole slot is read.
func (r *round) walk(ctx context.Context) error {
	timed := func(ctx context.Context, result any, words ...string) error {
		began := time.Now()
		err := r.Feed(ctx, result, words...)
		r.reading += min(time.Since(began), 20*time.Millisecond) // more is a wait, and no work
		return err
	}
	waiting := make(unmatched)
	for cursor := protocol.SlotCursor(r.part.First); cursor < protocol.SlotCursor(r.part.Last+1); {
		l, err := list(ctx, timed, r.source, r.part.Mirror, cursor)
		if err == nil {
			err = r.noticeSetback(ctx, cursor, l)
		}
		if err != nil {
			return err
		}
		cursor = l.next
		r.partial = r.partial || !l.carries && len(l.pairs) > 0
		r.mention(l.tagged)
		for name, p := range l.pairs {
			for _, g := range p.there.Groups {
				r.mention(g.DeadLetter)
			}
			// A partitioned stream is never renamed. An origin has the number of an ordinary stream, but only its root may move that.
			if p.here.Part == nil && (p.here.Number == 0 || p.stray(r.part.Epoch)) && !p.converted() {
				waiting[name] = &p
			} else {
				r.start(ctx, name, &p)
			}
		}
		ready, all := make(unmatched), len(waiting) > maxUnmatched
		for name, p := range waiting {
			if all || protocol.SlotCursor(p.slot()+1) <= cursor {
				ready[name] = p
				delete(waiting, name)
			}
		}
		r.match(ctx, ready, false)
	}
	return nil
}

func (p *pair) slot() uint16 { return protocol.CursorSlot(max(p.here.Cursor, p.there.Cursor)) }

// mention notes a stream of the source that users will expect here, if no mirror copies it.
func (r *round) mention(name []byte) {
	if len(name) > 0 && r.omitted == "" && !r.covered(name) {
		r.omitted = fmt.Sprintf("%.200s", name)
	}
}

// match renames strays, and starts the work on the names of u. Without mayPark, the names that need a stray to be parked go to r.later.
func (r *round) match(ctx context.Context, u unmatched, mayPark bool) {
	to := u.destinations()
	move := func(name string) {
		if chain, parks := u.chain(name, to); mayPark || !parks {
			r.failed(name, u[name].slot(), r.rename(ctx, u, to, chain, parks))
		}
	}
	for name := range to { // a move deletes its names from to
		move(name)
	}
	for name, p := range maps.Clone(u) {
		if mayPark && p.there.Number != 0 && p.stray(r.part.Epoch) {
			move(name)
		}
	}
	for name, p := range u {
		_, moves := to[name]
		switch {
		case p.here.Number == 0 && p.there.Number == 0:
		case p.here.Number == 0 || p.here.Origin.Number == p.there.Number:
			r.start(ctx, name, p)
		case p.there.Number == 0 && !moves:
			r.noteGone(name, p)
		case len(r.later) < maxUnmatched && !mayPark:
			r.later[name] = p
		default:
			r.failed(name, p.slot(), errBehind)
		}
	}
}

// replace deals with the names that were put off, unless a stream of their slot is unfinished. After COPY live old and DEL live,
// the copy of live keeps its name until old is here.
func (r *round) replace(ctx context.Context) {
	maps.DeleteFunc(r.later, func(_ string, p *pair) bool { return r.unfinished[p.slot()] })
	r.match(ctx, r.later, true)
}

// start hands a stream to a worker.
func (r *round) start(ctx context.Context, name string, p *pair) {
	r.missing += min(p.there.Added-min(p.here.Added, p.there.Added), p.there.Length)
	v := valueOf(&p.there, p.there.Number)
	c := r.copier(name, p)
	c.sweep = cmp.Or(r.sweeps[v], sweep{since: r.whole})
	c.progress = r.states[v]
	if c.sweep.after.IsZero() {
		c.sweep.began = r.began
	}
	r.work(ctx, c, c.run)
}

// work lets a worker do a step of c, and keeps what the next round needs.
func (r *round) work(ctx context.Context, c *copier, step func(context.Context) error) {
	v, slot := valueOf(&c.there, c.there.Number), c.slot()
	r.workers.Go(func() error {
		err := step(ctx)
		postponed := errors.Is(err, errReceivers)
		if !postponed {
			r.failed(c.name, slot, err)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		if postponed && len(r.postponed) < maxUnmatched {
			r.postponed = append(r.postponed, c)
		} else if postponed {
			r.behind = true
		}
		if c.progress.position.Epoch != 0 && len(r.progress) < maxRemembered {
			r.progress[v] = c.progress
		}
		if c.sweep.open && len(r.open) < maxRemembered {
			r.open[v] = c.sweep
		} else if c.sweep.open {
			r.forgot = true
		}
		return nil
	})
}

func (r *round) copier(name string, p *pair) *copier {
	return &copier{pair: *p, Target: r.Target, source: r.source, name: name, epoch: r.part.Epoch, covered: r.covered}
}

// noteGone notes a copy whose original is gone.
func (r *round) noteGone(name string, p *pair) {
	g, known := r.gone[p.here.Number]
	switch {
	case known:
		r.due = append(r.due, r.copier(name, &pair{here: protocol.FeedHead{Number: p.here.Number, Last: p.here.Last}}))
	case len(r.found) < maxRemembered:
		g = goneStream{found: time.Now(), since: r.whole}
	default:
		r.mu.Lock()
		r.forgot = true
		r.mu.Unlock()
		return
	}
	r.found[p.here.Number] = g
}

// deleteGone deletes the copies that have waited for long enough.
func (r *round) deleteGone(ctx context.Context) {
	if len(r.due) == 0 {
		return
	}
	asked := time.Now()
	lag, known := r.CopyLag(ctx, r.part.Name)
	for _, c := range r.due {
		r.mu.Lock()
		found := r.found[c.here.Number].found
		r.mu.Unlock()
		if !known || !found.Before(asked.Add(-lag)) {
			continue
		}
		r.workers.Go(func() error {
			err := c.write(ctx, 0, []string{"DEL", c.name})
			r.failed(c.name, 0, err)
			r.mu.Lock()
			defer r.mu.Unlock()
			if err == nil {
				delete(r.found, c.here.Number)
			}
			return nil
		})
	}
	_ = r.workers.Wait()
}

// failed notes the outcome of the work on a stream, which may be nil.
func (r *round) failed(name string, slot uint16, err error) {
	if err == nil {
		return
	}
	err = fmt.Errorf("stream %.100q: %w", name, err)
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case errors.Is(err, errGroups), errors.Is(err, errOrdered), errors.Is(err, errFair):
		r.groupsErr = err
		return
	case errors.Is(err, errWaits):
		r.waits = true
		return
	case errors.Is(err, errBehind):
		r.behind = true
	case errors.Is(err, errChanged):
		r.changed = true
		return
	default:
		r.err = cmp.Or(r.err, err)
	}
	r.unfinished[slot] = true
}
