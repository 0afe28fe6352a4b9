package backup

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/base/level"
	"millrace/internal/kv/pebblekv"
	"millrace/node/placement"
	"millrace/state"
)

func TestFindTimeWhileMomentsLieAhead(t *testing.T) {
	// An archive is a list of segments, of which the first is the backup's. Each is a moment, and the time of the clocks if that differs.
	const (
		leap       = "12:00:00, 13:00:00 12:00:10, 13:00:00.001 12:00:20, 13:00:00.002 12:00:30"
		longLeap   = "12:00:00, 13:00:10, 13:00:20, 13:00:20.001 12:00:30, 13:00:20.002 12:00:40, 13:00:25"
		beginsLate = "13:00:00.005 12:00:10, 13:00:00.006 12:00:20, 13:00:00.007 12:00:30"
		manyLeaps  = "12:00:00, 13:00:10, 14:00:20, 15:00:30, 15:00:30.001 12:00:40, 15:00:30.002 12:00:50"
		onlyGap    = "12:00:00, 12:10:00, 12:10:10"
	)
	day := func(clock string) time.Time { return must(time.Parse(time.DateTime, "2020-12-26 "+clock)) }
	for _, c := range []struct{ archive, at, want string }{
		{leap, "12:00:05", "12:00:05 12:00:05"},
		{leap, "12:00:15", "13:00:00 12:00:10"},
		{leap, "12:00:29", "13:00:00.001 12:00:20"},
		{leap, "12:00:30", "13:00:00.002 12:00:30"},
		{leap, "13:00:00.002", "13:00:00.002 12:00:30"},
		{leap, "12:30", "the last moment before it is 2020-12-26 12:00:30 UTC"},
		{longLeap, "12:00:05", "12:00:05 12:00:05"},
		{longLeap, "12:00:35", "13:00:20.001 12:00:30"},
		{longLeap, "12:30", "13:00:20.002 12:00:40"},
		{longLeap, "13:00:22", "13:00:22 13:00:22"},
		{beginsLate, "12:00:05", "the first moment after it is 2020-12-26 12:00:10 UTC"},
		{beginsLate, "12:00:10", "13:00:00.005 12:00:10"},
		{beginsLate, "12:00:25", "13:00:00.006 12:00:20"},
		{beginsLate, "13:00:00.005", "13:00:00.005 12:00:10"},
		{manyLeaps, "12:00:45", "15:00:30.001 12:00:40"},
		{onlyGap, "12:05", "12:05:00 12:05:00"},
	} {
		ctx := t.Context()
		r := must(Init(ctx, directory(t.TempDir()), nil))
		m, end := &Manifest{Archived: true}, time.Time{}
		for n, segment := range strings.Split(c.archive, ", ") {
			moment, clock, differs := strings.Cut(segment, " ")
			s := Segment{Time: day(moment)}
			if end = s.Time; differs {
				s.Taken, end = day(clock), day(clock)
			}
			if n == 0 {
				m.ID, m.Segment = s.Time.Format(idLayout), s
				must(0, r.publish(ctx, manifestFile(m.ID), m))
			} else {
				must(0, r.publish(ctx, segmentFile(m.ID, n), s))
			}
		}
		p, err := r.Find(ctx, "2020-12-26 "+c.at)
		got := fmt.Sprint(err)
		if err == nil {
			got = p.Time.Format("15:04:05.999") + " " + p.ByClocks().Format(time.TimeOnly)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s in %s: %s; want %s", c.at, c.archive, got, c.want)
		}
		if listed, latest := must(r.ArchivedByClocks(ctx, m)), must(r.Find(ctx, "latest")).ByClocks(); !listed.Equal(end) || !latest.Equal(end) {
			t.Errorf("%s: the list ends at %v, and the latest moment is %v", c.archive, listed, latest)
		}
	}
}

