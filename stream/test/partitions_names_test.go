package test

import (
	"fmt"
	"strings"
	"testing"

	"millrace/internal/kv"
	"millrace/state"
	"millrace/state/statetest"
)

func TestPartitionedStreamHasOneName(t *testing.T) {
	r := statetest.NewRig(t)
	partitioned(r, "s", 256)
	slot := kv.Slot([]byte("{p0.0}s"))
	expectLines(r, fmt.Sprintf(`
		_DBSIZE => :1
		_KEYSPACE => [:1, :0]
		_KEYS * 1 => ["s"]
		SCAN 0 COUNT 1000 => ["0", ["s"]]
		SCAN 0 COUNT 1000 TYPE stream => ["0", ["s"]]
		_RANDOMKEY 1 => "s"
		_RANDOMKEY 16000 => "s"
		_SLOTCOUNT %[1]d 0 9 => ["0", :0]
		XADD {p0.0}other 1-1 f v => "1-1"
		_SLOTNAMES %[1]d 0 9 => ["0", ["{p0.0}other"]]
		_KEYS {* 9 => ["{p0.0}other"]
		@1.1 DEL {p7.0}s => :1
		_DBSIZE => :2`, slot))

	left, right := statetest.Shard{Rig: r, First: 0, Last: kv.Slots - 1}.Split(kv.Slots / 2)
	if n := left.Do("_DBSIZE").Int + right.Do("_DBSIZE").Int; n != 2 {
		t.Errorf("%d names after a split", n)
	}
	for _, h := range []statetest.Shard{left, right} {
		for _, line := range []string{"_DBSIZE", "_FLUSH"} {
			h.Do(line)
			if err := state.Check(h.Reader(), h.First, h.Last); err != nil {
				t.Errorf("slots from %d after %s: %v", h.First, line, err)
			}
		}
		if n := h.Do("_DBSIZE").Int; n != 0 {
			t.Errorf("%d names after FLUSHALL", n)
		}
	}
}

func TestRulesMatchTheRootsName(t *testing.T) {
	r := statetest.NewRig(t)
	partitioned(r, "old", 1)
	r.Apply(statetest.Argv("_SETTING", "stream-policies", "{* TRIM-MAXLEN 7; old TRIM-MAXLEN 8; new TRIM-MAXLEN 9"))
	partitioned(r, "new", 1)
	for range 2 { // ahead of the walk, and after it
		for name, want := range map[string]int{"{p0.0}old": 8, "{p0.0}new": 9} {
			if got := r.Show("XINFO STREAM " + name + " POLICY"); !strings.Contains(got, fmt.Sprintf(`"trim-maxlen", :%d`, want)) {
				t.Errorf("%s has the policy %s", name, got)
			}
		}
		r.Do("_DUE")
	}
	expectLines(r, `
		_MIRROR a following p from cluster TAGGED => +OK
		_MIRROR b following ol from cluster => +OK
		XADD {p0.0}new * k v => "1000000-0"
		XADD {p0.0}plain * k v => -MIRRORED
		@1.1 XADD {p0.0}old * k v => -MIRRORED "old" is written by mirror "b"`)
}

func TestCheckFindsDamagedPartitions(t *testing.T) {
	for want, damage := range map[string]func(b kv.Batch, layoutKey []byte) error{
		"only one of":  func(b kv.Batch, key []byte) error { return b.Delete(key) },
		"its head has": func(b kv.Batch, key []byte) error { return b.Set(key, doubled(fuzzLayout()).Append(nil)) },
	} {
		r := statetest.NewRig(t)
		partitioned(r, "s", 2)
		_, prefix, err := keysOf(r.Reader(), []byte("{p1.0}s"))
		if err != nil {
			t.Fatal(err)
		}
		if got := r.Records(); !strings.Contains(got, `#3: "s" field="k" number=1 version=1 salts=[0 0]`) || !strings.Contains(got, "partition=[index=1 of=2") {
			t.Errorf("the records are printed as\n%s", got)
		}
		r.Commit(func(b kv.Batch) error { return damage(b, append(prefix, 'L')) })
		if err := state.Check(r.Reader(), 0, kv.Slots-1); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
