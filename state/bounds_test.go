package state_test

import (
	"fmt"
	"math"
	"runtime"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/raftlog/disk"
	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
)

// allocates returns the bytes that f allocates. Pebble may allocate beside it for a flush, so the least of ten calls counts.
func allocates(f func()) uint64 {
	least := uint64(math.MaxUint64)
	for range 10 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		f()
		runtime.ReadMemStats(&after)
		least = min(least, after.TotalAlloc-before.TotalAlloc)
	}
	return least
}

// TestHeavyPattern checks that a short command ends early whose pattern takes much work on a long name: as a read,
// and in an EXEC that all replicas apply.
func TestHeavyPattern(t *testing.T) {
	r := statetest.NewRig(t)
	long := strings.Repeat("a", 65_000)
	r.Do("HSET h " + long + " 1")
	r.Do("SET " + long + " 1")
	pattern := "*" + strings.Repeat("a", 4000) + "b"
	for _, line := range []string{"HSCAN h 0 MATCH ", "SCAN 0 MATCH "} {
		want := "-ERR the pattern takes more than 1048576 steps on a long name; use a shorter one"
		if got := r.Show(line + pattern); got != want {
			t.Errorf("%s answers %.100s", line, got)
		}
		if got := r.Apply(statetest.Commands("SET k v", line+pattern)...); resp.Print(got[1], 2) != want {
			t.Errorf("%s in an EXEC answers %.100s", line, resp.Print(got[1], 2))
		}
		if got := r.State.Spent(); got > 10_000 {
			t.Errorf("%s has spent %d units", line, got)
		}
		if got := r.Show(line + "*a"); !strings.Contains(got, long) {
			t.Errorf("%s does not find a long name: %.100s", line, got)
		}
	}
}

// TestNamesCost checks that names without values cost units, too.
func TestNamesCost(t *testing.T) {
	r := statetest.NewRig(t)
	for _, name := range []string{"DEL", "EXISTS"} {
		r.Apply(statetest.Commands("SET k v", name+strings.Repeat(" x", 10_000))...)
		if got := r.State.Spent(); got < 10_000 {
			t.Errorf("%s of 10,000 names has spent %d units", name, got)
		}
	}
}

// TestReadsCollectWhatFits checks that commands collect no more than their replies have room for.
func TestReadsCollectWhatFits(t *testing.T) {
	r := manyPending(t, 50_000, 0)
	r.Do("XGROUP CREATE s idle 0")
	r.ReadAll("idle", "s")
	r.NowMS += 1000
	fields := make([]string, 20)
	for i := range fields {
		fields[i] = fmt.Sprint(i)
		r.Do("HSET h " + fields[i] + " " + strings.Repeat("v", 1<<20))
	}
	for _, line := range []string{fmt.Sprintf("XPENDING s idle IDLE 1 - + %d", math.MaxInt64), "HMGET h " + strings.Join(fields, " ")} {
		argv := statetest.Argv(strings.Fields(line)...)
		var taken int
		n := allocates(func() {
			var err error
			if _, _, taken, err = r.State.ReadWithin(pebblekv.Reader{R: r.DB}, r.NowMS, [][][]byte{argv}, 64<<10, nil); err != nil {
				t.Fatal(err)
			}
		})
		if taken != math.MaxInt || n > 4<<20 {
			t.Errorf("%.30s has allocated %d KiB for a reply that is too large; taken is %d", line, n>>10, taken)
		}
	}
}

// TestLongWalks checks that a command which goes over many members ends early where small reads run, and is done where
// large ones do.
func TestLongWalks(t *testing.T) {
	const members = 150_000
	r := statetest.NewRig(t)
	for i := 0; i < members; i += 10_000 {
		argv := statetest.Argv("ZADD", "z")
		for k := range 10_000 {
			argv = append(argv, statetest.Argv(fmt.Sprint(i+k), fmt.Sprint(i+k))...)
		}
		r.Apply(argv)
	}
	for _, line := range []string{"ZCOUNT z 20000 (149999", "ZRANGE z 1 (149999 BYSCORE LIMIT 140000 1"} {
		for within, fits := range map[int]bool{512 << 10: false, 8 << 20: true} {
			replies, _, taken, err := r.State.ReadWithin(pebblekv.Reader{R: r.DB}, r.NowMS, [][][]byte{statetest.Argv(strings.Fields(line)...)}, within, nil)
			if err != nil || (taken < math.MaxInt) != fits || fits && replies[0].IsErr() {
				t.Errorf("%s within %d KiB: taken %d, %v", line, within>>10, taken, err)
			}
		}
	}
}

