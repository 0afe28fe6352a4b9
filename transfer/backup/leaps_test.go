package backup

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// Each story is a list of segments: the true time, and the time of the clocks if that differs. "restart" begins a backup of
// a new archiver, and "next" one of the same archiver.
func TestFindTimeAfterLeaps(t *testing.T) {
	const (
		unseen    = "11:59, 12:00, 12:01 20:01, 12:09 20:09"
		restarted = unseen + ", restart 12:10, 12:20, 12:30"
		noWitness = "11:59, 12:00, restart 12:01 20:01, 12:09 20:09, restart 12:10"
		long      = "11:59, 12:00, 12:01 13:01, 13:00 14:00, 13:30 14:30, 14:59 15:59, 15:00, 15:10, 16:10, 16:20"
		longNext  = "11:59, 12:00, 12:01 13:01, 13:10 14:10, next 13:30 14:30, 14:59 15:59, 15:00, 15:10"
		wasSlow   = "11:00 10:00, 11:10, 11:20, 12:00, 12:01 13:01, 12:02, 12:03"
		twoSlips  = long + ", 17:00, 17:01 18:01, 17:02"
		pause     = "12:00, 14:00, 14:01"
		refused   = "no backup or archive has"
	)
	day := func(clock string) time.Time { return must(time.Parse(time.DateTime, "2020-12-26 "+clock+":00")) }
	for _, c := range []struct{ story, at, want string }{
		{unseen, "13:00", "the last moment before it is 2020-12-26 12:00:00"},
		{restarted, "12:00", "found 12:00"},
		{restarted, "12:05", refused},
		{restarted, "12:25", "found 20:09"},
		{restarted, "13:00", "the last moment before it is 2020-12-26 12:30:00"},
		{restarted, "20:05", refused},
		{noWitness, "20:05", refused},
		{long, "11:59:30", "found 11:59"},
		{long, "12:30", refused},
		{long, "14:00", "the last moment before it is 2020-12-26 12:00:00"},
		{long, "15:05", "found 15:59"},
		{long, "16:15", "found 16:15"},
		{longNext, "11:59:30", "found 11:59"},
		{longNext, "14:00", refused},
		{longNext, "14:45", refused},
		{wasSlow, "11:15", "found 11:15"},
		{twoSlips, "16:15", "found 16:15"},
		{pause, "13:00", "found 13:00"},
	} {
		ctx := t.Context()
		r := must(Init(ctx, directory(t.TempDir()), nil))
		var b *run
		var moment time.Time
		n := 0
		for line := range strings.SplitSeq("restart "+c.story, ", ") {
			words := strings.Fields(line)
			if earlier := b; words[0] == "restart" || words[0] == "next" {
				if b, n = r.newRun(Source{}), 0; words[0] == "next" {
					b.leaps.Store(earlier.leaps.Load())
				}
				words = words[1:]
			}
			watch, clock := day(words[0]), day(words[len(words)-1])
			s := Segment{Time: clock}
			if !clock.After(moment) {
				s = Segment{Time: moment.Add(time.Millisecond), Taken: clock}
			}
			moment = s.Time
			cluster := overview{nowMS: moment.UnixMilli(), clockMS: clock.UnixMilli(), received: watch}
			if n == 0 {
				b.noteTime(cluster)
				b.m.ID, b.m.Segment, b.slips = moment.Format(idLayout), s, b.slips.with(&s)
				must(0, r.publish(ctx, manifestFile(b.m.ID), &b.m))
			} else {
				s.Leapt = b.noteTime(cluster)
				b.noteSlip(cluster, &s)
				must(0, r.publish(ctx, segmentFile(b.m.ID, n), s))
			}
			n++
		}
		p, err := r.Find(ctx, "2020-12-26 "+c.at)
		got := fmt.Sprint(err)
		if err == nil {
			got = "found " + p.Time.Format("15:04")
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s in %s: %s; want %s", c.at, c.story, got, c.want)
		}
	}
}
