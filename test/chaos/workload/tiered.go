package workload

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"millrace/admin"
	"millrace/test/chaos/check"
	"millrace/test/chaos/client"
)

const (
	// localAge is the LOCAL-MAXAGE of tiered streams. They also have the least LOCAL-MAXBYTES, because a shard's
	// clock may stand still.
	localAge   = 2 * time.Second
	localBytes = "1048576"
	// keyedLocalAge is the LOCAL-MAXAGE of the streams of package keyed. Their groups meet cold entries after a fault.
	keyedLocalAge = 4 * time.Second
	// tieredStreams is the number of streams of each kind, and tieredRate the entries a second of all together.
	tieredStreams = 2
	tieredRate    = 400
	// A consumer of tiered streams works for lateWork and then rests for lateRest, so that its next entries are cold.
	lateWork = 1500 * time.Millisecond
	lateRest = 2 * localAge
	// fetchSlack is how much longer a call may take if it needs the bucket. Then it must answer TRYAGAIN.
	fetchSlack = 5 * time.Second
	// The pauses of reread and thin. One of cutEvery removals is a trim.
	rereadEvery = 50 * time.Millisecond
	thinEvery   = 200 * time.Millisecond
	cutEvery    = 8
)

// tieredLoad is the part of an era whose entries move to the bucket.
type tieredLoad struct {
	*Era
	lagging []*check.Stream // with a group that reads and claims cold entries
	thinned []*check.Stream // whose cold entries are deleted and trimmed
}

func (t *tieredLoad) streams() []*check.Stream { return slices.Concat(t.lagging, t.thinned) }

// newTieredLoad creates the tiered streams of an era, and gives those of package keyed a local limit.
func (e *Era) newTieredLoad(ctx context.Context) (*tieredLoad, error) {
	t := &tieredLoad{Era: e}
	named := func(kind string, i int, group string) *check.Stream {
		sh := e.env.Slots[(e.number+i)%len(e.env.Slots)]
		return e.env.Book.NewStream(e.env.name(fmt.Sprintf("%s-%d-%d", kind, e.number, i), sh), check.StreamOptions{Shard: sh.Shard, Group: group})
	}
	for i := range tieredStreams {
		t.lagging = append(t.lagging, named("lagging", i, groupName))
		t.thinned = append(t.thinned, named("thinned", i+1, ""))
	}
	var setup [][]string
	for _, st := range t.streams() {
		if !e.createGroup(ctx, st.Name) { // XCFGSET needs a stream
			return nil, fmt.Errorf("%w: no node answered XGROUP CREATE %s within %v", ErrNotQuiet, st.Name, createPatience)
		}
		setup = append(setup, []string{"XCFGSET", st.Name, "LOCAL-MAXAGE", millis(localAge), "LOCAL-MAXBYTES", localBytes})
	}
	if k := e.keyed; k != nil {
		for _, name := range []string{k.orders.Name, k.jobs.Name} {
			setup = append(setup, []string{"XCFGSET", name, "LOCAL-MAXAGE", millis(keyedLocalAge)})
		}
	}
	if e.trimmed != nil {
		setup = append(setup, []string{"XCFGSET", e.trimmed.name, "LOCAL-MAXAGE", millis(keyedLocalAge)})
	}
	s := e.env.session(10, e.number)
	defer s.drop()
	for _, words := range setup {
		if _, err := e.ask(ctx, s, words...); err != nil {
			return nil, err
		}
	}
	return t, nil
}

// run starts the clients with the functions of Era.run.
func (t *tieredLoad) run(writer, reader func(func(context.Context, uint64))) {
	writer(func(ctx context.Context, id uint64) { t.pour(ctx, id, t.streams(), 16, 4, tieredRate) })
	writer(t.thin)
	for range 2 {
		reader(t.consumeLate)
		reader(t.reread)
	}
}

// consumeLate is a consumer that falls behind again and again.
func (t *tieredLoad) consumeLate(ctx context.Context, id uint64) {
	k := t.consumer(id, t.lagging)
	k.slack = fetchSlack
	k.opt.Reply += fetchSlack
	for sleep(ctx, lateRest); ctx.Err() == nil; sleep(ctx, lateRest) {
		work, cancel := context.WithTimeout(ctx, lateWork)
		k.run(work)
		cancel()
	}
}

