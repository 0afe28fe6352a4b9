package list_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"millrace/internal/base/level"
	"millrace/resp"
	"millrace/state/script"
	"millrace/state/statetest"
)

// job returns the job with a number, in so many bytes.
func job(number, size int) string { return fmt.Sprintf("%0*d", size, number) }

// pushJobs adds the jobs from 0 to n-1 to the list l.
func pushJobs(r *statetest.Rig, n, size int) {
	for i := 0; i < n; {
		argv := statetest.Argv("RPUSH", "l")
		for end := min(i+10_000, n); i < end; i++ {
			argv = append(argv, []byte(job(i, size)))
		}
		r.Run(argv)
	}
}

// ways run a command on the list l alone, in a transaction and in a script.
var ways = []func(r *statetest.Rig, line string) resp.Value{
	(*statetest.Rig).Do,
	func(r *statetest.Rig, line string) resp.Value {
		return r.Apply(statetest.Commands("LLEN l", line)...)[1]
	},
	func(r *statetest.Rig, line string) resp.Value {
		eval := statetest.Argv(append([]string{"EVAL", "return redis.call(unpack(ARGV))", "1", "l"}, strings.Fields(line)...)...)
		return r.Call(true, script.Context{}.Call(eval, false))
	},
}

// TestSearchPrices pins the units of searches among 4,000 jobs, because replicas must agree on them.
func TestSearchPrices(t *testing.T) {
	for _, tc := range []struct {
		level        uint8
		size         int
		search, edit int // units of a search in vain, and of a LINSERT in the middle
	}{
		{level.Three, 36, 4004, 8010},
		{level.Three, 416, 4004, 14010},
		{level.Four, 36, 1039, 6528},
		{level.Four, 416, 4008, 14014},
	} {
		r := statetest.NewRig(t)
		r.State.SetLevel(tc.level)
		pushJobs(r, 4000, tc.size)
		for line, want := range map[string]int{"LREM l 0 x": tc.search, "LREM l -1 x": tc.search, "LINSERT l AFTER x y": tc.search} {
			if r.Do(line); r.State.Spent() != want {
				t.Errorf("level %d, %d bytes: %s takes %d units, want %d", tc.level, tc.size, line, r.State.Spent(), want)
			}
		}
		if r.Do("LINSERT l BEFORE " + job(2000, tc.size) + " y"); r.State.Spent() != tc.edit {
			t.Errorf("level %d, %d bytes: LINSERT takes %d units, want %d", tc.level, tc.size, r.State.Spent(), tc.edit)
		}
	}
}

// A command alone has the memory of a transaction, which is less on a small node.
func TestInsertWithinMemory(t *testing.T) {
	const size = 1 << 20
	r := statetest.NewLargeRig(t)
	var large sync.Mutex
	r.State.ShareLargeCalls(&large)
	for i := range 70 {
		r.Run(statetest.Argv("RPUSH", "l", fmt.Sprint(i), strings.Repeat("x", size)))
	}
	r.State.SetMemoryHalvings(3) // 32 MiB
	expectStarts(r, "LINSERT l BEFORE 35 y", "-ERR the command needs more", "LLEN l", ":140", "LINSERT l BEFORE 1 y", ":141")
	r.State.SetMemoryHalvings(0)
	expectStarts(r, "LINSERT l BEFORE 35 y", ":142", "LINDEX l 71", `"y"`)
	if !large.TryLock() {
		t.Error("the lock of large calls is still held")
	}
}

func TestSearchOfTwoMillion(t *testing.T) {
	if testing.Short() {
		t.Skip("it needs two million elements")
	}
	const n = 2_000_000
	for _, size := range []int{36, 400} {
		r := statetest.NewLargeRig(t)
		pushJobs(r, n, size)
		if size == 36 { // a million elements move
			expectStarts(r, "LINSERT l BEFORE "+job(n/2, size)+" x", ":2000001", "LINDEX l 1000000", `"x"`, "LREM l 1 x", ":1")
		} else {
			expectStarts(r, "LINSERT l BEFORE "+job(n/2, size)+" x", "-ERR the command needs more than 5242880 steps", "LLEN l", ":2000000")
		}
		for i, run := range ways {
			for _, tc := range [][2]string{
				{"LREM l 1 " + job(n-1-i, size), ":1"},
				{"LREM l -1 " + job(i, size), ":1"},
				{"LREM l 0 " + job(n/2+10*i, size), ":1"},
				{"LREM l 0 missing", ":0"},
				{"LPOS l " + job(10, size) + " RANK -1", fmt.Sprint(":", 9-i)},
				{"LINSERT l AFTER " + job(n-10, size) + " x", fmt.Sprint(":", n-2*(i+1))},
			} {
				if got := resp.Print(run(r, tc[0]), 2); got != tc[1] {
					t.Fatalf("%d bytes, way %d: %.12s answers %s, want %s", size, i, tc[0], got, tc[1])
				}
			}
		}
		r.Check(t)
	}
}

// TestSearchOfTwentyMillion needs a list a little longer than that, which is where the budget ends.
func TestSearchOfTwentyMillion(t *testing.T) {
	if testing.Short() {
		t.Skip("it needs twenty million elements")
	}
	r := statetest.NewLargeRig(t)
	pushJobs(r, 20_400_000, 36)
	for i, refusal := range []string{"ERR the command needs more than", "EXECABORT", "OVERBUDGET"} {
		if got := ways[i](r, "LREM l 0 "+job(1, 36)); !strings.HasPrefix(string(got.Str), refusal) {
			t.Errorf("way %d: LREM answers %s", i, resp.Print(got, 2))
		}
	}
	expectStarts(r, "LPOS l missing", "-ERR the command needs more than", "LLEN l", ":20400000", "LREM l 1 "+job(1, 36), ":1")
}
