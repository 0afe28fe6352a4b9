package backup

import (
	"errors"
	"os"
	"testing"
	"time"
)

// A password and a setting change in the middle of the first of two segments. Each moment is restored with its own.
func TestConfigOfMoment(t *testing.T) {
	t.Parallel()
	ctx, store := t.Context(), directory(t.TempDir())
	source, c := startNode(t)
	must(c.Do("ACL", "SETUSER", "app", "on", ">leaked", "~*", "+@all"))
	r := must(Init(ctx, store, nil))
	var base *run
	must(r.create(ctx, source, func(b *run) { base, b.m.Archived = b, true }))
	time.Sleep(time.Until(base.m.Time.Add(time.Millisecond)))
	before := add(c, "b")
	must(c.Do("ACL", "SETUSER", "app", "resetpass", ">fresh"))
	must(c.Do("MILLRACE", "CLUSTER", "SET", "snapshot-rate", "2MiB"))
	after := add(c, "b")
	for n := 1; n <= 2; n++ {
		add(c, "b")
		cluster := must(base.clusterTime(ctx))
		must(0, base.addSegment(ctx, cluster, n, cluster.nowMS, false))
	}
	if must(r.segment(ctx, &base.m, 2)).Config != nil {
		t.Error("a segment without a change has a map")
	}

	for _, tc := range []struct {
		moment, works, fails string
		snapshotMiB          int
	}{
		{before.Format(time.RFC3339Nano), "leaked", "fresh", 0},
		{after.Format(time.RFC3339Nano), "fresh", "leaked", 2},
		{"latest", "fresh", "leaked", 2},
	} {
		restored, _ := startRestored(t, r, tc.moment)
		_, errWorks := restored.Do("AUTH", "app", tc.works)
		_, errFails := restored.Do("AUTH", "app", tc.fails)
		settings := must(r.Map(ctx, must(r.Find(ctx, tc.moment)))).Settings
		if errWorks != nil || errFails == nil || settings.SnapshotMiB != tc.snapshotMiB {
			t.Errorf("%s: %s gets %v, %s gets %v, and the settings are %+v", tc.moment, tc.works, errWorks, tc.fails, errFails, settings)
		}
	}

	p := must(r.Find(ctx, "latest"))
	must(0, os.Remove(store.path(p.config().Map.File)))
	if err := r.Verify(ctx, p); !errors.Is(err, ErrDamaged) {
		t.Errorf("without the new map: %v", err)
	}
}
