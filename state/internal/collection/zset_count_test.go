package collection_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/state/script"
	"millrace/state/statetest"
)

// countInScript runs a ZCOUNT of the key z in a record.
func countInScript(r *statetest.Rig, from, to string) int64 {
	eval := statetest.Argv("EVAL", "return redis.call('ZCOUNT', KEYS[1], ARGV[1], ARGV[2])", "1", "z", from, to)
	return r.Call(true, script.Context{}.Call(eval, false)).Int
}

// addPriorities gives z the members from 0 to n-1, with scores from 0 to priorities-1 in turn.
func addPriorities(r *statetest.Rig, n, priorities int) {
	argv := statetest.Argv("ZADD", "z")
	for i := range n {
		argv = append(argv, fmt.Append(nil, i%priorities), fmt.Append(nil, i))
	}
	r.Run(argv)
}

func TestCountedRangesFollowChanges(t *testing.T) {
	r, rnd := statetest.NewRig(t), rand.New(rand.NewPCG(1, 2))
	addPriorities(r, 1500, 40)
	changes := []string{
		"ZADD z # # # n#", "ZADD z inf # -inf # -0 #", "ZINCRBY z -# #", "ZREM z # n#", "ZPOPMIN z 3", "ZPOPMAX z", "ZREMRANGEBYRANK z 70 72",
		"ZADD z # " + strings.Repeat("x", 70_000), "COPY z {z}y;RENAME {z}y z",
	}
	bound := func() string {
		return []string{"-inf", "+inf", "-0", fmt.Sprint("(", rnd.IntN(40)), fmt.Sprint(rnd.IntN(40))}[min(rnd.IntN(12), 4)]
	}
	for step := range 300 {
		for line := range strings.SplitSeq(changes[rnd.IntN(len(changes))], ";") {
			for strings.Contains(line, "#") {
				line = strings.Replace(line, "#", fmt.Sprint(rnd.IntN(40)), 1)
			}
			r.Do(line)
		}
		from, to := bound(), bound()
		want := int64(len(r.Do("ZRANGEBYSCORE z " + from + " " + to).Elems))
		if plain, scripted := r.Do("ZCOUNT z "+from+" "+to).Int, countInScript(r, from, to); plain != want || scripted != want {
			t.Fatalf("step %d: ZCOUNT %s %s is %d, and %d in a script; want %d", step, from, to, plain, scripted, want)
		}
		if step%10 == 0 {
			r.Check(t)
			r.State.Reset()
		}
	}
	if n := strings.Count(r.Records(), "counted["); n != 32 {
		t.Errorf("%d ranges are kept, want the bound of 32", n)
	}
}

func TestRepeatedCountNeedsNoWalk(t *testing.T) {
	for featureLevel, walks := range map[uint8]bool{level.Four: true, level.CountedRanges: false} {
		r := statetest.NewRig(t)
		r.State.SetLevel(featureLevel)
		addPriorities(r, 4000, 4)
		before := r.Show("_MODIFIED z")
		if countInScript(r, "0", "1"); r.Show("_MODIFIED z") != before {
			t.Error("a ZCOUNT trips WATCH")
		}
		r.Do("ZADD z 1 new")
		if n := countInScript(r, "0", "1"); n != 2001 || (r.State.Spent() > 200) != walks {
			t.Errorf("level %d: %d members for %d units", featureLevel, n, r.State.Spent())
		}
	}
}
