package census

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"millrace/admin"
	"millrace/internal/format/op"
	"millrace/internal/format/overdue"
	"millrace/internal/protocol/call"
	"millrace/router/fanout"
	"millrace/router/fanout/fanouttest"
)

// exec runs commands as one transaction on the shard of the tag {t}.
func (r *rig) exec(lines ...string) {
	shard, _ := r.shardOf([]byte("{t}"))
	one := fanout.Call{Shard: shard, Kind: call.Write, Multi: len(lines) > 1, Proto: 3}
	for _, line := range lines {
		one.Cmds = append(one.Cmds, fanouttest.Words(line))
	}
	r.locked(func() { r.Do([]fanout.Call{one}) })
}

// comparable returns f without the figures that need an earlier count.
func (f figures) comparable() figures {
	for i := range f.streams {
		f.streams[i].Rate, f.streams[i].RateUnknown = 0, false
		f.streams[i].OldestPendingMS = (f.streams[i].OldestPendingMS + 500) / 1000
	}
	for i := range f.groups {
		f.groups[i].Trend, f.groups[i].TrendSeconds = nil, 0
		f.groups[i].State = ""
		if ms := f.groups[i].LagMS; ms != nil {
			f.groups[i].LagMS = new((*ms + 500) / 1000)
		}
		f.groups[i].OldestPendingMS = (f.groups[i].OldestPendingMS + 500) / 1000
	}
	f.queues = slices.DeleteFunc(slices.Concat(f.queues, []admin.Queue{{}}), func(q admin.Queue) bool { return q.Depth == 0 })
	for i, q := range f.queues {
		f.queues[i] = admin.Queue{Name: q.Name, Type: q.Type, Depth: q.Depth, Expires: q.Expires, OldestMS: (q.OldestMS + 500) / 1000}
	}
	f.sum.At, f.sum.SummedAt, f.sum.OldestPendingMS = time.Time{}, time.Time{}, (f.sum.OldestPendingMS+500)/1000
	return f
}

// Whatever changes the keys, the rows that follow the changes equal those of a new walk.
func TestChangesEqualAWalk(t *testing.T) {
	randomChanges(t, 1<<20, func(f figures) figures { return f })
}

// Without room for any row, the numbers of streams and queues still follow.
func TestCountsWithoutRows(t *testing.T) {
	randomChanges(t, 1, func(f figures) figures { return figures{sum: Totals{Streams: f.sum.Streams, Queues: f.sum.Queues}} })
}

