package logwitness

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"millrace/node/placement"
	"millrace/shard/witness"
)

func TestCircle(t *testing.T) {
	const meta, data, split = placement.MetaShard, 2, 1
	table := func(b placement.Node) *placement.Table {
		return placement.NewTable(&placement.Map{
			Nodes:  []placement.Node{{ID: "a", State: placement.Active}, b},
			Shards: []placement.Shard{{ID: data, Founded: true, Replicas: []string{"a"}}},
		})
	}
	pair, single := table(placement.Node{ID: "b", State: placement.Active}), table(placement.Node{ID: "b", State: placement.Removed})
	a, b, c := []string{"a"}, []string{"b"}, []string{"c"}
	for name, tc := range map[string]struct {
		known acquaintance
		shard uint32
		want  witness.Circle
	}{
		"after recover":       {acquaintance{table: single, spoken: b, remembered: b}, meta, witness.Circle{}},
		"after recover, data": {acquaintance{table: single, spoken: b, remembered: b}, data, witness.Circle{}},
		"first start":         {acquaintance{table: single, unjoined: true, isNew: true}, meta, witness.Circle{}},
		"silent --join":       {acquaintance{table: single, unjoined: true}, meta, witness.Circle{Partial: true}},
		"silent --join, data": {acquaintance{table: single, unjoined: true}, data, witness.Circle{Unplaced: true}},
		"remembered address":  {acquaintance{table: single, remembered: c}, meta, witness.Circle{Partial: true}},
		"found by gossip":     {acquaintance{table: single, unjoined: true, alive: c}, meta, witness.Circle{Nodes: c, Awaited: c}},
		"a witness":           {acquaintance{table: single, spoken: c}, meta, witness.Circle{Nodes: c, Awaited: c}},
		"in the map":          {acquaintance{table: pair}, meta, witness.Circle{Nodes: b, Awaited: b}},
		"unconfirmed map":     {acquaintance{table: pair}, data, witness.Circle{Nodes: b, Unplaced: true}},
		"one replica":         {acquaintance{table: pair, current: true}, data, witness.Circle{Nodes: b, Awaited: a}},
		"split long ago":      {acquaintance{table: pair, current: true}, split, witness.Circle{Nodes: b, Unplaced: true}},
	} {
		tc.known.self = "a"
		got := tc.known.circle(tc.shard)
		got.Nodes, got.Awaited = append([]string(nil), got.Nodes...), append([]string(nil), got.Awaited...) // empty is nil
		if !reflect.DeepEqual(got, tc.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, tc.want)
		}
	}
}

func TestRemembered(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, PeersFile), []byte(`{"version":1,"peers":[{"id":"b","addr":"b:7946"}]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := remembered(dir); !slices.Equal(got, []string{"b"}) {
		t.Errorf("got %q", got)
	}
}
