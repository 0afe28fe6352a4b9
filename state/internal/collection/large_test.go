package collection_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/resp"
	"millrace/state/statetest"
)

// members returns a ZADD or HSET of the elements from first to last.
func members(command, key string, first, last int) [][]byte {
	words := []string{command, key}
	for i := first; i <= last; i++ {
		if command == "ZADD" {
			words = append(words, strconv.Itoa(i), fmt.Sprint("m", i))
		} else {
			words = append(words, fmt.Sprint("m", i), strconv.Itoa(i))
		}
	}
	return statetest.Argv(words...)
}

// largeElements returns a rig with a sorted set z and a hash h of so many elements.
func largeElements(t *testing.T, count int) *statetest.Rig {
	t.Helper()
	r := statetest.NewRig(t)
	r.State.SetLevel(level.LargeMembers - 1) // later, a pop takes more
	for first := 1; first <= count; first += 5000 {
		for _, c := range [][][]byte{members("ZADD", "z", first, min(first+4999, count)), members("HSET", "h", first, min(first+4999, count))} {
			if v := r.Run(c); v.IsErr() {
				t.Fatal(v)
			}
		}
	}
	return r
}

// TestElementsScan walks over a large hash and a large sorted set while others are added and
// removed: all that stay are answered once.
func TestElementsScan(t *testing.T) {
	if testing.Short() {
		t.Skip("it is long, and runs in one goroutine")
	}
	r := largeElements(t, 3000)
	for _, c := range []struct{ scan, add, remove string }{
		{"HSCAN h", "HSET h new%d v", "HDEL h m%d"}, {"ZSCAN z", "ZADD z 5 new%d", "ZREM z m%d"},
	} {
		seen := make(map[string]int)
		steps := 0
		for cursor := "0"; ; steps++ {
			v := r.Do(c.scan + " " + cursor + " COUNT 100")
			for i := 0; i < len(v.Elems[1].Elems); i += 2 {
				seen[string(v.Elems[1].Elems[i].Str)]++
			}
			r.Do(fmt.Sprintf(c.add, steps))
			r.Do(fmt.Sprintf(c.remove, 2000+steps))
			if cursor = string(v.Elems[0].Str); cursor == "0" {
				break
			}
			if n, err := strconv.ParseUint(cursor, 10, 64); err != nil || n >= 1<<53 {
				t.Fatalf("cursor %s", cursor)
			}
		}
		if steps < 25 || steps > 35 {
			t.Errorf("%s took %d steps", c.scan, steps)
		}
		for i := 1; i < 2000; i++ {
			if n := seen[fmt.Sprint("m", i)]; n != 1 {
				t.Fatalf("%s answers m%d %d times", c.scan, i, n)
			}
		}
		if v := r.Do(c.scan + " 0 COUNT 100000000"); len(v.Elems[1].Elems) < 5900 {
			t.Errorf("%s: %d", c.scan, len(v.Elems[1].Elems))
		}
		if got := r.Show(c.scan + " 9007199254740991"); got != `["0", []]` {
			t.Errorf("%s beyond the end: %s", c.scan, got)
		}
	}
	r.Check(t)
}

