package test

import (
	"fmt"
	"testing"

	"millrace/state/statetest"
)

// TestManyGroupsBound checks the bound of the groups of a stream, and that those who ask for a group that exists
// get Redis's answer there.
func TestManyGroupsBound(t *testing.T) {
	const most = 10_000
	r := statetest.NewRig(t)
	r.Do("XADD s 1-0 f v")
	for i := 0; i < most; i += 1000 {
		lines := make([]string, 1000)
		for k := range lines {
			lines[k] = fmt.Sprintf("XGROUP CREATE s g%d 0", i+k)
		}
		r.Apply(statetest.Commands(lines...)...)
	}
	if got := r.Show("XGROUP CREATE s more 0"); got != fmt.Sprintf("-ERR a stream has at most %d consumer groups", most) {
		t.Errorf("a group beyond the bound: %s", got)
	}
	if got := r.Show("XGROUP CREATE s g7 0"); got != "-BUSYGROUP Consumer Group name already exists" {
		t.Errorf("a group that exists: %s", got)
	}
	r.Do("XGROUP DESTROY s g7")
	if got := r.Show("XGROUP CREATE s more 0"); got != "+OK" {
		t.Errorf("a group in place of another: %s", got)
	}
}

// TestLooksAtGroupsCost checks that commands which look for entries in all groups count these looks. All replicas
// make them while the shard waits.
func TestLooksAtGroupsCost(t *testing.T) {
	const entries, groups = 8000, 2000
	r := statetest.NewRig(t)
	lines := make([]string, entries)
	for i := range lines {
		lines[i] = fmt.Sprintf("XADD s %d-0 f v", i+1)
	}
	r.Apply(statetest.Commands(lines...)...)
	lines = lines[:0]
	for i := range groups {
		lines = append(lines, fmt.Sprintf("XGROUP CREATE s g%d %d-0", i, entries-1), fmt.Sprintf("XREADGROUP GROUP g%d c STREAMS s >", i))
	}
	r.Apply(statetest.Commands(lines...)...)
	for _, line := range []string{"XDELEX s DELREF IDS 3 1-0 2-0 3-0", "XDELEX s ACKED IDS 3 4-0 5-0 6-0"} {
		r.Do(line)
		if got := r.State.Spent(); got < 3*groups/64 {
			t.Errorf("%s has spent %d units", line, got)
		}
	}
	for _, line := range []string{"XTRIM s MAXLEN 0 DELREF", "XTRIM s MAXLEN 0 ACKED"} {
		if n := r.Do(line).Int; n < 1000 || n > 4000 {
			t.Errorf("%s has deleted %d entries in one step", line, n)
		}
	}
}
