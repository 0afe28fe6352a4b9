package placement

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/level"
)

func TestTierCommands(t *testing.T) {
	m := newMeta()
	m.must(t, strings.Fields("FOUND "+clusterID+" 1 1 1 "+nodeArgs("a")+" a:5 2 3 0.2")...)
	if m.Map().HasTier() || m.Map().Settings.TierGrace() != time.Hour {
		t.Fatalf("a new cluster has:\n%s", m.Map())
	}
	for _, c := range []struct{ line, want string }{
		{"SETTINGS.SET tier-grace 1h 0", "same"},
		{"SETTINGS.SET tier-grace 999ms 0", `ERR "999ms" is not a duration between 1s and 3650d`},
		{"SETTINGS.SET tier-grace soon 0", `ERR "soon"`},
		{"SETTINGS.SET tier-grace 90s 0", "changed"},
		{"TIER.MARKER " + strings.Repeat("m", 65), "ERR the command would make the map invalid"},
		{"TIER.MARKER first", "changed"},
		{"TIER.MARKER second", "same"},
		{"TIER.ADOPT e1e1", `ERR "e1e1" is not a cluster ID`},
		{"TIER.ADOPT " + clusterID, "ERR " + clusterID + " is this cluster"},
		{"TIER.ADOPT " + id("e"), "changed"},
		{"TIER.ADOPT " + id("d"), "changed"},
		{"TIER.ADOPT " + id("e"), "same"},
	} {
		before := m.Map()
		v, err := m.apply(strings.Fields(c.line)...)
		got := map[bool]string{true: "same", false: "changed"}[m.Map() == before]
		if v.IsErr() {
			got = string(v.Str)
		}
		if err != nil || !strings.HasPrefix(got, c.want) {
			t.Fatalf("%s: %s, %v; want %s", c.line, got, err, c.want)
		}
		if back, err := DecodeMap(m.Map().Append(nil)); err != nil || !reflect.DeepEqual(back, m.Map()) {
			t.Fatalf("%s: the map does not survive its encoding: %v", c.line, err)
		}
	}
	got := m.Map()
	owns := fmt.Sprint(got.OwnsObjectsOf(clusterID), got.OwnsObjectsOf(id("d")), got.OwnsObjectsOf(id("f")))
	if got.Tier.Marker != "first" || got.Settings.TierGrace() != 90*time.Second || owns != "true true false" {
		t.Errorf("owns %s:\n%s", owns, got)
	}
}

func TestTierNeedsLevelThree(t *testing.T) {
	for _, name := range []string{"TIER.MARKER", "TIER.ADOPT"} {
		if _, ok := Check([][]byte{[]byte(name), []byte(id("d"))}, level.Operations); ok {
			t.Errorf("%s passes at level 2", name)
		}
	}
	old := newCluster(t, 1, 1, "a").Map().Clone()
	old.Level = level.Operations
	if _, err := settingsSet(old, []string{"tier-grace", "1m", "0"}); err == nil || !strings.Contains(err.Error(), "needs feature level 3") {
		t.Errorf("tier-grace at level 2: %v", err)
	}
}

func TestEmptyTierHasNoEncoding(t *testing.T) {
	m := newCluster(t, 1, 1, "a").Map().Clone()
	m.Level = level.Three
	if _, err := DecodeMap(m.appendTier(m.Append(nil))); err == nil {
		t.Error("a map has two encodings")
	}
}
