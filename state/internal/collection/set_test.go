package collection_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"millrace/internal/base/level"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
	"millrace/stream/rdb"
)

// fillSet adds the members prefix0 to prefix(n-1) to the set s.
func fillSet(r *statetest.Rig, prefix string, n int) {
	for from := 0; from < n; from += 5000 {
		argv := statetest.Argv("SADD", "s")
		for i := from; i < min(from+5000, n); i++ {
			argv = append(argv, fmt.Append([]byte(prefix), i))
		}
		r.Run(argv)
	}
}

func sortedMembers(v resp.Value) (members []string) {
	for _, e := range v.Elems {
		members = append(members, string(e.Str))
	}
	slices.Sort(members)
	return members
}

// TestSetsAgree runs random writes on a map, on one state, and in other batches on a second one. Both states must pop
// the same members and hold the same bytes, although only the first one serves reads.
func TestSetsAgree(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		first, second := statetest.OpenRig(rt), &statetest.LazyRig{Rig: statetest.OpenRig(rt)}
		defer first.Close()
		defer second.Close()
		model := map[string]bool{}
		for range rapid.IntRange(1, 20).Draw(rt, "length") {
			words := []string{rapid.SampledFrom([]string{"SADD", "SADD", "SREM", "SPOP"}).Draw(rt, "command"), "s"}
			n := rapid.SampledFrom([]int{1, 2, 20, 140}).Draw(rt, "count")
			prefix, from := rapid.SampledFrom([]string{"", "", "m"}).Draw(rt, "prefix"), rapid.IntRange(0, 200).Draw(rt, "from")
			for i := range n {
				words = append(words, fmt.Sprint(prefix, from+i))
			}
			if words[0] == "SPOP" {
				words = []string{"SPOP", "s", fmt.Sprint(n)}
			}
			got, before := first.Run(statetest.Argv(words...)), len(model)
			if other := second.Run(statetest.Argv(words...)); resp.Print(other, 3) != resp.Print(got, 3) {
				rt.Fatalf("%q answers %v, and in a batch %v", words, got, other)
			}
			members, changed, want := words[2:], got.Int, -1
			if words[0] == "SPOP" {
				members, changed, want = sortedMembers(got), int64(len(got.Elems)), min(n, before)
			}
			for _, m := range members {
				if delete(model, m); words[0] == "SADD" {
					model[m] = true
				}
			}
			if changed != int64(max(len(model)-before, before-len(model))) || want >= 0 && changed != int64(want) {
				rt.Fatalf("%q answers %v, and the set goes from %d members to %d", words, got, before, len(model))
			}
			if some := sortedMembers(first.Do(fmt.Sprint("SRANDMEMBER s ", n))); len(slices.Compact(some)) != min(n, len(model)) {
				rt.Fatalf("%d of %d members are %q", n, len(model), some)
			}
			if all := sortedMembers(first.Do("SMEMBERS s")); !slices.Equal(all, slices.Sorted(maps.Keys(model))) {
				rt.Fatalf("the set has %q, and the model %v", all, model)
			}
			if err := state.Check(first.Reader(), 0, kv.Slots-1); err != nil {
				rt.Fatal(err)
			}
		}
		second.Commit()
		statetest.SameRecords(rt, first, second.Rig)
	})
}

// TestSetChances counts how often each member is chosen, while the clock stands still.
func TestSetChances(t *testing.T) {
	for _, c := range []struct {
		members     int
		line        string
		least, most int // of 200 that are expected
	}{
		{10, "SRANDMEMBER s", 150, 250}, {10, "SRANDMEMBER s 3", 150, 250}, {10, "SRANDMEMBER s -30", 150, 250}, {10, "SPOP s 1", 150, 250},
		{200, "SRANDMEMBER s 4", 100, 400}, {200, "SRANDMEMBER s -20", 100, 400},
	} {
		r := statetest.NewRig(t)
		fillSet(r, "m", c.members)
		seen := map[string]int{}
		for n := 0; n < 200*c.members; {
			v := r.Do(c.line)
			if v.Kind == resp.KindBulk {
				v = resp.Array(v)
			}
			for _, m := range sortedMembers(v) {
				seen[m]++
				n++
				if strings.HasPrefix(c.line, "SPOP") {
					r.Do("SADD s " + m)
				}
			}
		}
		counts := slices.Sorted(maps.Values(seen))
		if len(counts) != c.members || counts[0] < c.least || counts[len(counts)-1] > c.most {
			t.Errorf("%s of %d members: %v", c.line, c.members, counts)
		}
	}
}