// TestElementsBounds asks for more than one record may do. A refused command must change
// nothing, and a read on a view must be answered.
func TestElementsBounds(t *testing.T) {
	if testing.Short() {
		t.Skip("it is long, and runs in one goroutine")
	}
	r := largeElements(t, 12_000)
	tooMany := func(line string) string {
		what := map[string]string{"h": "fields of a hash", "z": "members of a sorted set"}[strings.Fields(line)[1]]
		return "-ERR the command would go over more than 10000 " + what + "; take fewer at a time, or read without MULTI"
	}
	for _, line := range []string{"ZPOPMIN z 12000", "ZPOPMAX z 10001"} {
		if got := r.Show(line); got != tooMany(line) {
			t.Errorf("%s: %.100s", line, got)
		}
	}
	for _, line := range []string{"HGETALL h", "HKEYS h", "ZRANGE z 0 -1", "ZCOUNT z 1 11000", "DUMP h", "DUMP z", "ZRANGEBYSCORE z 1 11000", "HVALS h"} {
		if v := r.Do(line); v.IsErr() {
			t.Errorf("%s: %v", line, v)
		}
		if got := resp.Print(r.Apply(statetest.Argv(strings.Fields(line)...))[0], 2); got != tooMany(line) {
			t.Errorf("%s in a record: %.100s", line, got)
		}
	}
	// In an EXEC only the budget bounds them.
	if replies := r.Apply(statetest.Commands("ZRANGE z 0 -1", "HKEYS h")...); len(replies[0].Elems) != 12_000 || len(replies[1].Elems) != 12_000 {
		t.Errorf("in an EXEC: %.50s, %.50s", resp.Print(replies[0], 2), resp.Print(replies[1], 2))
	}
	for _, argv := range [][][]byte{members("ZADD", "z", 1, 100_001), members("HSET", "h", 1, 100_001)} {
		if got := resp.Print(r.Run(argv), 2); got != "-ERR the command names more than 100000 elements; send it in parts" {
			t.Errorf("%.100s", got)
		}
	}
	for line, want := range map[string]string{
		"ZRANK z m6001": ":6000", "ZREVRANK z m1": ":11999", "ZCOUNT z 1 11000": ":11000",
		"HLEN h": ":12000", "OBJECT ENCODING h": `"hashtable"`, "OBJECT ENCODING z": `"skiplist"`,
	} {
		if got := r.Show(line); got != want {
			t.Errorf("%s: %s", line, got)
		}
	}
	for _, line := range []string{"ZREMRANGEBYSCORE z 1 1000", "ZREMRANGEBYRANK z -1000 -1"} {
		if got := r.Show(line); got != ":1000" {
			t.Errorf("%s: %s", line, got)
		}
	}
	r.Check(t)
	if got := r.Show("ZREMRANGEBYSCORE z -inf +inf"); got != ":10000" {
		t.Error(got)
	}
	if got := r.Show("DEL h"); got != ":1" {
		t.Error(got)
	}
	r.Check(t)
}

// TestElementSizes stores elements of the greatest size at level 4, and has longer ones refused.
func TestElementSizes(t *testing.T) {
	if testing.Short() {
		t.Skip("it is long, and runs in one goroutine")
	}
	r := statetest.NewRig(t)
	r.State.SetLevel(level.LargeMembers - 1)
	most, value := strings.Repeat("f", 1<<16-1), strings.Repeat("v", 4<<20)
	const tooLong = "-ERR a field of a hash or a member of a sorted set has at most 65535 bytes"
	for _, words := range [][]string{
		{"HSET", "h", most + "f", "v"}, {"HSETNX", "h", most + "f", "v"}, {"HINCRBY", "h", most + "f", "1"}, {"HINCRBYFLOAT", "h", most + "f", "1"},
		{"ZADD", "z", "1", most + "f"}, {"ZINCRBY", "z", "1", most + "f"}, {"ZREM", "z", most + "f"}, {"HDEL", "h", most + "f"},
	} {
		if got := resp.Print(r.Run(statetest.Argv(words...)), 2); got != tooLong {
			t.Errorf("%s: %.100s", words[0], got)
		}
	}
	if got := resp.Print(r.Run(statetest.Argv("HSET", "h", "f", strings.Repeat("v", 16<<20+1))), 2); got != "-ERR string exceeds maximum allowed size (proto-max-bulk-len)" {
		t.Errorf("HSET: %.100s", got)
	}
	if got := r.Show("EXISTS h z"); got != ":0" {
		t.Errorf("a refused element is there: %s", got)
	}
	for _, words := range [][]string{{"HSET", "h", most, value}, {"ZADD", "z", "1", most}, {"HGET", "h", most}, {"HGET", "h", most + "f"}, {"ZSCORE", "z", most + "f"}} {
		if v := r.Run(statetest.Argv(words...)); v.IsErr() {
			t.Errorf("%s: %.100s", words[0], v.Str)
		}
	}
	// The fields that a command names may hold more than it may read.
	for i := range 17 {
		r.Run(statetest.Argv("HSET", "h", fmt.Sprint("f", i), value))
	}
	words := []string{"h"}
	pairs := []string{"HSET", "h"}
	for i := range 17 {
		words = append(words, fmt.Sprint("f", i))
		pairs = append(pairs, fmt.Sprint("f", i), "v")
	}
	const tooMuch = "-ERR the fields that the command names hold more than 64 MiB; name fewer at a time"
	for _, argv := range [][][]byte{statetest.Argv(append([]string{"HMGET"}, words...)...), statetest.Argv(append([]string{"HDEL"}, words...)...), statetest.Argv(pairs...)} {
		if got := resp.Print(r.Run(argv), 2); got != tooMuch {
			t.Errorf("%s: %.100s", argv[0], got)
		}
	}
	if got := r.Show("HLEN h"); got != ":18" {
		t.Error(got)
	}
	r.Check(t)
	// The keys of the elements do not contain the name, so a long one costs nothing.
	long := strings.Repeat("n", 60_000)
	if v := r.Run(members("ZADD", long, 1, 400)); v.Int != 400 {
		t.Errorf("%.100v", v)
	}
}

