package census

import (
	"fmt"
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
	trends.Last(tables, watched, 10) // a group gets a trend although there is no room, because the streams came first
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
