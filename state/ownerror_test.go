package state_test

import (
	"slices"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/base/limit"
	"millrace/internal/format/database"
	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
)

// inOne returns a command as the router sends it for database 1.
func inOne(argv [][]byte) [][]byte {
	const db = database.Number(1)
	cmd, _ := state.Lookup(argv)
	return db.Wrap(db.Qualify(&cmd.Command, argv))
}

func linesInOne(lines ...string) (cmds [][][]byte) {
	for _, argv := range statetest.Commands(lines...) {
		cmds = append(cmds, inOne(argv))
	}
	return cmds
}

// Each command is refused although Redis runs it. The pop before it must be undone, in a script and in an EXEC.
func TestOwnRefusalsUndoTheirCall(t *testing.T) {
	large := strings.Repeat("v", limit.ValueBytes+1)
	many := func(start string) []string {
		return slices.Concat(strings.Fields(start), slices.Repeat([]string{"1"}, 200_002))
	}
	for _, argv := range [][]string{
		{"SET", "k", large}, {"RPUSH", "k", large}, {"SADD", "k", large}, {"ZADD", "k", "1", large}, {"HSET", "k", large, "v"}, {"HSET", "k", "f", large},
		{"SETRANGE", "k", "20000000", "v"}, {"XADD", "full", "*", "f", "v"},
		{"COPY", "jobs", "k", "DB", "2"}, {"SCAN", "0", "MATCH", strings.Repeat("p", 70_000)},
		many("RPUSH k"), many("SADD k"), many("ZADD k"), many("HSET k"), many("MSET"), many("XADD k *"),
	} {
		c := statetest.Caller{Rig: statetest.NewRig(t), DB: 1}
		c.Apply(linesInOne("RPUSH jobs a", "XADD full * f "+strings.Repeat("v", 2000), "XCFGSET full FULL-BYTES 1kb")...)
		c.Apply(linesInOne("XADD full * f v")...)
		calls := map[string][][][]byte{"EXEC": {linesInOne("LPOP jobs")[0], inOne(statetest.Argv(argv...))}}
		if len(argv) < 10 { // unpack takes no more than some thousands
			calls["script"] = [][][]byte{c.Words(`redis.call('lpop', 'jobs'); redis.pcall(unpack(ARGV)); return 1`, "0 "+strings.Join(argv, " "))}
		}
		for name, call := range calls {
			got := resp.Print(resp.Array(c.Apply(call...)...), 2)
			if n := c.Apply(linesInOne("LLEN jobs")...)[0].Int; n != 1 || strings.Contains(got, "-ERR") {
				t.Errorf("%s with %.20q: %.200s, and %d jobs are left", name, argv[:2], got, n)
			}
		}
	}
}

func TestMissingCommandInScript(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t), DB: 1}
	const pop, length = `redis.call('lpop', 'jobs'); `, `return redis.call('llen', 'jobs')`
	c.Want(`return redis.call('rpush', 'jobs', 'a', 'b', 'c')`, "0", ":3")
	c.Want(pop+`redis.call('geoadd', 'k', 1, 1, 'a')`, "0", "-UNDONE The script was undone, because a command was refused: Unknown Redis command called from script: 'geoadd'")
	c.Want(pop+`redis.pcall('select', 2)`, "0", "not allowed from script: 'select'")
	if v := c.Apply(linesInOne("LPOP jobs")[0], c.Words(`redis.pcall('sort', 'k')`, "0")); !strings.HasPrefix(string(v[0].Str), "UNDONE") {
		t.Errorf("an EXEC with such a script: %v", v)
	}
	for _, rest := range []string{
		`redis.call('randomkey')`, `cjson.decode(string.rep('[', 300) .. string.rep(']', 300))`, `cjson.new()`, `redis.acl_check_cmd('get', 'k')`,
		`local function f() return 1 + f() end; f()`, `local t = {}; for i = 1, 300 do t = {t} end; cjson.encode(t)`,
	} {
		c.Want(pop+rest, "0", "-UNDONE")
	}
	c.Want(length, "0", ":3")

	// A script may probe for a command before it writes, and the errors that Redis has keep the writes before them.
	c.Want(`redis.pcall('sort', 'k'); `+pop+length, "0", ":2")
	c.Want(pop+`redis.call('incr', 'jobs')`, "0", "WRONGTYPE")
	c.Want(length, "0", ":1")
}

func TestOwnRefusalsKeepWritesAtLevelFour(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t), DB: 1}
	c.State.SetLevel(level.Four)
	c.Apply(linesInOne("RPUSH jobs a b")...)
	c.Want(`redis.call('lpop', 'jobs'); return redis.pcall('sort', 'k').err .. '.'`, "0", "called from script.")
	c.Apply(linesInOne("LPOP jobs", "SETRANGE k 20000000 v")...)
	c.Want(`return redis.call('llen', 'jobs')`, "0", ":0")
}

// takes counts what a state reports.
type takes struct{ n int }

func (t *takes) Took(database.Number, int) { t.n++ }

func TestTakesAreReported(t *testing.T) {
	for lines, want := range map[string]bool{
		"LPOP l": true, "BRPOP l 0": true, "LMOVE l m LEFT LEFT": true, "ZPOPMIN z": true, "SPOP set": true, "GETDEL k": true,
		"ZREM z a": true, "LREM l 1 a": true, "LRANGE l 0 0; LTRIM l 1 -1": true, "LRANGE l 0 -1; DEL l": true,
		"XREADGROUP GROUP g c NOACK STREAMS s >": true, "XREADGROUP GROUP g c STREAMS s >": false,
		"LPOP none": false, "ZREM z none": false, "DEL l": false, "LTRIM l 1 -1": false, "GET k; RPOP none": false, "RPUSH l c": false,
	} {
		r, seen := statetest.NewRig(t), new(takes)
		r.State.ObserveTakes(seen)
		r.Apply(statetest.Commands("RPUSH l a b", "ZADD z 1 a", "SADD set a", "SET k v", "XADD s * f v", "XGROUP CREATE s g 0")...)
		if r.Apply(statetest.Commands(strings.Split(lines, "; ")...)...); (seen.n == 1) != want {
			t.Errorf("%s: %d takes", lines, seen.n)
		}
	}
	c, seen := statetest.Caller{Rig: statetest.NewRig(t), DB: 1}, new(takes)
	c.State.ObserveTakes(seen)
	c.Apply(linesInOne("RPUSH q a b c", "HSET h f v", "XADD s 1 f v")...)
	for i, line := range []string{"LTRIM q 1 -1", "HDEL h f", "XDEL s 1"} { // each may follow the read of a job
		if c.Apply(linesInOne(line)...); seen.n != i+1 {
			t.Errorf("%s is no take in a numbered database", line)
		}
	}
	if c.Eval(`return #redis.call('lpop', 'q')`, "0"); seen.n != 4 {
		t.Error("a script that pops and answers a number is no take")
	}
	seen.n = 0
	if c.Eval(`return redis.call('rpush', 'l', 'a')`, "0"); seen.n != 0 {
		t.Errorf("a script that pushes: %+v", seen)
	}
	if c.Eval(`local job = redis.call('lpop', 'l'); redis.call('zadd', 'z', 1, job); return job`, "0"); seen.n != 1 {
		t.Errorf("a script that pops: %+v", seen)
	}
}
