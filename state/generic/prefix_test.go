package generic_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/format/database"
	"millrace/internal/kv/pebblekv"
	"millrace/resp"
	"millrace/state"
	"millrace/state/script"
	"millrace/state/statetest"
)

// inDatabase returns a command as the router sends it for a database.
func inDatabase(db database.Number, args ...string) [][]byte {
	argv := statetest.Argv(args...)
	c, _ := state.Lookup(argv)
	return db.Wrap(db.Qualify(&c.Command, argv))
}

// evalIn returns an EVAL without keys in a database.
func evalIn(db database.Number, source string) [][]byte {
	return db.Wrap(script.Context{}.Call(statetest.Argv("EVAL", source, "0"), false))
}

func sortedNames(v resp.Value) (names []string) {
	for _, e := range v.Elems {
		names = append(names, string(e.Str))
	}
	slices.Sort(names)
	return names
}

// TestPrefixAgainstIndex applies random commands to three states. The one at level 3 walks the whole index, and must find the same keys.
// The two at level 4 differ in their batches and caches, and must agree on order, cost and stored bytes too.
func TestPrefixAgainstIndex(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 2))
	pick := func(from ...string) string { return from[rng.IntN(len(from))] }
	text := func(parts ...string) string {
		s := pick("", "", "", "{t}", "{t}", "{}", "{t", "{millrace-db-1}", "x{millrace-db-1}")
		for range rng.IntN(4) {
			s += pick(parts...)
		}
		return s
	}
	long := strings.Repeat("a", 88) // two of them are near the greatest length that is probed
	name := func() string { return text("a", "b", "*", `\`, "[", "\xff", "\x00", long, long) }
	pattern := func() string {
		return text("a", "b", "*", "?", `\*`, `\\`, `\`, `\a`, `\[`, "[ab]", "[", "\xff", long) + pick("*", "*", "")
	}
	index, one, many := statetest.NewRig(t), statetest.NewRig(t), &statetest.LazyRig{Rig: statetest.OpenRig(t)}
	defer many.Close()
	index.State.SetLevel(level.Three)
	found := 0
	for range 2000 {
		db, key := database.Number(rng.IntN(2)), name()
		argv := inDatabase(db, "_KEYS", pattern(), "1000")
		switch rng.IntN(12) {
		case 0, 1:
			argv = inDatabase(db, "SET", key, "v", "PX", pick("300", "100000"))
		case 2:
			argv = inDatabase(db, "XADD", key, "*", "f", "v")
		case 3:
			argv = inDatabase(db, "DEL", key)
		case 4:
			argv = inDatabase(1, "RENAME", key, name())
		}
		want, got, batched := index.Call(true, argv), one.Call(true, argv), many.Run(argv)
		if !slices.Equal(sortedNames(got), sortedNames(want)) || got.IsErr() != want.IsErr() {
			t.Fatalf("%q answers %q, and by the index %q", argv, sortedNames(got), sortedNames(want))
		}
		if a, b := resp.Print(got, 2), resp.Print(batched, 2); a != b || one.State.Spent() != many.State.Spent() {
			t.Fatalf("%q answers %s for %d units, and in a batch %s for %d", argv, a, one.State.Spent(), b, many.State.Spent())
		}
		if found += len(got.Elems); len(got.Elems) > 0 && resp.Print(one.Call(false, argv), 2) != resp.Print(got, 2) {
			t.Fatalf("%q answers otherwise on a view", argv)
		}
		index.NowMS, one.NowMS, many.NowMS = one.NowMS+1, one.NowMS+1, one.NowMS+1
		if rng.IntN(200) == 0 {
			many.Commit()
			one.State.Reset()
		}
	}
	many.Commit()
	statetest.SameRecords(t, one, many.Rig)
	one.Check(t)
	if found < 2000 {
		t.Errorf("the patterns have matched only %d keys", found)
	}
}

func TestPrefixSeesWritesOfItsScript(t *testing.T) {
	r := statetest.NewRig(t)
	r.Apply(inDatabase(1, "MSET", "p:old", "v", "p:deleted", "v", "p:moved", "v", "q", "v"))
	got := r.Call(true, evalIn(1, `
		redis.call('sadd', 'p:new', 'm')
		redis.call('del', 'p:deleted')
		local first = redis.call('keys', 'p:*')
		redis.call('rename', 'p:new', 'p:newer')
		redis.call('rename', 'p:moved', 'r')
		redis.call('rename', 'q', 'p:q')
		return {first, redis.call('keys', 'p:*')}`))
	if want := `[["p:new", "p:old", "p:moved"], ["p:q", "p:old", "p:newer"]]`; resp.Print(got, 2) != want {
		t.Errorf("got %s, want %s", resp.Print(got, 2), want)
	}
	r.Check(t)
}

// changeJobs runs MSET or DEL for n jobs of database 1.
func changeJobs(r *statetest.Rig, cmd string, n int) {
	for from := 0; from < n; from += 1000 {
		args := []string{cmd}
		for i := from; i < from+1000; i++ {
			if args = append(args, fmt.Sprint("job:", i)); cmd == "MSET" {
				args = append(args, "v")
			}
		}
		r.Apply(inDatabase(1, args...))
	}
}

// checkUpkeep runs KEYS 30 times in a script, as Dramatiq does. Neither its units nor Pebble's steps may grow with other keys, live or deleted.
func checkUpkeep(t *testing.T, jobs int) {
	r := statetest.NewLargeRig(t)
	r.Apply(inDatabase(1, "MSET", "held.7.a", "v", "held.7.queue", "v", "held.30.a", "v"))
	upkeep := evalIn(1, `local n = 0 for i = 1, 30 do n = n + #redis.call('keys', 'held.' .. i .. '.*') end return n`)
	cost := func() [2]int {
		ops, _ := r.WorksOn(upkeep)
		if got := r.Call(true, upkeep); got.Int != 3 {
			t.Fatalf("the script answers %s", resp.Print(got, 2))
		}
		return [2]int{ops, r.State.Spent()}
	}
	r.Apply(upkeep) // stores the script
	alone := cost()
	for _, cmd := range []string{"MSET", "DEL"} {
		changeJobs(r, cmd, jobs)
		if got := cost(); got[0] > alone[0]+100 || got[1] != alone[1] {
			t.Errorf("after %s of %d keys, the operations and units are %v; before, they were %v", cmd, jobs, got, alone)
		}
		if got := r.Call(false, inDatabase(1, "_KEYS", "held.7*", "2")); len(got.Elems) != 2 {
			t.Errorf("after %s, a read answers %s", cmd, resp.Print(got, 2))
		}
	}
	if got := r.Call(false, inDatabase(1, "_KEYS", "held*", "2")); !strings.Contains(string(got.Str), "more than 2 of them") {
		t.Errorf("a read beyond its limit answers %s", resp.Print(got, 2))
	}
}

func TestPrefixCostsOnlyItsKeys(t *testing.T) { checkUpkeep(t, 3000) }

func TestKeysAmongAMillion(t *testing.T) {
	if testing.Short() {
		t.Skip("it needs a million keys")
	}
	checkUpkeep(t, 1_000_000)

	// A long walk leaves the place of a small read, and succeeds as a large one.
	r := statetest.NewLargeRig(t)
	changeJobs(r, "MSET", 101_000)
	for _, pattern := range []string{"job:*x", "*x"} {
		for _, within := range []int{512 << 10, 64 << 20} {
			replies, _, taken, err := r.State.ReadWithin(pebblekv.Reader{R: r.DB}, r.NowMS, [][][]byte{inDatabase(1, "_KEYS", pattern, "200000")}, within, nil)
			if ended := taken == math.MaxInt; err != nil || ended != (within < 1<<20) || !ended && replies[0].IsErr() {
				t.Errorf("%s within %d bytes: %v, %d bytes, error %v", pattern, within, replies, taken, err)
			}
		}
	}
}

// A script that deletes keys makes its later walks longer, and pays for that.
func TestPrefixPaysForTombstonesOfItsCall(t *testing.T) {
	r := statetest.NewRig(t)
	spent := func(last string) int {
		r.Apply(evalIn(1, `redis.call('set', 'q', 1) for i = 1, 2000 do redis.call('set', 'p' .. i, 1) redis.call('del', 'p' .. i) end `+last))
		return r.State.Spent()
	}
	const walk = `redis.call('keys', 'p*')`
	r.Apply(evalIn(1, walk))
	alone := r.State.Spent()
	if after := spent(walk) - spent(""); after < alone+200 {
		t.Errorf("KEYS costs %d units after 2,000 deletions, and %d without", after, alone)
	}
}

// The metadata of the empty name has the shortest key of all records.
func TestEmptyNameIsNoDamage(t *testing.T) {
	r := statetest.NewRig(t)
	r.Apply(statetest.Argv("SET", "", "v"))
	r.Check(t)
	if records := r.Records(); !strings.Contains(records, `head slot=0 "": `) || strings.Contains(records, "stream: ") {
		t.Error(records)
	}
}