// With its slips, an archive answers a time with the last segment that was taken by then, or refuses it.
func TestFindTimeInSlips(t *testing.T) {
	const (
		hour  = "11:59:50, 12:00:00, 13:00:10, 13:00:20, 13:00:20.001 12:00:30, 13:00:20.002 12:00:40, 13:00:20.003 13:00:05, 13:00:20.004, 13:00:25, 13:00:30"
		short = "12:00:00, 12:00:41, 12:00:41.001 12:00:02, 12:00:41.002 12:00:04, 12:00:41.003 12:00:06"
		twice = "12:00:00, 13:00:00 12:00:10, 13:00:20, 13:00:20.001 12:00:30, 13:00:20.002 12:00:40"
		late  = "13:00:00.005 12:00:10, 13:00:00.006 12:00:20, 13:00:00.007 12:00:30"
	)
	day := func(clock string) time.Time { return must(time.Parse(time.DateTime, "2020-12-26 "+clock)) }
	refused := func(last string) string { return "the last moment before it is 2020-12-26 " + last }
	for _, c := range []struct{ archive, at, want string }{
		{hour, "11:59:55", "found 11:59:55"},
		{hour, "12:00:15", refused("12:00:00")}, // the clocks were wrong
		{hour, "12:00:30", "found 13:00:20.001"},
		{hour, "12:30", "found 13:00:20.002"},
		{hour, "13:00:00", "found 13:00:20.002"},
		{hour, "13:00:15", refused("13:00:05")}, // they have shown it twice
		{hour, "13:00:27", "found 13:00:27"},
		{short, "12:00:05", "found 12:00:41.002"},
		{short, "12:00:07", refused("12:00:06")},
		{twice, "12:00:20", refused("12:00:10")},
		{twice, "12:00:35", "found 13:00:20.001"},
		{late, "12:00:15", "found 13:00:00.005"},
	} {
		ctx := t.Context()
		r := must(Init(ctx, directory(t.TempDir()), nil))
		m, known := &Manifest{Archived: true}, slips(nil)
		for n, segment := range strings.Split(c.archive, ", ") {
			moment, clock, differs := strings.Cut(segment, " ")
			s := Segment{Time: day(moment)}
			if differs {
				s.Taken = day(clock)
			}
			if known = known.with(&s); n == 0 {
				m.ID, m.Segment = s.Time.Format(idLayout), s
				must(0, r.publish(ctx, manifestFile(m.ID), m))
			} else {
				s.Slips = known
				must(0, r.publish(ctx, segmentFile(m.ID, n), s))
			}
		}
		p, err := r.Find(ctx, "2020-12-26 "+c.at)
		got := fmt.Sprint(err)
		if err == nil {
			got = "found " + p.Time.Format("15:04:05.999")
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s in %s: %s; want %s", c.at, c.archive, got, c.want)
		}
	}
}

// A gap looks like a leap of the clocks, but an ordinary restore must not read the rest of the archive for that.
func TestFindTimeInGapReadsLittle(t *testing.T) {
	ctx, store := t.Context(), directory(t.TempDir())
	r := must(Init(ctx, store, nil))
	begin := time.Date(2020, 12, 26, 12, 0, 0, 0, time.UTC)
	m := &Manifest{ID: begin.Format(idLayout), Archived: true, Time: begin}
	must(0, r.publish(ctx, manifestFile(m.ID), m))
	for n := 1; n <= 100; n++ {
		must(0, r.publish(ctx, segmentFile(m.ID, n), Segment{Time: begin.Add(5*time.Minute + time.Duration(n)*10*time.Second)}))
	}
	var calls atomic.Int64
	r.store = hooked{store, func(_, _ string, do func() error) error { calls.Add(1); return do() }}
	if p := must(r.Find(ctx, "2020-12-26 12:01")); !p.Time.Equal(begin.Add(time.Minute)) || calls.Load() > 30 {
		t.Errorf("found %v with %d calls", p.Time, calls.Load())
	}
}

func TestTaken(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		name   string
		level  uint8
		clock  time.Duration // of the node, ahead of the tool's
		moment time.Duration
		want   bool
	}{
		{"right clocks", level.Four, 0, 0, false},
		{"a shard is ahead", level.Four, 0, time.Hour, true},
		{"only the node is behind", level.Four, -time.Hour, 0, false},
		{"only the tool is behind", level.Four, time.Hour, time.Hour, false},
		{"level 3 has no cut time", level.Three, 0, time.Hour, false},
	} {
		const copying = 10 * time.Minute
		o := overview{Map: &placement.Map{Level: c.level}, clockMS: now.Add(c.clock - copying).UnixMilli(), received: now.Add(-copying)}
		if got := o.taken(now.Add(c.moment)); got.IsZero() == c.want || c.want && got.Sub(now).Abs() > time.Minute {
			t.Errorf("%s: taken at %v, and it is %v", c.name, got, now)
		}
	}
}

func TestRestoreKeepsAhead(t *testing.T) {
	t.Parallel()
	source, _ := startNode(t)
	r := must(Init(t.Context(), directory(t.TempDir()), nil))
	m := must(r.Create(t.Context(), source))
	m.Taken, m.Time = m.Time, m.Time.Add(time.Hour)
	c := restoreOn(t, r, must(r.PointOf(t.Context(), m, m.Time)), func(db *pebble.DB, cluster *placement.Map) error {
		for _, s := range cluster.Shards {
			if got := must(state.New(s.First, s.Last).CutTime(pebblekv.Reader{R: db})); got != m.Time.UnixMilli() {
				t.Errorf("shard %d has the cut time %d, want %d", s.ID, got, m.Time.UnixMilli())
			}
		}
		return nil
	})
	if at := add(c, "s"); time.Until(at) > time.Minute {
		t.Errorf("a new entry has the time %v", at)
	}
}

func TestDaysOfBackupsThatLieAhead(t *testing.T) {
	var all []*Manifest
	for day := range int64(4) {
		all = append(all, &Manifest{ID: fmt.Sprint(day), Time: time.UnixMilli(100*86400_000 + day).UTC(), Taken: time.Unix(86400*day, 0).UTC()})
	}
	if got := fmt.Sprint(Expired(all, 1, 3)); got != "[0]" {
		t.Errorf("%s expire", got)
	}
}
