package history

import (
	"fmt"
	"log/slog"
	"math"
	"testing"
)

func TestSeries(t *testing.T) {
	var s Series
	for i := range 2 * MaxSeconds {
		s.Add(float64(i % 120))
	}
	for _, c := range []struct {
		seconds, points int
		last            float32
	}{{1, 1, 119}, {300, 300, 119}, {301, 30, 114.5}, {MaxSeconds, 720, 59.5}, {2 * MaxSeconds, 720, 59.5}} {
		if p := s.Last(c.seconds); len(p) != c.points || p[len(p)-1] != c.last {
			t.Errorf("%d s: %d points, the last is %v", c.seconds, len(p), p[len(p)-1])
		}
	}
}

func TestUnknownSeconds(t *testing.T) {
	var s Series
	for i := range 20 {
		if i == 3 {
			s.Add(7)
		} else {
			s.Add(math.NaN())
		}
	}
	if got := fmt.Sprint(s.Last(301), s.Last(1)); got != "[7 NaN] [NaN]" {
		t.Error(got)
	}
}

func TestEvents(t *testing.T) {
	var e Events
	log := slog.New(e.Handler()).With("node", "a", "shard", 1)
	for i := range MaxEvents + 5 {
		log.Info("leading", "term", i)
		log.Info("raft: failed to contact")
		log.Debug("not kept")
	}
	all := e.After(0)
	if len(all) != MaxEvents || all[0].Detail != "shard=1 term=5" || len(e.After(all[9].ID)) != MaxEvents-10 {
		t.Errorf("%d events, the first is %+v", len(all), all[0])
	}
}
