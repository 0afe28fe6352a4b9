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
		must(0, r.publish(ctx, manifestFile(id(at)), &Manifest{ID: id(at), Time: at}))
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
