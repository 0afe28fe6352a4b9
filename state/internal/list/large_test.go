package list_test

import (
	"fmt"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
)

// pushNumbers adds the numbers from 0 to n-1 at the right end of a list.
func pushNumbers(r *statetest.Rig, key string, n int) {
	for i := 0; i < n; {
		argv := statetest.Argv("RPUSH", key)
		for end := min(i+50_000, n); i < end; i++ {
			argv = append(argv, fmt.Append(nil, i))
		}
		r.Run(argv)
	}
}

// expectStarts runs commands and compares the start of each reply.
func expectStarts(r *statetest.Rig, linesAndReplies ...string) {
	r.T.Helper()
	for i := 0; i < len(linesAndReplies); i += 2 {
		if line, want := linesAndReplies[i], linesAndReplies[i+1]; !strings.HasPrefix(r.Show(line), want) {
			r.T.Fatalf("%.100s does not answer %s", line, want)
		}
	}
}

// TestListsDoNotAge passes jobs through a list in which six slow ones stay, as the active list of BullMQ or asynq has them.
// The count of operations includes Pebble's steps over tombstones and old versions.
func TestListsDoNotAge(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("LPUSH active s1 s2 s3 s4 s5 s6 0")
	lines := []string{"LREM active -1 %d", "LREM active 0 %d", "LREM active 1 s1", "LRANGE active 0 -1", "LPOS active %d RANK -1", "DEL active"}
	young, job := make(map[string]int), 0
	for _, passed := range []int{10, 20_000} {
		for job < passed {
			var cmds [][][]byte
			for range min(1000, passed-job) {
				cmds = append(cmds, statetest.Argv("LPUSH", "active", fmt.Sprint(job+1)), statetest.Argv("LREM", "active", "-1", fmt.Sprint(job)))
				job++
			}
			r.Apply(cmds...)
		}
		expectStarts(r, "LLEN active", ":7")
		for _, line := range lines {
			ops, reply := r.WorksOn(statetest.Argv(strings.Fields(strings.ReplaceAll(line, "%d", fmt.Sprint(job)))...))
			if young[line] == 0 {
				young[line] = ops
			}
			if reply.IsErr() || ops > young[line] {
				t.Errorf("%s takes %d operations after %d jobs, and %d after 10: %s", line, ops, passed, young[line], resp.Print(reply, 2))
			}
		}
	}
}

// TestListOfAMillion checks that no write holds the shard for longer than its bound, and that a refusal changes nothing.
// The searches are those of level 3; search_test.go has those of level 4.
func TestListOfAMillion(t *testing.T) {
	if testing.Short() {
		t.Skip("it needs a million elements")
	}
	r := statetest.NewRig(t)
	r.State.SetLevel(level.Three)
	pushNumbers(r, "l", 1_000_000)
	expectStarts(r, "LREM l 1 5", ":1")
	const refusal = "-ERR the command needs more than 262144 steps"
	for _, tc := range []struct {
		line, reply string
		most        int // operations
	}{
		{"RPOP l 1000000", refusal, 263_000},
		{"LREM l -1 999990", ":1", 50},
		{"LINDEX l 500000", `"500001"`, 5},
		{"LSET l 500000 x", "+OK", 10},
		{"LTRIM l 400000 400001", "+OK", 20},
		{"DEL l", ":1", 20},
		{"SET l x", "+OK", 20},
		{"RENAME l {l}2", "+OK", 20},
	} {
		argv := statetest.Argv(strings.Fields(tc.line)...)
		c, reply := r.CountsOn(argv)
		if got := resp.Print(reply, 2); !strings.HasPrefix(got, tc.reply) || c.Ops > tc.most {
			t.Errorf("%s takes %d operations, and answers %.100s", tc.line, c.Ops, got)
		}
	}
	if replies := r.Apply(statetest.Argv("LPOP", "l"), statetest.Argv("LREM", "l", "0", "7")); !strings.HasPrefix(string(replies[0].Str), "EXECABORT") {
		t.Errorf("an EXEC answers %v", replies)
	}
	expectStarts(r, "LREM l 0 7", refusal, "LINSERT l BEFORE 100000 x", refusal, "LLEN l", ":999999", "LRANGE l 0 6", `["0", "1", "2", "3", "4", "6", "7"]`, "LPOS l 999999", ":999998")
}

