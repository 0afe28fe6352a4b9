package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"millrace/test/chaos/keyed"
)

const (
	// reachPhase is the time before the CONVERT, between it and the SCALE, and after that.
	reachPhase = 4 * time.Second
	// The producer keeps reachBacklog entries waiting. That lasts for two seconds, so a group passes each cut within its phase.
	reachBacklog = 200
	// The workers can take all entries of a period at once. With fewer, their own holding would count as the group's delay.
	reachWorkers = 20
	reachCount   = "5"
	// All workers hold their entries until the next multiple of reachBeat. If each took its own time, they would fall out of step at
	// a cut. Some entries would then always be on their way, and a full group would never be seen as full.
	reachBeat = 200 * time.Millisecond
	// On busy processors, an XACK and the next read take longer than a beat, and the workers fall out of step all the same. So
	// the pending entries are also counted, with this pause.
	reachCountPause = 50 * time.Millisecond
)

// reachKinds are the groups of Era.reach. Each delivers about 100 entries a second.
var reachKinds = []struct {
	limits  keyed.Limits
	options []string
}{
	{keyed.Limits{Rate: 100, Period: time.Second}, []string{"RATE", "100/1s"}},
	{keyed.Limits{MaxPending: 20}, []string{"MAX-PENDING", "20"}},
}

// reachLoad is one stream of Era.reach. Its group is checked against both bounds.
type reachLoad struct {
	*Era
	stream  *limitedStream
	group   *limitedGroup
	keys    []string
	lower   *keyed.Reach
	waiting atomic.Int64
}

// reach converts and scales streams whose groups have a backlog and enough workers, with one hot key and with even keys. Meanwhile
// each group must reach its limit again and again (R3).
func (e *Era) reach() error {
	var all sync.WaitGroup
	spread := keyed.SpreadKeys(slices.Max(smallSizes))
	errs := make([]error, 2*len(reachKinds))
	for i := range errs {
		kind, keys := reachKinds[i/2], spread
		if i%2 == 0 {
			keys = spread[len(spread)-1:] // the SCALE moves it
		}
		name := e.env.name(fmt.Sprintf("reach-%d-%s-%d-keys", e.number, kind.options[0], len(keys)), e.env.Slots[(e.number+i)%len(e.env.Slots)])
		g := &limitedGroup{Limited: keyed.NewLimited(name, kind.limits, e.env.Book.Problems, &e.verdicts.Keyed), stream: name, name: groupName}
		l := &reachLoad{Era: e, stream: &limitedStream{name: name, groups: []*limitedGroup{g}}, group: g, keys: keys}
		all.Go(func() { errs[i] = l.run(uint64(e.number)<<32+1<<28+uint64(i)<<8, kind.limits, kind.options) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// run creates the stream, runs its clients through the three phases, and deletes it.
func (l *reachLoad) run(id uint64, limits keyed.Limits, options []string) error {
	ctx, cancel := context.WithTimeout(context.Background(), drainPatience)
	defer cancel()
	s, name := l.env.session(id, l.number), l.stream.name
	defer s.drop()
	if r, err := l.ask(ctx, s, slices.Concat([]string{"XGROUP", "CREATE", name, groupName, "0", "MKSTREAM"}, options)...); err != nil && !r.refusedAs("BUSYGROUP") {
		return err
	}
	l.topUp(ctx, s)
	l.lower = keyed.NewReach(name, limits, l.env.Book.Problems, &l.verdicts.Keyed, l.env.Book.Now())
	working, stop := context.WithCancel(ctx)
	var clients sync.WaitGroup
	clients.Go(func() {
		for ; working.Err() == nil; sleep(working, refillEvery) {
			l.topUp(working, s)
		}
	})
	if limits.MaxPending > 0 {
		clients.Go(func() { l.countPending(working, id+1+reachWorkers) })
	}
	for i := range uint64(reachWorkers) {
		clients.Go(func() { l.work(working, id+1+i) })
	}
	l.grow(ctx, id, name, reachPhase, func(int) { l.stream.converted.Store(true) })
	sleep(ctx, reachPhase)
	l.lower.End(l.env.Book.Now())
	stop()
	clients.Wait()
	_, err := l.ask(ctx, s, "DEL", name)
	return err
}

// topUp adds entries until reachBacklog of them wait.
func (l *reachLoad) topUp(ctx context.Context, s *session) {
	burst := slices.Repeat(l.keys, max(reachBacklog-int(l.waiting.Load()), 0)/len(l.keys))
	if c := s.get(ctx); c != nil && len(burst) > 0 && l.stream.add(s, c, burst) {
		l.waiting.Add(int64(len(burst)))
	}
}

// countPending asks for the number of pending entries until ctx ends.
func (l *reachLoad) countPending(ctx context.Context, id uint64) {
	s := l.env.session(id, int(id))
	defer s.drop()
	for ; ctx.Err() == nil; sleep(ctx, reachCountPause) {
		if r, ok := s.try(ctx, "XPENDING", l.group.stream, l.group.name); ok {
			l.lower.Pending(int(r.at(0).int()), l.env.Book.Now())
		}
	}
}

// work is a worker that never dies.
func (l *reachLoad) work(ctx context.Context, id uint64) {
	s, g := l.env.session(id, int(id)), l.group
	defer s.drop()
	read := g.read("w"+strconv.FormatUint(id, 10), reachCount, "BLOCK", millis(consumerBlock))
	for ctx.Err() == nil {
		sent := l.env.Book.Now()
		r, _ := s.try(ctx, read...)
		entries := g.record(s, read, r, sent)
		if len(entries) == 0 {
			continue
		}
		l.waiting.Add(-int64(len(entries)))
		l.lower.Delivered(len(entries), l.env.Book.Now())
		sleep(ctx, reachBeat-l.env.Book.Now()%reachBeat)
		l.lower.Acking(len(entries))
		g.Acking(entries)
		_, _ = l.ask(ctx, s, xackOf(g.stream, g.name, entries)...) // it fails only at the end
	}
}
