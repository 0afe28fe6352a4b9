package keysize

import (
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"millrace/internal/format/database"
	"millrace/internal/kv"
	"millrace/state/statetest"
)

// sizes walks all keys in the shortest steps, and returns their bytes by "database type name".
func sizes(t *testing.T, r *statetest.Rig) map[string]uint64 {
	t.Helper()
	w := Walk{DB: r.DB, NowMS: r.NowMS, Wanted: func(_ database.Number, name []byte) bool { return string(name) != "unwanted" }, Late: func() bool { return true }}
	got := make(map[string]uint64)
	for from, end := kv.SlotBounds(0, kv.Slots-1); !slices.Equal(from, end); {
		var err error
		visited := 0
		from, err = w.Step(from, end, func(k Key) {
			got[fmt.Sprintf("%d %s %s", k.DB, k.Type, k.Name)] += k.Bytes
			visited++
		})
		if err != nil || visited > 1 {
			t.Fatalf("a late step has visited %d keys: %v", visited, err)
		}
	}
	return got
}

func wantAbout(t *testing.T, got map[string]uint64, key string, bytes uint64) {
	t.Helper()
	if got[key] < bytes*9/10 || got[key] > bytes*12/10 {
		t.Errorf("%s has %d bytes, want about %d", key, got[key], bytes)
	}
}

func TestKeysOfAllTypes(t *testing.T) {
	r := statetest.NewRig(t)
	value := strings.Repeat("v", 20_000)
	for _, line := range []string{
		"SET s " + value, "RPUSH l " + value + " " + value, "HSET h f " + value, "SADD set a", "ZADD z 1 a", "XADD x * f " + value,
		"SET " + string(database.Number(3).Key([]byte("s"))) + " " + value + value, "SET unwanted v", "SET expired v PX 1", "SET deleted v", "DEL deleted",
	} {
		if v := r.Do(line); v.IsErr() {
			t.Fatalf("%.20s: %s", line, v.Str)
		}
	}
	r.NowMS += 2
	got := sizes(t, r)
	if keys := slices.Sorted(maps.Keys(got)); !slices.Equal(keys, []string{"0 hash h", "0 list l", "0 set set", "0 stream x", "0 string s", "0 zset z", "3 string s"}) {
		t.Errorf("keys: %q", keys)
	}
	for key, values := range map[string]uint64{"0 hash h": 1, "0 list l": 2, "0 stream x": 1, "0 string s": 1, "3 string s": 2} {
		wantAbout(t, got, key, values*20_000)
	}
}

// The first elements of a queue need not be like the others.
func TestLongValues(t *testing.T) {
	r := statetest.NewLargeRig(t)
	const jobs, jobBytes, recordBytes = 2 * exactRecords, 100, 130
	for _, key := range []string{"even", "skewed"} {
		for range jobs / 1024 {
			r.Do("RPUSH " + key + strings.Repeat(" "+strings.Repeat("j", jobBytes), 1024))
		}
	}
	large := make([]byte, 1<<20)
	rand.Read(large)
	for range 8 {
		r.Run(statetest.Argv("RPUSH", "skewed", string(large)))
	}
	if err := r.DB.Flush(); err != nil {
		t.Fatal(err)
	}
	got := sizes(t, r)
	wantAbout(t, got, "0 list even", jobs*recordBytes)
	wantAbout(t, got, "0 list skewed", jobs*recordBytes+8<<20)
}
