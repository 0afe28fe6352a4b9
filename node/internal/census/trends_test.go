package census

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"millrace/admin"
)

// A group's rate is what the stream has gained, less what the lag has gained.
func TestTrendOfAGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		trends, tables, l := NewTrends(1<<20), map[uint32]*Table{}, newLedger(1)
		for _, count := range []struct{ added, lag int64 }{{0, 0}, {100, 0}, {300, 150}, {300, 50}, {300, admin.UnknownLag}, {300, 20}, {300, 300}} {
			l.putStream(rowOf(admin.Stream{Name: "s", Added: count.added, Entries: count.added}, admin.Group{Lag: count.lag}))
			tables[1] = l.publish(time.Now(), 0)
			trends.Add(tables)
			time.Sleep(TrendStep)
		}
		trends.Add(nil) // another node leads
		for subject, want := range map[Subject]string{
			{Stream: "s", OfGroup: true}: "map[added:[10 20 0 0 0 0 NaN] lag:[0 150 50 300 20 300 NaN] pending:[0 0 0 0 0 0 NaN] read:[10 5 10 NaN NaN 0 NaN]]",
			{Stream: "s"}:                "map[added:[10 20 0 0 0 0 NaN] lag:[0 150 50 300 20 300 NaN] pending:[0 0 0 0 0 0 NaN] read:[0 0 0 0 0 0 NaN]]",
			{Stream: "other"}:            "map[]",
		} {
			if got := fmt.Sprint(trends.Last(tables, subject, 300)); got != want {
				t.Errorf("%+v: %s", subject, got)
			}
		}
	})
}

func TestTrendsHaveABound(t *testing.T) {
	if size := unsafe.Sizeof(trend{}) + maxName; size > TrendBytes {
		t.Errorf("a trend takes %d bytes", size)
	}
	var groups []admin.Group
	for i := range 50 {
		groups = append(groups, admin.Group{Stream: admin.Text(fmt.Sprint("s", i)), Name: "g", Lag: int64(i + 1)})
	}
	trends, tables, watched := NewTrends(10*TrendBytes), tableOf(groups), Subject{Stream: "s7", Group: "g", OfGroup: true}
	trends.Add(tables)
	trends.Last(tables, watched, 10) // a group gets a trend although there is no room, because others are busier
	for range 2 * trendLength {
		trends.Add(tables)
	}
	trends.Last(tables, Subject{Stream: "s8", Group: "g", OfGroup: true}, 10)
	trends.Last(tables, Subject{Stream: "missing"}, 10)
	if lags := trends.Last(tables, watched, 86400)["lag"]; len(trends.of) != 10 || len(lags) != trendLength || lags[0] != 8 {
		t.Errorf("%d trends, and the lags %v", len(trends.of), lags)
	}
	for range trendLength + 2 {
		trends.Add(nil)
	}
	if len(trends.of) != 0 {
		t.Errorf("%d trends are left after a quiet hour", len(trends.of))
	}
}

// busyRig has room for ten trends, and the streams of one shard.
type busyRig struct {
	*Trends
	ledger *ledger
	tables map[uint32]*Table
	added  map[admin.Text]int64
	rates  map[admin.Text]int64 // entries a second
}

func newBusyRig() *busyRig {
	return &busyRig{NewTrends(10 * TrendBytes), newLedger(1), map[uint32]*Table{}, map[admin.Text]int64{}, map[admin.Text]int64{}}
}

// setRates gives a rate to n streams whose names are a prefix and a number.
func (r *busyRig) setRates(prefix string, n int, rate int64) {
	for i := range n {
		r.rates[admin.Text(fmt.Sprint(prefix, i))] = rate
	}
}

func (r *busyRig) run(steps int) {
	for range steps {
		for name, rate := range r.rates {
			r.added[name] += rate * int64(TrendStep.Seconds())
			r.ledger.putStream(&streamRow{Name: name, Added: r.added[name]})
		}
		r.tables[1] = r.ledger.publish(time.Now(), 0)
		r.Add(r.tables)
		time.Sleep(TrendStep)
	}
}

func (r *busyRig) wantAdded(t *testing.T, name admin.Text, want string) {
	t.Helper()
	if got := fmt.Sprint(r.Last(r.tables, Subject{Stream: name}, 3600)["added"]); got != want || len(r.of) > r.most {
		t.Errorf("%v has the points %s, want %s; there are %d trends", name, got, want, len(r.of))
	}
}