// randomChanges runs random commands beside a census with so much memory, and compares a part of its figures with a new walk.
func randomChanges(t *testing.T, bytes int, part func(figures) figures) {
	commands := strings.Split("XADD A * f v;XADD A * f v;XADD A DELAY 3s * f v;XADD A MAXLEN 2 * f v;XTRIM A MAXLEN 1;XGROUP CREATE A G 0 MKSTREAM;"+
		"XGROUP CREATE A G 0;XGROUP DESTROY A G;XGROUP SETID A G 0;XGROUP CREATECONSUMER A G d;XGROUP DELCONSUMER A G c;"+
		"XREADGROUP GROUP G c COUNT 1 STREAMS A >;XREADGROUP GROUP G c STREAMS A 0;XAUTOCLAIM A G e 0 0;XAUTOCLAIM A G e 0 0 JUSTID;"+
		"XGROUP CFGSET A G DEAD-LETTER B;XGROUP CFGSET A G ACK-TIMEOUT 2s MAX-DELIVER 1 DEAD-LETTER B;"+
		"LPUSH A x y;RPUSH A z;RPOP A;LPOP A 5;LMOVE A B LEFT RIGHT;LREM A 1 x;LINSERT A BEFORE x w;LSET A 0 v;LTRIM A 1 -1;"+
		"ZADD A 1799999000 m;ZADD A 1800000100000 n;ZADD A 7 o;ZINCRBY A 5 m;ZPOPMIN A;ZREMRANGEBYRANK A 0 -1;"+
		"SET A v;HSET A f v;DEL A;DEL A;RENAME A B;COPY A B REPLACE;PEXPIRE A 4000;PERSIST A", ";")
	synctest.Test(t, func(t *testing.T) {
		r, random := newRig(t), rand.New(rand.NewPCG(1, 2))
		pick := func() string {
			key := func() string { return fmt.Sprint("{t}", random.IntN(6)) }
			return strings.NewReplacer(" A", " "+key(), " B", " "+key(), " G ", fmt.Sprintf(" g%d ", random.IntN(2))).Replace(
				strings.NewReplacer("ACK-", "ack-", "BEFORE", "before").Replace(commands[random.IntN(len(commands))]) + " ")
		}
		c := r.running(bytes)
		r.wait(interval - time.Second)
		groups, dead := 0, int64(0)
		for round := range 400 {
			var done []string
			for range 1 + random.IntN(12) {
				lines := []string{pick()}
				switch random.IntN(100) {
				case 0:
					lines = []string{"_FLUSH"}
				case 1, 2, 3, 4, 5: // undone, because its budget is too small
					lines = append(lines, pick(), "RPUSH {t}0"+strings.Repeat(" x", 500), "RPUSH {t}new"+strings.Repeat(" x", 500))
				case 6, 7, 8, 9, 10, 11, 12:
					lines = append(lines, pick(), pick())
				}
				r.locked(func() { r.Shards[2].State.LowerBudgets(300, 0) })
				r.exec(lines...)
				done = append(done, fmt.Sprintf("%.40q", lines))
			}
			r.wait(interval - time.Second)
			r.locked(func() {
				r.Sleep(time.Second)
				r.RunDue()
			})
			time.Sleep(time.Second)
			synctest.Wait()
			got, want := r.figures(c).comparable(), r.figures(r.walked(1<<20)).comparable()
			if !reflect.DeepEqual(part(got), part(want)) {
				t.Fatalf("round %d, after %v:\n got %+v\nwant %+v", round, done, got, want)
			}
			for _, g := range want.groups {
				groups, dead = groups+1, dead+g.DeadDepth
			}
			if r.queue(c, "{t}new").Name != "" {
				t.Fatalf("round %d: an undone push has left a row", round)
			}
		}
		if groups < 100 || dead == 0 {
			t.Errorf("the commands have made only %d rows of groups, with %d dead letters", groups, dead)
		}
	})
}

// fill makes n keys of a kind with a command that has a %d.
func (r *rig) fill(n int, format string) {
	for from := 0; from < n; from += 500 {
		var lines []string
		for i := from; i < min(from+500, n); i++ {
			lines = append(lines, fmt.Sprintf(format, i))
		}
		r.exec(lines...)
	}
}

// Other keys are walked once. Later counts read only the queues that have changed, however long each read waits.
func TestCostFollowsChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.fill(20_000, "SET {t}result%d done")
		r.fill(1000, "XGROUP CREATE {t}idle%d g 0 MKSTREAM")
		r.do("XGROUP CREATE {t}busy g 0 MKSTREAM")
		c := r.running(8 << 20)
		r.took(op.NameCensus)
		r.took(op.NameCensusStreams)
		r.locked(func() { r.delay[2] = 200 * time.Millisecond })
		for i := range int64(20) {
			r.do("XADD {t}busy * f v")
			r.do("LPUSH {t}jobs j")
			r.do("SET {t}another%d done", i)
			r.wait(interval)
			sum := Sum(c.Tables())
			if sum.MaxLag != i+1 || r.queue(c, "{t}jobs").Depth != i+1 || sum.Names != 21_003+i || len(c.Overdue()) > 0 {
				t.Fatalf("after %d entries: %+v", i+1, sum)
			}
		}
		if walks, reads := r.took(op.NameCensus), r.took(op.NameCensusStreams); walks != 0 || reads != 20 {
			t.Errorf("%d steps of walks and %d reads of streams", walks, reads)
		}
	})
}

// A shard that does not answer is overdue, and the others stay current. So is a new one that cannot be counted.
func TestOverdue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.led, r.down[2] = []uint32{0, 1}, true
		c := r.running(1 << 20)
		current := func() (n int) {
			for _, table := range c.Tables() {
				if time.Since(table.At) <= overdue.After {
					n++
				}
			}
			return n
		}
		r.locked(func() { r.led, r.delay[1] = []uint32{0, 1, 2}, time.Minute })
		if r.wait(overdue.After - time.Second); len(c.Overdue()) != 0 {
			t.Errorf("too early: %v", c.Overdue())
		}
		r.wait(3 * time.Second)
		if got := fmt.Sprint(c.Overdue()); got != "[{1 13000 false} {2 11000 true}]" || current() != 1 || len(c.Tables()) != 2 {
			t.Errorf("overdue: %s; %d current tables", got, current())
		}
		r.locked(func() { r.led, r.down[2] = []uint32{0, 2}, false })
		if r.wait(time.Second); len(c.Overdue()) != 0 || current() != 2 {
			t.Errorf("afterwards: %v", c.Overdue())
		}
	})
}

