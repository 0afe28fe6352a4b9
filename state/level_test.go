package state_test

import (
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/format/database"
	"millrace/state/statetest"
)

// A new leader with an old map writes level 2. Its records follow the rules of level 3 if the shard has had one of that level,
// also on a replica that has restarted since.
func TestRulesNeverGoBack(t *testing.T) {
	for first, refused := range map[uint8]bool{2: false, level.Three: true} {
		r := statetest.NewRig(t)
		r.State.SetLevel(first)
		r.Do("XGROUP CREATE jobs g 0 MKSTREAM")
		r.State.Reset()
		r.State.SetLevel(2)
		r.Do("XGROUP CFGSET jobs g ACK-TIMEOUT 1s MAX-DELIVERIES 1 DEAD-LETTER {jobs}:dead")
		if v := r.Do("RENAME jobs {jobs}:dead"); strings.HasPrefix(string(v.Str), "ERR") != refused {
			t.Errorf("after a record of level %d, RENAME to the stream's own dead letters answers %s", first, v.Str)
		}
	}
}

// A router may hear of an upgrade before the leader does.
func TestEarlyCallsHaveNoEffect(t *testing.T) {
	r := statetest.NewRig(t)
	r.State.SetLevel(2)
	set := statetest.Argv("SET", "k", "v")
	for _, call := range [][][][]byte{
		{database.Number(1).Wrap(statetest.Argv("SET", "{millrace-db-1}k", "v"))},
		{statetest.Caller{Rig: r}.Words("redis.call('set', 'k', 'v')", "1 k")},
		{set, statetest.Argv("LPUSH", "{k}l", "v")},
	} {
		if v := r.Apply(call...)[0]; !strings.HasPrefix(string(v.Str), "TRYAGAIN") {
			t.Errorf("%s: %s", call, v.Str)
		}
	}
	r.State.SetLevel(level.Three)
	if v := r.Apply(set, statetest.Argv("LMPOP", "1", "{k}l", "LEFT"))[0]; !strings.HasPrefix(string(v.Str), "TRYAGAIN") {
		t.Errorf("LMPOP at level 3: %s", v.Str)
	}
	r.WantShown("_DBSIZE", ":0")
}
