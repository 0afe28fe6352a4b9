package workload

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"millrace/test/chaos/check"
	"millrace/test/chaos/client"
	"millrace/test/chaos/keyed"
)

const (
	// When a key has fewer than fewWaiting entries that RATE holds back, the producer fills all keys up to manyWaiting. So the
	// limits are reached again and again, and yet a group soon passes the cut of a CONVERT or a SCALE.
	fewWaiting, manyWaiting = 3, 9
	refillEvery             = 250 * time.Millisecond
	// limitedBlock is short, because R1 does not know when a blocked call got its entries.
	limitedBlock   = 250 * time.Millisecond
	limitedWorkers = 2
	limitedCount   = "5"
	// hoardCalls bounds the calls whose entries a worker gathers before it acknowledges them. One call reads only one shard.
	hoardCalls = 6
)

// limitKinds are the groups of each limited stream. The one with RATE comes first.
var limitKinds = []struct {
	name    string
	limits  keyed.Limits
	options []string
}{
	{"rate", keyed.Limits{Rate: 12, Period: time.Second}, []string{"RATE", "12/1s"}},
	{"pending", keyed.Limits{MaxPending: 8}, []string{"MAX-PENDING", "8"}},
	{"fair", keyed.Limits{KeyPending: 2}, []string{"FAIR", keyField, "KEY-PENDING", "2"}},
}

// limitLoad is the part of an era that keyed.Limited checks. Its first stream is converted and scaled, and the second stays ordinary.
type limitLoad struct {
	*Era
	streams []*limitedStream
}

type limitedStream struct {
	name      string
	groups    []*limitedGroup // in the order of limitKinds
	converted atomic.Bool
}

type limitedGroup struct {
	*keyed.Limited
	stream, name string
	retries      bool // the group has a retry policy; otherwise its workers claim
}

// newLimitLoad creates the streams and groups of an era. The two streams take turns in having retry policies.
func (e *Era) newLimitLoad(ctx context.Context) (*limitLoad, error) {
	l := &limitLoad{Era: e}
	var setup [][]string
	for i := range 2 {
		st := &limitedStream{name: e.env.name(fmt.Sprintf("limited-%d-%d", e.number, i), e.env.Slots[(e.number+i+1)%len(e.env.Slots)])}
		for _, kind := range limitKinds {
			limits, retries := kind.limits, (e.number+i)%2 == 0
			if retries {
				limits.AckTimeout = abandonAfter
			}
			checker := keyed.NewLimited("group "+kind.name+" of "+st.name, limits, e.env.Book.Problems, &e.verdicts.Keyed)
			g := &limitedGroup{Limited: checker, stream: st.name, name: kind.name, retries: retries}
			st.groups = append(st.groups, g)
			setup = append(setup, slices.Concat([]string{"XGROUP", "CREATE", st.name, g.name, "0", "MKSTREAM"}, kind.options))
			if g.retries {
				setup = append(setup, []string{"XGROUP", "CFGSET", st.name, g.name, "ACK-TIMEOUT", millis(abandonAfter)})
			}
		}
		l.streams = append(l.streams, st)
	}
	s := e.env.session(13, e.number)
	defer s.drop()
	for _, words := range setup {
		// An earlier attempt with an unknown outcome may have created the group.
		if r, err := e.ask(ctx, s, words...); err != nil && !r.refusedAs("BUSYGROUP") {
			return nil, err
		}
	}
	return l, nil
}

// run starts the clients with the functions of Era.run.
func (l *limitLoad) run(writer, reader func(func(context.Context, uint64))) {
	writer(func(ctx context.Context, id uint64) {
		st := l.streams[0]
		l.grow(ctx, id, st.name, l.load.Limits/3, func(int) { st.converted.Store(true) })
	})
	for _, st := range l.streams {
		writer(func(ctx context.Context, id uint64) { l.refill(ctx, id, st) })
		for _, g := range st.groups {
			for range limitedWorkers {
				reader(func(ctx context.Context, id uint64) { l.work(ctx, id, g) })
			}
		}
	}
}

// refill is the producer of a stream. It repeats no XADD.
func (l *limitLoad) refill(ctx context.Context, id uint64, st *limitedStream) {
	s := l.env.session(id, int(id))
	defer s.drop()
	// Each partition has one key after the SCALE, so that all of them compete for the limits.
	keys, slowest := keyed.SpreadKeys(slices.Max(smallSizes)), st.groups[0]
	for c := s.get(ctx); c != nil; c = s.get(ctx) {
		var burst []string
		if slices.ContainsFunc(keys, func(key string) bool { return slowest.Waiting(key) < fewWaiting }) {
			for _, key := range keys {
				burst = append(burst, slices.Repeat([]string{key}, max(manyWaiting-slowest.Waiting(key), 0))...)
			}
		}
		if len(burst) > 0 && !st.add(s, c, burst) {
			s.fail(ctx)
		}
		sleep(ctx, refillEvery)
	}
}

