package state_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"millrace/internal/kv/pebblekv"
	"millrace/state"
	"millrace/state/statetest"
)

// budgetLines are commands that walk over records, for the state of endsRig.
var budgetLines = []string{
	"XTRIM s MAXLEN 1990", "XTRIM s MAXLEN 500", "XTRIM s MINID 1000000-50", "XADD s MAXLEN 1990 * f v",
	"XADD s MINID 1000000-30 * f v", "XTRIM s MAXLEN 1990 DELREF", "XTRIM s MAXLEN 1990 ACKED",
	"XGROUP DELCONSUMER s g c", "XGROUP SETID s g 0", "XGROUP DESTROY s g",
	"XACK s g 1000000-0 1000000-1 1000000-2 1000000-3", "XDEL s 1000000-0 1000000-1 1000000-2 1000000-3",
	"XCLAIM s g d 0 1000000-0 1000000-1 1000000-2 1000000-3", "XAUTOCLAIM s g d 0 0 COUNT 20",
	"XREADGROUP GROUP g c COUNT 20 STREAMS s 0", "XREADGROUP GROUP g2 c COUNT 20 STREAMS s >",
	"XRANGE s - + COUNT 20", "COPY s t", "RENAME s {s}t", "DEL s", "_FLUSH", "DUMP s",
	"XPENDING s g - + 20", "XPENDING s g IDLE 1 - + 20", "XINFO STREAM s FULL", "MEMORY USAGE s",
	"HDEL h a b", "HSET h c 1", "HGETALL h", "ZREMRANGEBYRANK z 0 20", "ZPOPMIN z 20", "ZADD z 5 m1 6 m2",
	"ZREMRANGEBYSCORE z 0 20", "ZRANGE z 0 20", "ZRANK z m20", "LCS k1 k2", "_KEYS * 10",
	"SUNION m few", "SINTER m m", "SDIFF m few m", "ZMPOP 2 none z MIN COUNT 20",
}

// endsRig is wideRig with more types.
func endsRig(t *testing.T) *statetest.Rig {
	r := wideRig(t)
	r.NowMS += 1000
	r.Do("XGROUP CREATE s g2 0")
	for i := range 30 {
		r.Do(fmt.Sprintf("ZADD z %d m%d", i, i))
		r.Do(fmt.Sprintf("SADD m m%d", i))
	}
	r.Do("SADD few m1 m2")
	r.Do("SET k1 " + strings.Repeat("ab", 50))
	r.Do("SET k2 " + strings.Repeat("ba", 50))
	return r
}

// budgetUnits is the lowered budget of an EXEC in wideRig.
const budgetUnits = 1 << 16

// dryRun applies an EXEC to a state without committing it.
func dryRun(r *statetest.Rig, s *state.State, lines ...string) (refused bool, err error) {
	b := r.DB.NewIndexedBatch()
	defer b.Close()
	_, refusal, err := s.Apply(pebblekv.NewBatch(b), r.NowMS, statetest.Commands(lines...))
	s.Reset()
	return refusal != nil, err
}

// TestBudgetEndsAnywhere lets each budget of an EXEC end at each step of a command. The EXEC is then
// refused. A failure would halt every replica, and halt it again at every start.
func TestBudgetEndsAnywhere(t *testing.T) {
	if testing.Short() {
		t.Skip("it takes long, and runs in one goroutine")
	}
	r := endsRig(t)
	before := dumpState(t, r.DB)
	for _, line := range budgetLines {
		refusals := 0
		for left := 1; left < 300; left += 1 + left/20 {
			for _, budgets := range [][2]int{{left, 0}, {0, 20 * left}} {
				r.State.LowerBudgets(budgets[0], budgets[1])
				refused, err := dryRun(r, r.State, "_DBSIZE", line)
				if err != nil {
					t.Fatalf("%s with the budgets %v: %v", line, budgets, err)
				}
				if refused {
					refusals++
				}
			}
		}
		if refusals == 0 {
			t.Errorf("%s was never refused", line)
		}
	}
	if after := dumpState(t, r.DB); after != before {
		t.Errorf("the state has changed:\n%s", firstDifference(before, after))
	}
}

// TestCachesCostNothing runs commands in random order, and checks that each costs as much on a replica
// without any cache as on one that has run all commands before. Otherwise an EXEC at the end of its
// budget would be done on some replicas and refused on others.
func TestCachesCostNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("it takes long, and runs in one goroutine")
	}
	rng := rand.New(rand.NewPCG(1, 2))
	lines := append([]string{
		"XADD s MAXLEN 1500 * f v", "XADD s MAXLEN 1500 * f v", "XADD s MAXLEN ~ 1000 * f v", "XTRIM s MAXLEN 1200",
		"XADD s * f v", "XADD s * f v", "XADD s * f v", "XREADGROUP GROUP g d COUNT 5 STREAMS s >",
	}, budgetLines...)
	warm := endsRig(t)
	for i := range 600 {
		cmd := statetest.Commands(lines[rng.IntN(len(lines))])
		for range rng.IntN(4) {
			cmd = append(cmd, statetest.Commands(lines[rng.IntN(len(lines))])...)
		}
		if warm.Show("EXISTS s") == ":0" { // a command has removed or renamed it
			warm = endsRig(t)
		}
		cold := state.New(0, 16383)
		cold.LowerBudgets(budgetUnits, 0)
		b := warm.DB.NewIndexedBatch()
		if _, _, err := cold.Apply(pebblekv.NewBatch(b), warm.NowMS, cmd); err != nil {
			t.Fatal(err)
		}
		b.Close()
		warm.Apply(cmd...)
		if cold.Spent() != warm.State.Spent() {
			t.Fatalf("command %d, %s: cold %d units, warm %d", i, cmd, cold.Spent(), warm.State.Spent())
		}
		if c, w := cold.LastCall().Memory, warm.State.LastCall().Memory; c != w {
			t.Fatalf("command %d, %s: cold memory %+v, warm %+v", i, cmd, c, w)
		}
	}
}