func TestLargeSet(t *testing.T) {
	const n = 12_000
	r := statetest.NewRig(t)
	r.State.SetLevel(level.LargeMembers - 1)
	fillSet(r, "m", n)
	long := strings.Repeat("x", 1<<16)
	for line, want := range map[string]string{
		"SPOP s 10001":                       "-ERR SPOP takes at most 10000 members of a set at a time",
		"SPOP s 20000":                       "-ERR SPOP takes at most 10000 members of a set at a time",
		"SRANDMEMBER s -9223372036854775807": "-ERR the reply would take more than 128 MiB",
		"SISMEMBER s " + long:                ":0",
	} {
		if got := r.Show(line); !strings.HasPrefix(got, want) {
			t.Errorf("%.40s: %.80s", line, got)
		}
	}
	var scanned []string
	for cursor := "0"; ; {
		v := r.Do("SSCAN s " + cursor + " COUNT 1000")
		scanned = append(scanned, sortedMembers(v.Elems[1])...)
		if cursor = string(v.Elems[0].Str); cursor == "0" {
			break
		}
	}
	slices.Sort(scanned)
	if all := sortedMembers(r.Do("SMEMBERS s")); len(all) != n || !slices.Equal(all, scanned) {
		t.Errorf("SMEMBERS has %d members, and SSCAN %d", len(all), len(scanned))
	}
	if got := r.Show("SCAN 0 TYPE set"); got != `["0", ["s"]]` {
		t.Errorf("SCAN answers %s", got)
	}
	if usage := r.Do("MEMORY USAGE s").Int; usage < 20*n || usage > 40*n {
		t.Errorf("MEMORY USAGE is %d", usage)
	}
	if got := len(r.Do("SRANDMEMBER s 11000").Elems); got != 11_000 {
		t.Errorf("SRANDMEMBER answers %d members", got)
	}
	if got := len(r.Do("SPOP s 10000").Elems); got != 10_000 || r.Show("SCARD s") != ":2000" {
		t.Errorf("SPOP answers %d members, and leaves %s", got, r.Show("SCARD s"))
	}
	if err := state.Check(r.Reader(), 0, kv.Slots-1); err != nil {
		t.Error(err)
	}
}

// Replicas of release 0.2 may store a refusal, so it keeps its words in their records.
func TestRefusalKeepsItsWordsAtLevel3(t *testing.T) {
	r := statetest.NewRig(t)
	r.State.SetLevel(3)
	fillSet(r, "m", 10_001)
	r.WantShown("SPOP s 10001", "the step would go over more than 10000 elements of hashes and sorted sets, or 16 MiB of their keys")
}

// A command that changes no member must not fail an EXEC that watches the set.
func TestSetModifications(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("SADD s a b c")
	for line, modifies := range map[string]bool{"SADD s 1": true, "SREM s x": false, "SPOP s 0": false, "SPOP s": true, "SREM s a b c 1 2": true, "SADD s 2": false} {
		r.Do("SADD s a b c 2")
		before := r.Show("_MODIFIED s")
		r.Do(line)
		if after := r.Show("_MODIFIED s"); (after != before) != modifies {
			t.Errorf("%s: the modification goes from %s to %s", line, before, after)
		}
	}
}

// Release 0.1 refuses the payload of a set, so a record of its level must do so too.
func TestRestoreSetNeedsLevel(t *testing.T) {
	r := statetest.NewRig(t)
	r.State.SetLevel(2)
	if got := r.Restore(rdb.EncodeSet(statetest.Argv("a"), false)); got != "-ERR Bad data format" || r.Show("EXISTS s") != ":0" {
		t.Error(got)
	}
}

// TestDumpSetLive takes sets of each form to a live Redis, and back.
func TestDumpSetLive(t *testing.T) {
	redis := statetest.NewLiveRedis(t)
	for _, members := range []string{"1 -2 32767", "1 -32769", "5 -9223372036854775808 2147483648", "b a 7 01", "a " + strings.Repeat("x", 5000)} {
		r := statetest.NewRig(t)
		r.Do("SADD s " + members)
		want, encoding := sortedMembers(r.Do("SMEMBERS s")), r.Show("OBJECT ENCODING s")
		redis.Do([][]byte{[]byte("RESTORE"), []byte("s"), []byte("0"), r.Do("DUMP s").Str, []byte("REPLACE")})
		if got := sortedMembers(redis.Line("SMEMBERS s")); !slices.Equal(got, want) {
			t.Errorf("Redis has %.20q of %.20q", got, want)
		}
		reply := r.Restore(redis.Line("DUMP s").Str, "REPLACE")
		if got := sortedMembers(r.Do("SMEMBERS s")); reply != "+OK" || !slices.Equal(got, want) || r.Show("OBJECT ENCODING s") != encoding {
			t.Errorf("RESTORE answers %s, and makes %.20q of %.20q", reply, got, want)
		}
	}
}

// A script must get other members from each call, although neither its clock nor the set changes.
func TestRandomMembersInScript(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t)}
	fillSet(c.Rig, "m", 5)
	c.Want(`local seen, n = {}, 0
		for i = 1, 100 do seen[redis.call('srandmember', KEYS[1])] = true end
		for _ in pairs(seen) do n = n + 1 end
		return n`, "1 s", ":5")
}
