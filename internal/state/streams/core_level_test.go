package streams_test

import (
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/format/database"
)

// A new leader with an old map writes level 2. Its records follow the rules of level 3 if the shard has had one of that level,
// also on a replica that has restarted since.
func TestRulesNeverGoBack(t *testing.T) {
	for first, refused := range map[uint8]bool{2: false, level.Three: true} {
		r := newRig(t)
		r.state.SetLevel(first)
		r.do("XGROUP CREATE jobs g 0 MKSTREAM")
		r.state.Reset()
		r.state.SetLevel(2)
		r.do("XGROUP CFGSET jobs g ACK-TIMEOUT 1s MAX-DELIVERIES 1 DEAD-LETTER {jobs}:dead")
		if v := r.do("RENAME jobs {jobs}:dead"); strings.HasPrefix(string(v.Str), "ERR") != refused {
			t.Errorf("after a record of level %d, RENAME to the stream's own dead letters answers %s", first, v.Str)
		}
	}
}

// A router may hear of an upgrade before the leader does.
func TestEarlyCallsHaveNoEffect(t *testing.T) {
	r := newRig(t)
	r.state.SetLevel(2)
	set := argvOf("SET", "k", "v")
	for _, call := range [][][][]byte{
		{database.Number(1).Wrap(argvOf("SET", "{millrace-db-1}k", "v"))},
		{caller{rig: r}.words("redis.call('set', 'k', 'v')", "1 k")},
		{set, argvOf("LPUSH", "{k}l", "v")},
	} {
		if v := r.apply(call...)[0]; !strings.HasPrefix(string(v.Str), "TRYAGAIN") {
			t.Errorf("%s: %s", call, v.Str)
		}
	}
	r.wantShown("_DBSIZE", ":0")
}