// TestTrimOfManyElements uses the positions of a range tombstone again, in the same batch.
func TestTrimOfManyElements(t *testing.T) {
	r := statetest.NewRig(t)
	pushNumbers(r, "l", 25_000)
	expectStarts(r, "LREM l 1 12001", ":1", "LREM l 1 11999", ":1")
	r.Apply(statetest.Argv("LTRIM", "l", "11999", "12000"), statetest.Argv("LPUSH", "l", "a"), statetest.Argv("RPUSH", "l", "z"), statetest.Argv("LINSERT", "l", "AFTER", "a", "b"))
	expectStarts(r, "LRANGE l 0 -1", `["a", "b", "12000", "12002", "z"]`)
	if err := state.Check(r.Reader(), 0, kv.Slots-1); err != nil {
		t.Fatal(err)
	}
}

// TestLargeListElements checks the bounds that count bytes, at level 3, where they are low.
func TestLargeListElements(t *testing.T) {
	r := statetest.NewRig(t)
	r.State.SetLevel(level.Three)
	large, tooLarge := strings.Repeat("x", 4<<20), strings.Repeat("x", keyspace.MaxStringBytes+1)
	for range 9 {
		r.Do("RPUSH l " + large)
		r.Do("RPUSH l small")
	}
	expectStarts(r,
		"RPUSH l "+tooLarge, "-ERR string exceeds", "LSET l 0 "+tooLarge, "-ERR string exceeds", "LINSERT l AFTER small "+tooLarge, "-ERR string exceeds",
		"RPUSH l"+strings.Repeat(" x", 100_001), "-ERR the command adds more than 100000",
		"LPOP l 18", "-ERR the command needs more", "LREM l 0 small", "-ERR the command needs more", "LLEN l", ":18",
		"LREM l 2 small", ":2", "OBJECT ENCODING l", `"quicklist"`, "DEL l", ":1")
	if err := state.Check(r.Reader(), 0, kv.Slots-1); err != nil {
		t.Fatal(err)
	}
}

// TestListPayloads exchanges lists with a live Redis, in packed, compressed and plain nodes.
func TestListPayloads(t *testing.T) {
	redis, r := statetest.NewLiveRedis(t), statetest.NewRig(t)
	redis.Do(statetest.Argv("CONFIG", "SET", "list-compress-depth", "1"))
	defer redis.Do(statetest.Argv("CONFIG", "SET", "list-compress-depth", "0"))
	push := statetest.Argv("RPUSH", "l", "", "-1", "007", "9223372036854775807", strings.Repeat("large", 10_000))
	for i := range 5000 {
		push = append(push, fmt.Append(nil, i*i), fmt.Append(nil, "job ", i))
	}
	redis.Do(push)
	want := resp.Print(redis.Do(statetest.Argv("LRANGE", "l", "0", "-1")), 2)
	r.Run(statetest.Argv("RESTORE", "l", "0", string(redis.Do(statetest.Argv("DUMP", "l")).Str)))
	redis.Do(statetest.Argv("RESTORE", "back", "0", string(r.Do("DUMP l").Str)))
	if r.Show("LRANGE l 0 -1") != want || resp.Print(redis.Do(statetest.Argv("LRANGE", "back", "0", "-1")), 2) != want {
		t.Error("the list has changed on its way")
	}
	old := statetest.NewRig(t)
	old.State.SetLevel(2)
	if v := old.Run(statetest.Argv("RESTORE", "l", "0", string(r.Do("DUMP l").Str))); string(v.Str) != "ERR Bad data format" {
		t.Errorf("level 2 answers %s", resp.Print(v, 2))
	}
}
