package monitor

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"millrace/admin"
	"millrace/internal/format/overdue"
	"millrace/internal/kv"
	"millrace/node/internal/census"
)

func TestSeriesLeaveOutOverdueShards(t *testing.T) {
	fresh, old := new(census.Table), new(census.Table)
	fresh.At, old.At = time.Now(), time.Now().Add(-overdue.After-time.Second)
	if got := withoutOverdue(map[uint32]*census.Table{1: fresh, 2: old}); len(got) != 1 || got[1] != fresh {
		t.Errorf("the tables are %v, want only that of shard 1", got)
	}
}

// A constant lag is drawn as itself or as a gap, also while its shard moves from one node to another.
func TestLagHasGapsAndNoZeros(t *testing.T) {
	const half = kv.Slots / 2
	for name, test := range map[string]struct {
		nodes map[string]map[string][]float32
		want  string
	}{
		"a change of leader": {map[string]map[string][]float32{
			"a": {"lag": {175, 175, 0, 0, 0, 0}, countedSeries: {half, half, 0, 0, 0, 0}},
			"b": {"lag": {0, 0, 0, 0, 175, 175}, countedSeries: {half, half, half, half, kv.Slots, kv.Slots}},
		}, "[175 175 NaN NaN NaN 175]"},
		"the mean of a step with a change": {map[string]map[string][]float32{
			"a": {"lag": {175, 88, 0, 0}, countedSeries: {kv.Slots, half, 0, 0}},
			"b": {"lag": {0, 88, 175, 175}, countedSeries: {0, half, kv.Slots, kv.Slots}},
		}, "[175 NaN NaN 175]"},
		"a node that has restarted": {map[string]map[string][]float32{
			"a": {"lag": {175}, countedSeries: {half}},
			"b": {"lag": {0, 0}, countedSeries: {half, half}},
		}, "[NaN 175]"},
		"a node of the release before": {map[string]map[string][]float32{
			"a": {"lag": {175}},
			"b": {"lag": {0}, countedSeries: {half}},
		}, "[175]"},
	} {
		var h admin.History
		sent, err := json.Marshal(admin.History{Uncounted: takeUncounted(test.nodes), Nodes: test.nodes})
		if err == nil {
			err = json.Unmarshal(sent, &h)
		}
		if got := fmt.Sprint(h.Max("lag")); err != nil || got != test.want || slices.Contains(strings.Split(string(sent), `"`), countedSeries) {
			t.Errorf("%s: %s from %s, %v", name, got, sent, err)
		}
	}
}