// reread reads from random places of the tiered streams, in both directions.
func (t *tieredLoad) reread(ctx context.Context, id uint64) {
	s := t.env.session(id, int(id))
	s.opt.Reply += fetchSlack
	defer s.drop()
	for streams := t.streams(); ctx.Err() == nil; sleep(ctx, rereadEvery) {
		st := streams[s.rng.IntN(len(streams))]
		if _, at, ok := st.Known(s.rng.Float64()); ok {
			s.readSpan(ctx, st, at, []int{1, 30, 300}[s.rng.IntN(3)])
		}
	}
}

// readSpan reads count entries before or after an acknowledged one, and checks them.
func (s *session) readSpan(ctx context.Context, st *check.Stream, at check.ID, count int) {
	span := check.Span{Began: s.env.Book.Now(), From: at, To: st.Floor()}
	words := []string{"XRANGE", st.Name, at.String(), "+", "COUNT", strconv.Itoa(count)}
	switch s.rng.IntN(3) {
	case 0:
		words[0], words[3], span.From, span.To = "XREVRANGE", "-", check.ID{}, at
	case 1:
		words = []string{"XREAD", "COUNT", strconv.Itoa(count), "STREAMS", st.Name, at.String()}
		span.From.Seq++
	}
	r, ok := s.tryCold(ctx, words...)
	if !ok {
		return
	}
	if span.How = words[0]; span.How == "XREAD" {
		r = r.at(0).at(1)
	}
	span.Items = r.items()
	switch n := len(span.Items); {
	case span.How == "XREVRANGE":
		if slices.Reverse(span.Items); n == count {
			span.From = span.Items[0].ID
		}
	case n == count, n > 0 && span.To.Less(span.Items[n-1].ID):
		span.To = span.Items[n-1].ID
	}
	st.CheckSpan(span)
}

// thin deletes random entries, so that segments are rewritten, and trims within the first quarter, so that segments
// become garbage.
func (t *tieredLoad) thin(ctx context.Context, id uint64) {
	s := t.env.session(id, int(id))
	s.opt.Reply += fetchSlack
	defer s.drop()
	for ; ctx.Err() == nil; sleep(ctx, thinEvery) {
		st, share := t.thinned[s.rng.IntN(len(t.thinned))], s.rng.Float64()
		if s.rng.IntN(cutEvery) == 0 {
			if _, at, ok := st.Known(share / 4); ok {
				st.Cutting(at)
				if _, ok := s.tryCold(ctx, "XTRIM", st.Name, "MINID", "=", at.String()); ok {
					st.Cut(at)
				}
			}
		} else if payload, at, ok := st.Known(share); ok {
			st.Gone(payload)
			if _, ok := s.tryCold(ctx, "XDEL", st.Name, at.String()); ok {
				st.Deleted(at)
			}
		}
	}
}

// tryCold sends a command that may need the bucket, once, and reports whether it was done. An error reply such as
// TIERLOST is a violation, because no fault damages an object.
func (s *session) tryCold(ctx context.Context, words ...string) (r reply, done bool) {
	c := s.get(ctx)
	if c == nil {
		return r, false
	}
	r, o, _ := s.do(c, words...)
	switch {
	case o != client.Replied:
		s.fail(ctx)
	case r.isError():
		s.env.Book.Add("B1", "%q returned %q", words, r.text())
	default:
		done = true
	}
	return r, done
}

// verify checks at a quiet point that the bucket has every segment in use, because a cache could hide a loss from reads.
func (t *tieredLoad) verify() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), drainPatience)
	defer cancel()
	for try := 0; ctx.Err() == nil; try++ {
		var c *admin.Conn
		if c, err = t.env.connect(ctx, t.env.Addrs[try%len(t.env.Addrs)]); err == nil {
			var report admin.TierReport
			report, err = c.VerifyTier(false, func(*admin.TierReport) {})
			c.Close()
			if report.LostCount > 0 {
				t.env.Book.Add("B1", "%d segments in use cannot be read from the bucket, such as %+v", report.LostCount, report.Lost[0])
			}
			if err == nil {
				return nil
			}
		}
		sleep(ctx, restPause)
	}
	return fmt.Errorf("%w: verify the bucket: %w", ErrNotQuiet, err)
}

// ColdEntries returns how many entries of the era's tiered streams are in the bucket. It is called before Finish.
func (e *Era) ColdEntries() (n int, err error) {
	if e.tiered == nil {
		return 0, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), createPatience)
	defer cancel()
	s := e.env.session(10, e.number)
	defer s.drop()
	for _, st := range e.tiered.streams() {
		r, err := e.ask(ctx, s, "XINFO", "STREAM", st.Name, "POLICY")
		if err != nil {
			return n, err
		}
		n += int(r.field("cold-entries").int())
	}
	return n, nil
}
