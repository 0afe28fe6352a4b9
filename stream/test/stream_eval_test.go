package test

import (
	"testing"

	"millrace/state/statetest"
)

// A script that needs a cold block is undone, even under pcall, and runs again when the block is loaded.
func TestEvalOnColdEntries(t *testing.T) {
	r := allCold(t, 8, 0)
	words := statetest.Caller{Rig: r.Rig}.Words(`redis.call('incr', '{s}runs'); return #redis.pcall('xrange', KEYS[1], '-', '+')`, "1 s")
	if v := r.write(words)[0]; r.State.Missed() == nil {
		t.Fatalf("no miss: %v", v)
	}
	if v := r.applyCold(words)[0]; v.Int != 8 {
		t.Errorf("the script answers %v", v)
	}
	r.WantShown("GET {s}runs", `"1"`)
}

func TestEvalOnPartitionedStream(t *testing.T) {
	r := statetest.NewRig(t)
	partitioned(r, "{k}parts", 2)
	for _, rest := range []string{"1 k XADD {k}parts * f v", "1 {k}parts XLEN {k}parts"} {
		statetest.Caller{Rig: r}.Want(`return redis.pcall(unpack(ARGV))`, rest, "cannot use a partitioned stream")
	}
}