func TestTrendsFollowTheBusiest(t *testing.T) {
	for name, tc := range map[string]struct {
		crowdRate int64
		then      func(r *busyRig)
	}{
		"slower streams": {5, func(*busyRig) {}},
		"idle streams":   {100, func(r *busyRig) { r.setRates("answer", 30, 0) }},
		"deleted streams": {100_000, func(r *busyRig) {
			for name := range r.rates {
				r.ledger.dropStream(name)
			}
			clear(r.rates)
		}},
		"a program that asks for all streams": {5, func(r *busyRig) {
			for name := range r.rates {
				r.Last(r.tables, Subject{Stream: name}, 60)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newBusyRig()
				r.setRates("answer", 30, tc.crowdRate)
				r.run(4)
				tc.then(r)
				r.setRates("orders", 1, 20)
				r.run(4)
				r.wantAdded(t, "orders0", "[20 20 20]")
			})
		})
	}
}

// A stream that has lost its trend has no points for that time, and in particular no zeros.
func TestTrendHasOnlyRecordedPoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBusyRig()
		r.setRates("orders", 1, 20)
		r.run(4)
		r.setRates("flood", 10, 1000)
		r.run(4)
		r.setRates("orders", 1, 5000)
		r.run(2)
		r.wantAdded(t, "orders0", "[5000 5000]")
	})
}

// Streams that are about as busy end no trend, and small ones do not end that of a flood which is over, or whose shard has moved.
func TestTrendsOutlastTheirEquals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBusyRig()
		r.setRates("steady", 8, 10)
		r.setRates("flood", 1, 1000)
		moved := tableOf([]admin.Group{{Stream: "moved", Lag: 100_000_000}})[1]
		moved.streams["moved"].groups = nil
		r.tables[2] = moved
		r.run(3)
		delete(r.tables, 2)
		r.setRates("flood", 1, 0)
		r.setRates("late", 30, 12)
		r.run(3)
		r.wantAdded(t, "steady0", "[10 10 10 10 10]")
		r.wantAdded(t, "flood0", "[1000 1000 0 0 0]")
		if lags := r.Last(r.tables, Subject{Stream: "moved"}, 3600)["lag"]; fmt.Sprint(lags) != "[1e+08 1e+08 1e+08 NaN NaN NaN]" {
			t.Errorf("the stream of the other shard has the lags %v", lags)
		}
	})
}

func TestBusiestQueuesGetHalfOfTheRoom(t *testing.T) {
	c := newContest(4, nil)
	for load := range 100 {
		c.enter(claim{subject: Subject{OfQueue: load >= 50}, load: float64(load)})
	}
	var loads []float64
	for _, w := range c.winners() {
		loads = append(loads, w.load)
	}
	if !slices.Equal(loads, []float64{99, 98, 49, 48}) {
		t.Errorf("the winners have the loads %v", loads)
	}
}

func TestMetricsFollowTheBusiest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBusyRig()
		r.setRates("answer", MaxStreams+1, 1)
		r.setRates("orders", 1, 20)
		r.run(2)
		choice := (&Chooser{Patterns: []string{"*"}}).Choose(r.tables)
		if !slices.ContainsFunc(choice.Streams, func(s *admin.Stream) bool { return s.Name == "orders0" }) || choice.LeftOut != 2 {
			t.Errorf("the busiest stream has no series, or %d are left out", choice.LeftOut)
		}
	})
}

func TestMetricsKeepTheirStreamsAmongEquals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, c := newBusyRig(), &Chooser{Patterns: []string{"*"}}
		r.setRates("old", MaxStreams, 10)
		r.run(2)
		c.Choose(r.tables)
		r.setRates("similar", 5, 12)
		r.setRates("flood", 1, 100)
		r.run(2)
		var newcomers []string
		for _, s := range c.Choose(r.tables).Streams {
			if name := string(s.Name); name[:3] != "old" {
				newcomers = append(newcomers, name)
			}
		}
		if !slices.Equal(newcomers, []string{"flood0"}) {
			t.Errorf("these streams have got new series: %v", newcomers)
		}
	})
}