// TestZSetQueue pops from a sorted set that is a queue. A walk from either end must cross few
// tombstones, however many members were popped. So must the commands that fill and empty a
// small collection again and again.
func TestZSetQueue(t *testing.T) {
	if testing.Short() {
		t.Skip("it is long, and runs in one goroutine")
	}
	r := largeElements(t, 9000)
	for range 80 {
		r.Do("ZPOPMIN z 50")
		r.Do("ZPOPMAX z 50")
	}
	for _, line := range []string{"ZRANGE z 0 0", "ZRANGE z -1 -1", "ZPOPMIN z", "ZPOPMAX z", "ZRANGEBYSCORE z -inf +inf LIMIT 0 1", "ZREMRANGEBYRANK z 0 0"} {
		if n := r.Passed(line); n > 1000 {
			t.Errorf("%s passes %d records", line, n)
		}
	}
	for i := range 3000 {
		r.Do(fmt.Sprintf("ZADD q %d m%d", i, i))
		r.Do("ZPOPMIN q")
		r.Do(fmt.Sprintf("HSET t m%d v", i))
		r.Do(fmt.Sprintf("HDEL t m%d", i))
	}
	for _, line := range []string{"ZADD q 5 a", "ZPOPMIN q", "HSET t a v", "HDEL t a"} {
		if n := r.Passed(line); n > 100 {
			t.Errorf("%s passes %d records", line, n)
		}
	}
	for i := range 1000 { // the same by ZREM, and by rising scores
		r.Do(fmt.Sprintf("ZADD q %d a %d b", i, i))
	}
	if n := r.Passed("ZRANGE q 0 -1"); n > 1000 {
		t.Errorf("ZRANGE passes %d records", n)
	}
	r.Check(t)
}

// Below level 4, all commands of an EXEC share the bound of walked elements. From then on only its budget counts.
func TestWalksOfAnExec(t *testing.T) {
	r := statetest.NewRig(t)
	r.State.SetLevel(3)
	r.Run(members("ZADD", "z", 1, 6000))
	replies := r.Apply(statetest.Commands("ZRANGE z 0 -1", "ZRANGE z 0 -1", "ZCARD z")...)
	if len(replies[0].Elems) != 6000 || !replies[1].IsErr() || replies[2].Int != 6000 {
		t.Errorf("%d members, %.50s, %v", len(replies[0].Elems), resp.Print(replies[1], 2), replies[2])
	}
	r.Run(members("ZADD", "z", 6001, 12_000))
	if got := resp.Print(r.Run(members("ZADD", "z", 1, 10_001)), 2); !strings.Contains(got, "names more than 10000 elements") {
		t.Error(got)
	}
	r.WantShown("ZREMRANGEBYRANK z 0 -2", "more than 10000 elements")
	r.State.SetLevel(4)
	r.WantShown("ZREMRANGEBYRANK z 0 -2", ":11999")
	if got := r.Run(members("ZADD", "many", 1, 100_000)); got.Int != 100_000 {
		t.Error(got)
	}
}

// TestRemoveLargeMembers removes more bytes than one step may. A step stops, and a script pays from its budget.
func TestRemoveLargeMembers(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t)}
	c.State.SetLevel(level.LargeMembers - 1)
	for i := range 600 {
		c.Run(statetest.Argv("ZADD", "z", fmt.Sprint(i), fmt.Sprint(i, strings.Repeat("x", 60_000))))
	}
	const remove = `return redis.call('zremrangebyrank', KEYS[1], 0, ARGV[1])`
	c.WantShown("ZPOPMIN z 300", "16 MiB")
	c.WantShown("_SETTING script-budget 2", "OK")
	c.Want(remove, "1 z 590", "OVERBUDGET")
	c.Want(remove, "1 z 299", ":300")
	c.WantShown("_ZREMRANKS z 0 289", `[:279, "0", "10"]`)
	c.WantShown("ZCARD z", ":21")
}