// TestManyFields checks the bound of the fields of an entry, and that replies are bounded by the memory that empty words take.
func TestManyFields(t *testing.T) {
	const most = 1 << 16
	r := statetest.NewRig(t)
	add := append(statetest.Argv("XADD", "s", "*"), make([][]byte, 2*most)...)
	if v := r.Run(append(add, nil, nil)); string(v.Str) != fmt.Sprintf("ERR an entry has at most %d fields", most) {
		t.Errorf("too many fields: %.100s", resp.Print(v, 2))
	}
	for range 6 {
		r.Run(add)
	}
	n := allocates(func() { r.Read(statetest.Argv("XINFO", "STREAM", "s")) })
	if n > 12<<20 {
		t.Errorf("XINFO STREAM has allocated %d MiB", n>>20)
	}
	r.Do("XGROUP CREATE s g 0")
	if n := len(r.Do("XREADGROUP GROUP g c STREAMS s >").Elems[1].Elems); n != 2 { // encoded, so that only their bytes count
		t.Errorf("XREADGROUP answers %d entries at once", n)
	}
	for range 4 {
		if n := len(r.Do("XREADGROUP GROUP g c CLAIM 1000 STREAMS s >").Elems[1].Elems); n != 1 {
			t.Errorf("XREADGROUP CLAIM answers %d entries at once", n)
		}
	}
	history := r.Read(statetest.Argv("_XHISTORY", "GROUP", "g", "c", "STREAMS", "s", "0"))[0].Elems[2]
	if n := len(history.Elems[1].Elems); n != 3 {
		t.Errorf("the history has %d entries at once", n)
	}
}

// TestFloatExponents checks numbers at the ends of what a long double holds, and some far beyond.
func TestFloatExponents(t *testing.T) {
	r := statetest.NewRig(t)
	for _, line := range []string{"INCRBYFLOAT k 1e-4900", "HINCRBYFLOAT h f 1e4900"} {
		r.Do(line)
		if got := r.State.Spent(); got < 4900/16 {
			t.Errorf("%s has spent %d units", line, got)
		}
	}
	zeros := strings.Repeat("0", 5000)
	for text, ok := range map[string]bool{
		"1e4932": true, "1e4933": false, "1e-4950": true, "1e-4953": false, "1e39999": false, "1e-39999": false,
		"0." + zeros + "1e5001": true, "1" + zeros + "e-5000": true, "1" + zeros + "e-9900": true, "0x1p16383": true, "0x1p-16445": true, "0x1p16385": false,
	} {
		r.Do("SET k 1")
		if v := r.Do("INCRBYFLOAT k " + text); v.IsErr() == ok {
			t.Errorf("%.20s…%s: %.60s", text, text[max(0, len(text)-8):], resp.Print(v, 2))
		}
	}
}

// manyPending returns a nodeRig with the stream and the groups of AddPending.
func manyPending(t testing.TB, n, groups int) *statetest.Rig {
	t.Helper()
	r := nodeRig(t)
	r.AddPending(n, groups)
	return r
}

// nodeRig returns a rig on a database with the options of a node's state database, but in
// memory.
func nodeRig(t testing.TB) *statetest.Rig {
	t.Helper()
	cache := disk.NewCache(nodeCacheBytes, disk.DefaultMemTableBytes, 1)
	defer cache.Unref()
	db, err := disk.Open("state", disk.Options{
		Name: "state", FS: vfs.NewMem(), Cache: cache,
		Fatal: func(_ disk.Class, err error) { panic(err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := db.Close(); err != nil {
			t.Fatal(err)
		}
	})
	return &statetest.Rig{T: t, DB: db.DB, State: state.New(0, kv.Slots-1), NowMS: 1_000_000}
}

// nodeCacheBytes is the size of the block cache of a node with a memory budget of 512 MiB.
const nodeCacheBytes = 64 << 20
