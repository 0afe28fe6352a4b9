package test

import (
	"fmt"
	"testing"

	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/state"
	"millrace/state/statetest"
)

// TestManyGroupsAndConsumers creates more groups and consumers than a State keeps decoded.
// The State must drop some, and none may be lost.
func TestManyGroupsAndConsumers(t *testing.T) {
	r := statetest.NewRig(t)
	_, bound := GroupsCached(r.State.LastCall(), "s")
	n := bound/2 + bound/4
	r.Do("XADD s 1-0 f v")
	for i := range n {
		r.Apply(
			statetest.Argv("XGROUP", "CREATE", "s", fmt.Sprintf("g%d", i), "0"),
			statetest.Argv("XREADGROUP", "GROUP", "g0", fmt.Sprintf("c%d", i), "STREAMS", "s", ">"),
		)
		if cached, _ := GroupsCached(r.State.LastCall(), "s"); cached >= bound {
			t.Fatalf("%d groups and consumers are kept", cached)
		}
	}
	if cached, _ := GroupsCached(r.State.LastCall(), "s"); cached >= 2*n {
		t.Fatalf("all %d are kept", cached)
	}
	if got := len(r.Do("XINFO GROUPS s").Elems); got != n {
		t.Errorf("there are %d groups, not %d", got, n)
	}
	if got := len(r.Do("XINFO CONSUMERS s g0").Elems); got != n {
		t.Errorf("there are %d consumers, not %d", got, n)
	}
	// One command uses all groups. The entry is pending only in the first.
	if got := r.Show("XDELEX s DELREF IDS 1 1-0"); got != "[:1]" {
		t.Errorf("XDELEX answers %s", got)
	}
	if got := r.Show("XPENDING s g0"); got != "[:0, $-1, $-1, *-1]" {
		t.Errorf("XPENDING answers %s", got)
	}
	if got := r.Show(fmt.Sprintf("XGROUP DESTROY s g%d", n-1)); got != ":1" {
		t.Errorf("XGROUP DESTROY answers %s", got)
	}
	if got := r.Show("XGROUP DELCONSUMER s g0 c1"); got != ":0" {
		t.Errorf("XGROUP DELCONSUMER answers %s", got)
	}
	if err := state.Check(pebblekv.Reader{R: r.DB}, 0, kv.Slots-1); err != nil {
		t.Error(err)
	}
}

// TestConsumersOfManyStreams uses 4,000 consumers of each of many streams. None of the streams has too many
// for itself, but a State must not keep all of them decoded.
func TestConsumersOfManyStreams(t *testing.T) {
	r := statetest.NewRig(t)
	_, bound := Decoded(r.State.LastCall())
	const consumers = 4000
	streamCount := bound/consumers + 2
	for i := range streamCount {
		lines := []string{fmt.Sprintf("XADD s%d * f v", i), fmt.Sprintf("XGROUP CREATE s%d g 0", i), fmt.Sprintf("XREADGROUP GROUP g c STREAMS s%d >", i)}
		for j := range consumers {
			lines = append(lines, fmt.Sprintf("XGROUP CREATECONSUMER s%d g c%d", i, j))
		}
		r.Apply(statetest.Commands(lines...)...)
		if n, _ := Decoded(r.State.LastCall()); n >= bound {
			t.Fatalf("%d groups and consumers of %d streamCount are kept", n, i+1)
		}
	}
	if got := r.Show("XACK s0 g 1000000-0"); got != ":1" {
		t.Errorf("XACK answers %s", got)
	}
	if err := state.Check(r.Reader(), 0, kv.Slots-1); err != nil {
		t.Error(err)
	}
}
