package generic_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/state"
	"millrace/state/statetest"
)

// TestExpiryTogether lets many names expire in the same millisecond. No _EXPIRE may pass the
// tombstones of those before it.
func TestExpiryTogether(t *testing.T) {
	r := statetest.NewRig(t)
	r.NowMS = 1000
	const names = 5000
	for i := range names {
		r.Do(fmt.Sprintf("SET n%d v PXAT 2000", i))
	}
	r.NowMS = 2000
	for r.Do("_DBSIZE").Int > 0 {
		before := r.Do("_DBSIZE").Int
		if n := r.Passed("_EXPIRE"); n > 1000 {
			t.Fatalf("with %d names left, _EXPIRE passes %d records", before, n)
		}
		if r.Do("_DBSIZE").Int == before {
			t.Fatalf("_EXPIRE leaves %d names", before)
		}
	}
	r.Check(t)
}

// TestExpiryClockBehind gives a name a deadline that is before those that _EXPIRE has reached. That
// happens if the clock of a new leader is behind.
func TestExpiryClockBehind(t *testing.T) {
	r := statetest.NewRig(t)
	r.NowMS = 1000
	for i := range 300 {
		r.Do(fmt.Sprintf("SET n%d v PXAT 2000", i))
	}
	r.NowMS = 2000
	r.Do("_EXPIRE")
	r.NowMS = 1500
	r.Do("SET a v PXAT 2000")
	r.NowMS = 2000
	r.Do("_EXPIRE")
	r.Check(t)
	if n := r.Do("_DBSIZE").Int; n != 0 {
		t.Errorf("_EXPIRE leaves %d names", n)
	}
}

// expired runs the commands that make returns for each of count names.
func expired(r *statetest.Rig, count int, make func(i int) [][][]byte) {
	r.T.Helper()
	for i := range count {
		r.Apply(make(i)...)
	}
}

// TestExpireIsBounded removes many names, and many keys, in several steps.
func TestExpireIsBounded(t *testing.T) {
	for _, test := range []struct {
		name  string
		count int
		make  func(i int) [][][]byte
		want  []int64 // answers of _EXPIRE
	}{
		{"strings", 450, func(i int) [][][]byte {
			return [][][]byte{statetest.Argv("SET", fmt.Sprint("k", i), "v", "PXAT", "2000000")}
		}, []int64{200, 200, 50, 0}},
		// Each has 301 keys. One step deletes about 4096.
		{"small streams", 30, func(i int) [][][]byte {
			name := fmt.Sprint("s", i)
			var cmds [][][]byte
			for id := range 300 {
				cmds = append(cmds, statetest.Argv("XADD", name, fmt.Sprint(id+1), "f", "v"))
			}
			return append(cmds, statetest.Argv("PEXPIREAT", name, "2000000"))
		}, []int64{14, 14, 2, 0}},
		// One range tombstone deletes each.
		{"large streams", 20, func(i int) [][][]byte {
			name := fmt.Sprint("s", i)
			var cmds [][][]byte
			for id := range 600 {
				cmds = append(cmds, statetest.Argv("XADD", name, fmt.Sprint(id+1), "f", "v"))
			}
			return append(cmds, statetest.Argv("PEXPIREAT", name, "2000000"))
		}, []int64{20, 0}},
	} {
		t.Run(test.name, func(t *testing.T) {
			r := statetest.NewRig(t)
			expired(r, test.count, test.make)
			r.Apply(statetest.Argv("SET", "stays", "v", "PXAT", "2000001"))
			r.NowMS = 2_000_000
			for i, want := range test.want {
				argv, againMS, err := r.State.Due(pebblekv.Reader{R: r.DB}, r.NowMS)
				if err != nil {
					t.Fatal(err)
				}
				if last := i == len(test.want)-1; (argv == nil) != last || last && againMS != 2_000_001 {
					t.Fatalf("before step %d %q is due, or at %d", i, argv, againMS)
				}
				if got := r.Do("_EXPIRE").Int; got != want {
					t.Fatalf("step %d removed %d names, not %d", i, got, want)
				}
				if err := state.Check(pebblekv.Reader{R: r.DB}, 0, kv.Slots-1); err != nil {
					t.Fatal(err)
				}
			}
			if got := r.Show("_DBSIZE"); got != ":1" {
				t.Errorf("%s names are left", got)
			}
		})
	}
}

// TestDueOfAnEmptyShard checks that an empty shard proposes nothing, before and after its
// first write.
func TestDueOfAnEmptyShard(t *testing.T) {
	r := statetest.NewRig(t)
	for range 2 {
		if argv, againMS, err := r.State.Due(pebblekv.Reader{R: r.DB}, 1<<50); argv != nil || againMS != 0 || err != nil {
			t.Fatalf("%q, %d, %v", argv, againMS, err)
		}
		r.Do("SET k v PX 1")
		r.Do("DEL k")
	}
}

// TestBrokenDeadline deletes the head of a name that still has a deadline key. _EXPIRE must
// return an error, which stops the shard, and not a reply.
func TestBrokenDeadline(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("SET k v PX 10")
	key := []byte(nil)
	it, err := r.DB.NewIter(nil)
	if err != nil {
		t.Fatal(err)
	}
	for ok := it.First(); ok; ok = it.Next() {
		if strings.HasPrefix(state.PrintKey(it.Key()), "head ") {
			key = append(key, it.Key()...)
		}
	}
	if err := it.Close(); err != nil {
		t.Fatal(err)
	}
	if err := r.DB.Delete(key, pebble.NoSync); err != nil {
		t.Fatal(err)
	}
	r.State.Reset()
	b := r.DB.NewIndexedBatch()
	defer b.Close()
	if v, _, err := r.State.Apply(pebblekv.NewBatch(b), r.NowMS+10, [][][]byte{statetest.Argv("_EXPIRE")}); err == nil {
		t.Errorf("it answers %v", v)
	}
	if err := state.Check(pebblekv.Reader{R: r.DB}, 0, kv.Slots-1); err == nil {
		t.Error("Check finds nothing")
	}
}
