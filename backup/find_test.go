package backup

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestFindTime has a backup with an archive of an hour, and a later backup without one.
func TestFindTime(t *testing.T) {
	ctx := t.Context()
	r := must(Init(ctx, directory(t.TempDir()), nil))
	first := time.Date(2020, 12, 26, 20, 4, 17, 771e6, time.UTC)
	second := first.Add(2 * time.Hour)
	id := func(at time.Time) string { return at.Format(idLayout) }
	for _, at := range []time.Time{first, second} {
		must(0, r.publish(ctx, manifestFile(id(at)), &Manifest{ID: id(at), Segment: Segment{Time: at}}))
	}
	must(0, r.publish(ctx, segmentFile(id(first), 1), Segment{Time: first.Add(time.Hour)}))

	inside := time.Date(2020, 12, 26, 20, 30, 0, 0, time.UTC)
	for name, want := range map[string]time.Time{
		"latest": second, id(first): first, "20201226-220417": second, "2020-12-26 20:04:17": first, "2020-12-26T22:04:17Z": second,
		"2020-12-26 22:04:17.771 UTC": second, fmt.Sprint(second.Unix()): second, fmt.Sprint(second.UnixMilli()): second,
		"2020-12-26 20:30": inside, "2020-12-26T21:30:00+01:00": inside, "2020-12-26 21:04:17": first.Add(time.Hour).Truncate(time.Second),
	} {
		if p, err := r.Find(ctx, name); err != nil || !p.Time.Equal(want) {
			t.Errorf("%s: %+v, %v; want %v", name, p, err, want)
		}
	}
	if p, err := r.Find(ctx, time.Since(inside).String()+" ago"); err != nil || p.Backup.ID != id(first) {
		t.Errorf("an age: %+v, %v", p, err)
	}
	for name, cause := range map[string]string{
		"2020-12-26 22:00":        "that is 2020-12-26 22:00:00 UTC, the last moment before it is 2020-12-26 21:04:17.771 UTC, the first moment after it is 2020-12-26 22:04:17.771 UTC",
		"2020-12-26 20:04:16":     "the first moment after it is 2020-12-26 20:04:17.771 UTC",
		"2020-12-26 22:04:17.500": "no backup or archive has",
		id(inside):                "no backup or archive has",
		"6M":                      "ambiguous",
		"last week":               "is not a time",
	} {
		if _, err := r.Find(ctx, name); !strings.Contains(fmt.Sprint(err), cause) {
			t.Errorf("%s: %v; want %s", name, err, cause)
		}
	}
}

// The archive has a leap of an hour at 12:00:10, and ends at 12:00:30 by the clocks.
func TestFindTimeWhileMomentsLieAhead(t *testing.T) {
	ctx := t.Context()
	r := must(Init(ctx, directory(t.TempDir()), nil))
	noon := time.Date(2020, 12, 26, 12, 0, 0, 0, time.UTC)
	id, ahead := noon.Format(idLayout), noon.Add(time.Hour)
	must(0, r.publish(ctx, manifestFile(id), &Manifest{ID: id, Archived: true, Segment: Segment{Time: noon}}))
	for i := range 3 {
		s := Segment{Time: ahead.Add(time.Duration(i) * time.Millisecond), Taken: noon.Add(time.Duration(i+1) * 10 * time.Second)}
		must(0, r.publish(ctx, segmentFile(id, i+1), s))
	}
	for name, want := range map[string]string{
		"2020-12-26 12:00:05":     "12:00:05 12:00:05",
		"2020-12-26 12:00:15":     "13:00:00 12:00:10",
		"2020-12-26 12:00:29":     "13:00:00.001 12:00:20",
		"2020-12-26 12:00:30":     "13:00:00.002 12:00:30",
		"2020-12-26 13:00:00.002": "13:00:00.002 12:00:30",
		"latest":                  "13:00:00.002 12:00:30",
		"2020-12-26 12:30":        "the last moment before it is 2020-12-26 12:00:30 UTC",
	} {
		p, err := r.Find(ctx, name)
		got := fmt.Sprint(err)
		if err == nil {
			got = p.Time.Format("15:04:05.999") + " " + p.ByClocks().Format(time.TimeOnly)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s; want %s", name, got, want)
		}
	}
}

func TestDaysOfBackupsThatLieAhead(t *testing.T) {
	var all []*Manifest
	for day := range int64(4) {
		all = append(all, &Manifest{ID: fmt.Sprint(day), Segment: Segment{Time: time.UnixMilli(100*86400_000 + day).UTC(), Taken: time.Unix(86400*day, 0).UTC()}})
	}
	if got := fmt.Sprint(Expired(all, 1, 3)); got != "[0]" {
		t.Errorf("%s expire", got)
	}
}
