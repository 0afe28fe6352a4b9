package state_test

import (
	"crypto/sha1"
	"fmt"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/format/ownerror"
	"millrace/internal/format/stall"
	"millrace/state/statetest"
)

func TestTrialsHaveASmallBudget(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t), DB: 1}
	c.Want(`for i = 1, 20000 do redis.call('sadd', 'set', i) end return 1`, "0", ":1")
	loop := c.Words(`redis.call('set', 'k', 1) for i = 1, 3e6 do end`, "0")
	for start, call := range map[string][][][]byte{
		"OVERBUDGET The script": {loop},
		"EXECABORT":             linesInOne("SET k 1", "SMEMBERS set"),
		"ERR the command":       linesInOne("SUNIONSTORE k set"),
	} {
		c.State.SetTrial(true)
		got := c.Apply(call...)[0]
		if !strings.HasPrefix(string(got.Str), start) || ownerror.Of(got.Str) != ownerror.Limit || !c.State.Overspent() {
			t.Errorf("on trial: %.100s, want %s", got.Str, start)
		}
		c.Want(`return redis.call('exists', 'k')`, "0", ":0")
		c.State.SetTrial(false)
		if got := c.Apply(call...)[0]; got.IsErr() || c.State.Overspent() {
			t.Errorf("with the whole budget: %s", got.Str)
		}
		c.Apply(linesInOne("DEL k")...)
	}
}

func TestIdentify(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t), DB: 1}
	const source = "return 1"
	sha := fmt.Sprintf("%x", sha1.Sum([]byte(source)))
	of := func(cmds ...[][]byte) stall.Call { return c.State.Identify(cmds) }
	first := of(c.Words(source, "2 a b 10"))
	if want := (stall.Subject{Database: 1, Key: "a", Script: sha, Command: "eval"}); first.Kind != stall.Long || first.Subject != want {
		t.Errorf("a script is %+v", first)
	}
	limited, inTwo := c, c
	limited.Context.LimitMS, inTwo.DB = 5, 2
	for name, tc := range map[string]struct {
		call          stall.Call
		program, keys bool // whether they are those of first
	}{
		"other arguments":     {of(c.Words(source, "2 a b 11")), true, true},
		"by its SHA-1":        {of(c.Words(strings.ToUpper(sha), "2 a b")), true, true},
		"other keys":          {of(c.Words(source, "2 a c 10")), true, false},
		"another script":      {of(c.Words("return 2", "2 a b 10")), false, true},
		"a user with a limit": {of(limited.Words(source, "2 a b 10")), false, true},
		"another database":    {of(inTwo.Words(source, "2 a b 10")), false, false},
	} {
		if (tc.call.Program == first.Program) != tc.program || (tc.call.Keys == first.Keys) != tc.keys {
			t.Errorf("%s: %+v, beside %+v", name, tc.call, first)
		}
	}
	whole, half := of(linesInOne(repeated("LPOP l", 4)...)...), of(linesInOne(repeated("LPOP l", 2)...)...)
	if whole.Subject.Command != "exec" || whole.Program == half.Program || whole.Keys == half.Keys {
		t.Errorf("a transaction is %+v, and its half %+v", whole, half)
	}
	for line, want := range map[string]stall.Kind{"SET k v": stall.Short, "SUNIONSTORE a b": stall.Long, "_SETTING script-budget 9": stall.SetsBudget} {
		if got := of(statetest.Commands(line)...).Kind; got != want {
			t.Errorf("%s is of the kind %d", line, got)
		}
	}
}

// Laravel moves all due jobs in one script, and answers them. A node with an eighth of the memory moves an eighth of 11,000 jobs of 10 kB.
func TestDueJobsCountTwice(t *testing.T) {
	const move = `local due = redis.call('zrangebyscore', 'delayed', '-inf', 1e6)
		redis.call('zremrangebyrank', 'delayed', 0, #due - 1)
		for i = 1, #due, 100 do redis.call('rpush', 'ready', unpack(due, i, math.min(i + 99, #due))) end
		return due`
	const jobs = 11_000 / 8
	c := statetest.Caller{Rig: statetest.NewRig(t), DB: 1}
	c.State.SetLevel(level.Five)
	c.Want(`local p = ('x'):rep(10000) for i = 1, ARGV[1] do redis.call('zadd', 'delayed', i, i .. p, 1e9, 'later') end return 1`, fmt.Sprint("0 ", jobs), ":1")
	c.State.SetMemoryHalvings(3)
	c.Want(move, "0", "OVERBUDGET")
	c.State.SetLevel(level.Six)
	if got := c.Apply(c.Words(move, "0"))[0]; len(got.Elems) != jobs {
		t.Errorf("%d jobs were moved: %s", len(got.Elems), got.Str)
	}
}
