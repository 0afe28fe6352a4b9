package placement

import (
	"slices"
	"testing"
)

func TestCheckLocality(t *testing.T) {
	for s, want := range map[string]bool{
		"": true, "zone=a": true, "region=eu,zone=a,rack=7": true, "a=1,b=2,c=3,d=4": true,
		"a=1,b=2,c=3,d=4,e=5": false, "zone": false, "zone=": false, "=a": false, "zone=a,": false, "zone=a b": false,
	} {
		if err := CheckLocality(s); (err == nil) != want {
			t.Errorf("%q: %v", s, err)
		}
	}
}

// TestLocalityNeedsLevel shows that the map has no locality at the first level, whose versions ignore the
// word. Once the level is 2, the node joins again with it.
func TestLocalityNeedsLevel(t *testing.T) {
	m := newCluster(t, 1, 1, "a")
	join := slices.Concat(joinArgs("a", 1, 2), []string{"zone=a"})
	m.must(t, join...)
	if got := m.Map().Nodes[0].Locality; got != "" {
		t.Errorf("locality %q at level 1", got)
	}
	m.must(t, "LEVEL.SET", "2", "0.2")
	m.must(t, join...)
	if got, err := DecodeMap(m.Map().Append(nil)); err != nil || got.Nodes[0].Locality != "zone=a" {
		t.Errorf("%v, %v", got, err)
	}
	if v, err := m.apply(slices.Concat(joinArgs("a", 1, 2), []string{"zone"})...); err != nil || !v.IsErr() {
		t.Errorf("a wrong locality: %v, %v", v, err)
	}
}

func TestCrowded(t *testing.T) {
	m := &Map{Nodes: []Node{{ID: "a", Locality: "zone=1", State: Active}, {ID: "b", Locality: "zone=1", State: Active}, {ID: "c", Locality: "zone=2", State: Active}}}
	for _, c := range []struct {
		replicas []string
		want     bool
	}{{[]string{"a", "b"}, true}, {[]string{"a", "c"}, false}, {[]string{"a", "b", "c"}, false}} {
		if got := m.Crowded(&Shard{Replicas: c.replicas}); got != c.want {
			t.Errorf("%v: %t", c.replicas, got)
		}
	}
}
