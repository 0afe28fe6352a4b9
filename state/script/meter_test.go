package script_test

import (
	"fmt"
	"testing"

	"millrace/state/statetest"
)

// A script that looks at many keys drops unchanged ones from the cache. A key that COPY has written early must stay.
func TestLongScriptKeepsChangedKeys(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t), DB: 1}
	c.Want(`redis.call('hset', 'h', 'f', 'v') redis.call('copy', 'h', 'copy')
		for i = 1, 60000 do redis.call('exists', i) end
		return redis.call('del', 'h')`, "0", ":1")
	c.State.Reset()
	c.Want(`return redis.call('exists', 'h')`, "0", ":0")
	c.Check(t)
}

// The cache of pending entries writes them when it is full, which differs between replicas. That must not show in a cost.
func TestCachedPendingEntriesCostNothing(t *testing.T) {
	const read = `for i = 1, ARGV[2] do redis.call('xreadgroup', 'group', ARGV[1], 'c' .. i % 2, 'count', 1, 'streams', 's', '>') end return 'read'`
	warm := statetest.Caller{Rig: statetest.NewRig(t), DB: 1}
	warm.Want(`for i = 1, 10000 do redis.call('xadd', 's', i .. '-0', 'f', 'v') end
		redis.call('xgroup', 'create', 's', 'a', 0) return redis.call('xgroup', 'create', 's', 'b', 0)`, "0", "OK")
	warm.Want(read, "0 a 10000", "read")
	var costs []string
	for _, c := range []statetest.Caller{{Rig: warm.FromSnapshot(t), DB: 1}, warm} {
		c.Want(read, "0 b 6000", "read")
		costs = append(costs, fmt.Sprint(c.State.Spent(), " units and ", c.State.LastCall().Memory.Held, " bytes"))
	}
	if costs[0] != costs[1] {
		t.Errorf("%s after a snapshot, and %s with the cache", costs[0], costs[1])
	}
}

// Each of these loops needs far more time or memory than its commands suggest.
func TestHiddenCostsCount(t *testing.T) {
	for name, c := range map[string]struct{ script, refusal string }{
		"groups":             {`local name = ('g'):rep(4000) for i = 1, 5000 do redis.call('xgroup', 'create', 's', name .. i, 0, 'mkstream') end`, "memory"},
		"streams":            {`for i = 1, 20000 do redis.call('xadd', i, '*', 'f', 'v') end`, "memory"},
		"copies of a stream": {`redis.call('xadd', 's', '*', 'f', ('v'):rep(1e6)) for i = 1, 40 do redis.call('copy', 's', i) end`, "memory"},
		"range tombstones": {`for i = 1, 34 do for j = 1, 500 do redis.call('hset', 'h', j, 1) end redis.call('del', 'h') end
			redis.call('xadd', 's', '1-0', 'f', 'v')
			for i = 1, 3000 do
				redis.call('hset', 'h', 1, 1, 2, 2) redis.call('del', 'h') redis.call('xsetid', 's', '9-0') redis.call('xsetid', 's', '1-0')
			end`, "either"},
		"old metadata": {`for i = 1, 5000 do redis.call('incr', 'k') redis.call('memory', 'usage', 'k') end for i = 1, 1000 do redis.call('keys', 'k*') end`, "work"},
	} {
		t.Run(name, func(t *testing.T) {
			want := map[string]string{"memory": "more than 32 MiB of memory", "work": "more than the work of about 0.6 s", "either": "OVERBUDGET"}
			smallBudget(t, 4).Want(c.script, "0", want[c.refusal])
		})
	}
}

// An EXEC whose other commands are too much does not blame its script.
func TestRefusalOfExecWithScript(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t)}
	c.State.SetMemoryHalvings(3)
	cmds := [][][]byte{c.Words("return 1", "0")}
	for range 10 {
		cmds = append(cmds, statetest.Argv("SETRANGE", "k", "4000000", "x"))
	}
	if got := string(c.Apply(cmds...)[0].Str); got[:9] != "EXECABORT" {
		t.Error(got)
	}
}