// With more rows than memory, the busy ones stay and are current, and the totals follow by a walk.
func TestBounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n, bytes = 3000, 3 * 256 << 10
		r := newRig(t)
		r.fill(n, "XGROUP CREATE {t}s%d g 0 MKSTREAM")
		r.fill(n, "ZADD {t}z%d 1 m")
		r.do("LPUSH {t}jobs j")
		c := r.running(bytes)
		r.fill(10, "XADD {t}s%d * f v")
		r.fill(n, "ZADD {t}more%d 1 m")
		r.wait(interval)
		l, _ := Groups.Part(t.Context(), c.Tables(), admin.Query{Match: "*", Sort: "lag", Desc: true, Count: 11}, all)
		if l.Rows[9].Lag != 1 || l.Rows[10].Lag != 0 || l.Total+int(l.LeftOut) != n || r.queue(c, "{t}jobs").Depth != 1 {
			t.Errorf("%d groups, %d left out, the first are %+v", l.Total, l.LeftOut, l.Rows)
		}
		if sum := Sum(c.Tables()); sum.Streams != n || sum.Queues != 2*n+1 {
			t.Errorf("the numbers of keys need no walk: %+v", sum)
		}
		r.wait(time.Minute)
		table := c.Tables()[2]
		if used := (2*len(table.streams) + len(table.queues)) * rowBytes; used > bytes/3 {
			t.Errorf("the rows take %d bytes", used)
		}
		if sum := Sum(c.Tables()); sum.Streams != n || sum.Groups != n || sum.Entries != 10 || sum.Queues != 2*n+1 || sum.MaxLag != 1 {
			t.Errorf("totals: %+v", sum)
		}
		r.took(op.NameCensus)
		if r.wait(time.Minute); r.took(op.NameCensus) != 0 {
			t.Error("an idle shard is walked")
		}
	})
}

// A stream with more groups than memory keeps those that are behind.
func TestManyGroupsOfOneStream(t *testing.T) {
	r := newRig(t)
	r.do("XADD {t}s * f v")
	r.fill(2000, "XGROUP CREATE {t}s g%d $")
	r.do("XGROUP SETID {t}s g1234 0")
	l, _ := Groups.Part(t.Context(), r.walked(128<<10).Tables(), admin.Query{Match: "*", Sort: "lag", Desc: true, Count: 1}, all)
	if l.Rows[0].Name != "g1234" || l.Total*rowBytes > 128<<10 || l.Total+int(l.LeftOut) != 2000 {
		t.Errorf("%+v", l)
	}
}

// Refresh shows a change at once. A client that calls it without a pause never waits, and cannot keep the census busy.
func TestRefresh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		c := r.running(1 << 20)
		r.do("LPUSH jobs j")
		if c.Refresh(t.Context()); r.queue(c, "jobs").Depth != 1 {
			t.Error("the new list is missing")
		}
		began := time.Now()
		for range 5000 {
			c.Refresh(t.Context())
		}
		if counts := r.took(op.NameCensusLeases) / 3; time.Since(began) > 0 || counts > int(savings/countPrice/callWork)+5 {
			t.Errorf("%d counts in %v", counts, time.Since(began))
		}
	})
}

// Dead letters that come while the first walk is under way show in the row of their group.
func TestChangeDuringTheFirstWalk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.do("XGROUP CREATE {t}s g 0 MKSTREAM")
		r.do("XGROUP CFGSET {t}s g DEAD-LETTER {t}d")
		r.fill(20_000, "SET {t}result%d v")
		r.delay[2] = 400 * time.Millisecond
		c := r.running(1 << 20)
		if c.Tables()[2] != nil {
			t.Fatal("the walk has ended")
		}
		r.do("XADD {t}d * f v")
		if r.wait(2 * interval); r.figures(c).groups[0].DeadDepth != 1 {
			t.Errorf("%+v", r.figures(c).groups)
		}
	})
}

// The time of the next count does not depend on the wall clock.
func TestNextCountIsMonotonic(t *testing.T) {
	if next := nextCount(time.Now()); !strings.Contains(next.String(), " m=") || next.Nanosecond() != 0 {
		t.Errorf("%v", next)
	}
}