// add sends one XADD for each of some keys in a pipeline, and reports whether all were answered.
func (st *limitedStream) add(s *session, c *client.Conn, keys []string) (answered bool) {
	payload := "ordinary"
	if st.converted.Load() {
		payload = keyed.AfterConvert
	}
	var commands [][]string
	for _, key := range keys {
		commands = append(commands, []string{"XADD", st.name, "*", keyField, key, "p", payload})
	}
	sent := time.Now()
	_ = c.Send(commands...) // Receive returns the error
	answered = true
	for _, key := range keys {
		v, outcome, _ := c.Receive()
		s.count(outcome, time.Since(sent), one(outcome))
		id, isID := check.ParseID(reply{v}.text())
		switch {
		case outcome != client.Replied:
			answered = false
		case !isID:
			s.env.Book.Add("reply", "%s: XADD returned %v", st.name, v)
		default:
			for _, g := range st.groups {
				g.Added(id, key)
			}
		}
	}
	return answered
}

// work is a worker that takes all that the limits allow, and then acknowledges it. Now and then it dies with its entries.
func (l *limitLoad) work(ctx context.Context, id uint64, g *limitedGroup) {
	s := l.env.session(id, int(id))
	defer s.drop()
	for life := 0; ctx.Err() == nil; {
		entries := g.hoard(ctx, s, fmt.Sprintf("w%d-%d", id, life))
		if len(entries) == 0 {
			continue
		}
		sleep(ctx, workTime)
		if s.rng.IntN(dieEvery) == 0 {
			life++
			s.fail(ctx)
			continue
		}
		g.Acking(entries)
		s.try(ctx, xackOf(g.stream, g.name, entries)...)
	}
}

// hoard claims or waits for entries, and then reads until it gets no more.
func (g *limitedGroup) hoard(ctx context.Context, s *session, consumer string) (all []keyed.Entry) {
	for i := range hoardCalls {
		words := g.read(consumer, limitedCount)
		switch {
		case i > 0:
		case !g.retries && s.rng.IntN(claimEvery) == 0:
			words = g.claim(consumer, abandonAfter)
		default:
			words = g.read(consumer, limitedCount, "BLOCK", millis(limitedBlock))
		}
		sent := s.env.Book.Now()
		r, _ := s.try(ctx, words...)
		entries := g.record(s, words, r, sent)
		if len(entries) == 0 {
			break
		}
		all = append(all, entries...)
	}
	return all
}

func (g *limitedGroup) read(consumer, count string, options ...string) []string {
	return slices.Concat([]string{"XREADGROUP", "GROUP", g.name, consumer, "COUNT", count}, options, []string{"STREAMS", g.stream, ">"})
}

func (g *limitedGroup) claim(consumer string, idle time.Duration) []string {
	return []string{"XAUTOCLAIM", g.stream, g.name, consumer, millis(idle), "0", "COUNT", workCount}
}

// record tells the checker the reply of a read or a claim, and returns its entries.
func (g *limitedGroup) record(s *session, words []string, r reply, sent time.Duration) []keyed.Entry {
	if words[0] == "XREADGROUP" {
		r = r.at(0)
	}
	entries := r.at(1).keyedEntries()
	g.Delivered(entries, sent, s.env.Book.Now())
	return entries
}

// finish drains and checks the groups, and deletes the streams.
func (l *limitLoad) finish() error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*drainPatience)
	defer cancel()
	s := l.env.session(14, l.number)
	defer s.drop()
	for _, st := range l.streams {
		for _, g := range st.groups {
			if err := l.lift(ctx, s, g); err != nil {
				return err
			}
			if err := l.drain(ctx, s, g); err != nil {
				return fmt.Errorf("drain the group %s of %s: %w", g.name, st.name, err)
			}
			g.Drained()
		}
		if _, err := l.ask(ctx, s, "DEL", st.name); err != nil {
			return err
		}
	}
	return nil
}

// lift takes RATE off, so that the drain is quick.
func (l *limitLoad) lift(ctx context.Context, s *session, g *limitedGroup) error {
	g.EndRate()
	_, err := l.ask(ctx, s, "XGROUP", "CFGSET", g.stream, g.name, "RATE", "OFF")
	return err
}

// drain claims, reads and acknowledges until a group has neither pending nor new entries.
func (l *limitLoad) drain(ctx context.Context, s *session, g *limitedGroup) error {
	for {
		var entries []keyed.Entry
		for _, words := range [][]string{g.claim("drain", 0), g.read("drain", strconv.Itoa(pageCount))} {
			sent := l.env.Book.Now()
			r, err := l.ask(ctx, s, words...)
			if err != nil {
				return err
			}
			entries = append(entries, g.record(s, words, r, sent)...)
		}
		if len(entries) > 0 {
			g.Acking(entries)
			if _, err := l.ask(ctx, s, xackOf(g.stream, g.name, entries)...); err != nil {
				return err
			}
			continue
		}
		groups, err := l.ask(ctx, s, "XINFO", "GROUPS", g.stream)
		if err != nil || groups.showsDrained(g.name) {
			return err
		}
		if sleep(ctx, restPause); ctx.Err() != nil {
			return fmt.Errorf("%w: %v", ErrNotQuiet, groups.v)
		}
	}
}
