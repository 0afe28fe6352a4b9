package streams_test

import (
	"crypto/sha1"
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/internal/format/database"
	"millrace/internal/state"
	"millrace/internal/state/keyspace"
	"millrace/internal/state/script"
	"millrace/kv"
	"millrace/resp"
)

// caller sends scripts to a rig, as a router does for a client.
type caller struct {
	*rig
	db      database.Number
	context script.Context
}

// words returns the command for a script, or for a SHA-1. rest has the number of keys, the keys and the arguments.
func (c caller) words(script, rest string) [][]byte {
	bySHA := len(script) == 40 && !strings.Contains(script, " ")
	argv := c.context.Call(argvOf(append([]string{"EVAL", script}, strings.Fields(rest)...)...), bySHA)
	cmd, _ := state.Lookup(argv)
	return c.db.Wrap(c.db.Qualify(&cmd.Command, argv))
}

func (c caller) eval(script, rest string) string {
	c.t.Helper()
	return resp.Print(c.apply(c.words(script, rest))[0], 2)
}

// want fails unless the printed reply contains a text.
func (c caller) want(script, rest, text string) {
	c.t.Helper()
	if got := c.eval(script, rest); !strings.Contains(got, text) {
		c.t.Fatalf("%.200s with %s: %s, want %s", script, rest, got, text)
	}
}

// wantUndone is want for a script that must leave no trace.
func (c caller) wantUndone(script, rest, text string) {
	c.t.Helper()
	before := c.storedRecords()
	c.state.Touched()
	c.want(script, rest, text)
	if after := c.storedRecords(); after != before {
		c.t.Fatalf("%s has changed\n%s\ninto\n%s", script, before, after)
	}
	if names, _ := c.state.Touched(); len(names) > 0 {
		c.t.Fatalf("%s has touched %s", script, names)
	}
}

func (r *rig) wantShown(line, text string) {
	r.t.Helper()
	if got := r.show(line); !strings.Contains(got, text) {
		r.t.Fatalf("%.200s: %s, want %s", line, got, text)
	}
}

func sha(script string) string { return fmt.Sprintf("%x", sha1.Sum([]byte(script))) }

const pcallArgs = `return redis.pcall(unpack(ARGV))`

func TestEvalCommands(t *testing.T) {
	r := newRig(t)
	r.partitioned("{k}parts", 2)
	zero, three := caller{rig: r}, caller{rig: r, db: 3}
	for _, tc := range []struct {
		c          caller
		rest, want string
	}{
		{zero, "1 k SET {k}undeclared 1", "OK"},
		{zero, "1 k GET other", "do not hash to the same slot"},
		{zero, "1 k MSET k 1 other 2", "do not hash to the same slot"},
		{zero, "0 GET k", "do not hash to the same slot"},
		{zero, "1 k EXISTS k", "0"},
		{zero, "0 PING", "PONG"},
		{zero, "0 ECHO hello", "hello"},
		{zero, "0 TIME", `["1000", "0"]`},
		{zero, "0 KEYS *", "asks all shards"},
		{zero, "0 SCAN 0", "asks all shards"},
		{zero, "0 NOSUCH", "Unknown Redis command"},
		{zero, "1 k XGROUP NOSUCH k", "Unknown Redis command"},
		{zero, "1 k XGROUP", "Wrong number of args"},
		{zero, "1 k GET", "Wrong number of args"},
		{zero, "0 select 1", "not allowed from script"},
		{zero, "0 EVAL return 0", "not allowed from script"},
		{zero, "0 FLUSHALL", "not allowed from script"},
		{zero, "1 k XSCHED SET k n EVERY 1s * f v", "not allowed from script"},
		{zero, "1 k _DB 3 GET k", "Unknown Redis command"},
		{zero, "1 k XREAD BLOCK 0 STREAMS k $", "$-1"},
		{zero, "1 k XADD k DELAY 1h30m * f v", "@"},
		{zero, "1 k XADD {k}parts * f v", "cannot use a partitioned stream"},
		{zero, "1 {k}parts XLEN {k}parts", "cannot use a partitioned stream"},
		{three, "0 MSET a 1 b 2", "OK"},
		{three, "0 KEYS a*", `["a"]`},
		{three, "0 SCAN 0 MATCH b", `["0", ["b"]]`},
		{three, "0 DBSIZE", "2"},
		{three, "0 GET {k}undeclared", "$-1"},
		{three, "0 XREADGROUP GROUP g c STREAMS s >", "No such key 's'"},
	} {
		tc.c.want(pcallArgs, tc.rest, tc.want)
	}
	three.want(`return KEYS`, "2 a b", `["a", "b"]`)
	three.want(`redis.call('set', 'c', 1, 'px', 5); redis.call('del', 'a'); local all = redis.call('keys', '*'); table.sort(all); return all`, "0", `["b", "c"]`)
	r.wantShown("GET {millrace-db-3}b", "2")
	zero.want(`return redis.pcall('set', KEYS[1], string.rep('x', 4 * 1024 * 1024))`, "1 k", "more than 4 MiB")
	three.want(`return redis.pcall('get', string.rep('x', 65530))`, "0", "longer than a key may be")
}

func TestEvalCallsNoInternalCommand(t *testing.T) {
	c := caller{rig: newRig(t), db: 1}
	for _, cmd := range state.Commands() {
		if cmd.Name[0] == '_' {
			c.want(pcallArgs, "0 "+cmd.Name+strings.Repeat(" 1", max(cmd.Arity, -cmd.Arity)-1), "Unknown Redis command")
		}
	}
}

func TestEvalErrorKeepsEarlierWrites(t *testing.T) {
	c := caller{rig: newRig(t)}
	c.want(`redis.call('set', KEYS[1], 'x'); redis.call('incr', KEYS[1]); redis.call('del', KEYS[1])`, "1 k", "not an integer")
	c.wantShown("GET k", "x")
}

func TestEvalOverBudgetIsUndone(t *testing.T) {
	c := caller{rig: newRig(t), db: 1}
	var events keyspace.JobEvents
	c.state.CountJobEvents(&events)
	c.want(pcallArgs, "0 SET old 1", "OK")
	const writes = `redis.call('del', 'old'); redis.call('xadd', 's', '*', 'f', 'v'); redis.call('zadd', 'z', 1, 'a') `
	endless := []string{
		`while true do end`,
		`while true do pcall(function() while true do end end) end`,
		`while true do redis.pcall('nosuch') end`,
		`for i = 1, 1e9 do redis.pcall('hset', 'h', i, i) end`,
		`local s = 'x' while true do s = s .. s end`,
	}
	for _, script := range endless {
		c.wantUndone(writes+script, "0", "OVERBUDGET")
	}
	if n := events.Load(keyspace.OverBudget); n != uint64(len(endless)) {
		t.Errorf("%d refusals were counted", n)
	}
	c.wantShown("GET {millrace-db-1}old", "1")
	replies := c.apply(argvOf("SET", "{millrace-db-1}old", "2"), c.words(endless[0], "0"))
	if !strings.HasPrefix(string(replies[0].Str), "OVERBUDGET") {
		t.Errorf("an EXEC answers %v", replies)
	}
	c.wantShown("GET {millrace-db-1}old", "1")
}

// In a script only the budget bounds a walk, and script-budget raises it.
func TestEvalBudgetSetting(t *testing.T) {
	c := caller{rig: newRig(t)}
	const fill = `for i = 1, tonumber(ARGV[1]) do redis.call('zadd', KEYS[1], i, i) end return redis.call('zremrangebyrank', KEYS[1], 0, -1)`
	c.want(fill, "1 z 12000", "12000")
	c.want(fill, "1 z 60000", "OVERBUDGET")
	for _, bad := range []string{"0", "17", "x"} {
		c.wantShown("_SETTING script-budget "+bad, "CONFIG SET failed")
	}
	c.wantShown("_SETTING script-budget 4", "OK")
	c.wantShown("_SETTINGS", `"script-budget", "4"`)
	c.want(fill, "1 z 60000", "60000")

	old := newRig(t)
	old.state.SetLevel(2)
	old.wantShown("_SETTING script-budget 4", "feature level 3")
}

// Without a price for tombstones, these loops would take seconds.
func TestEvalPaysForItsTombstones(t *testing.T) {
	for _, body := range []string{
		`redis.call('set', i, 'v'); redis.call('del', i); redis.call('scan', 0)`,
		`redis.call('hset', 'h', i, 1, 'stays', 1); redis.call('hdel', 'h', i); redis.call('hgetall', 'h')`,
	} {
		c := caller{rig: newRig(t), db: 1}
		c.want("for i = 1, 1000 do "+body+" end return 'done'", "0", "done")
		caller{rig: newRig(t), db: 1}.want("for i = 1, 5000 do "+body+" end", "0", "OVERBUDGET")
	}
}

func TestEvalPaysForOldVersions(t *testing.T) {
	const loop = `for i = 1, ARGV[1] do redis.call('hset', 'h', 'f', i); redis.call('hgetall', 'h') end return 'done'`
	c := caller{rig: newRig(t), db: 1}
	c.want(loop, "0 1000", "done")
	c.want(loop, "0 5000", "OVERBUDGET")
	five := slices.Repeat([][][]byte{c.words(loop, "0 1000")}, 5)
	if got := resp.Print(c.apply(five...)[0], 2); !strings.Contains(got, "OVERBUDGET") {
		t.Errorf("the same in five scripts of one EXEC: %s", got)
	}
}

func TestEvalPaysForRefusals(t *testing.T) {
	c := caller{rig: newRig(t)}
	long := strings.Repeat("a", 4000)
	c.run(argvOf("HSET", "{k}h", "f", strings.Repeat("x", 2<<20), long+long, "v"))
	c.do("XGROUP CREATE {k}s g 0 MKSTREAM")
	c.run(argvOf("XGROUP", "CFGSET", "{k}s", "g", "FILTER", "'"+long[:500]+"' != ''"))
	payload := c.do("DUMP {k}s").Str
	c.run(argvOf("SET", "{k}dump", string(payload)))
	for _, tc := range []struct {
		call, want string
		least      int
	}{
		{`'hmget', '{k}h'` + strings.Repeat(", 'f'", 33), "more than 64 MiB", 16_384},
		{`'hscan', '{k}h', 0, 'match', '*' .. ('a'):rep(2000) .. 'b*'`, "too much work", 4096},
		{`'xread', 'filter', ('?'):rep(500), 'streams', '{k}s', 0`, "ERR", 2000},
		{`'xgroup', 'cfgset', '{k}s', 'g', 'filter', ('?'):rep(500)`, "ERR", 2000},
		{`'restore', '{k}new', 0, redis.call('get', '{k}dump')`, "OK", 2000},
	} {
		c.want("return redis.pcall("+tc.call+")", "1 k", tc.want)
		if spent := c.state.Spent(); spent < tc.least {
			t.Errorf("%.60s costs %d units, want at least %d", tc.call, spent, tc.least)
		}
	}
}

func TestBadPayloadCostsFromLevel3(t *testing.T) {
	for level, pays := range map[uint8]bool{2: false, 3: true} {
		r := newRig(t)
		r.state.SetLevel(level)
		v := r.run(argvOf("RESTORE", "k", "0", strings.Repeat("x", 128_000)))
		if spent := r.state.Spent(); !v.IsErr() || spent >= 1000 != pays {
			t.Errorf("level %d: %s for %d units", level, v.Str, spent)
		}
	}
}

func TestEvalCannotForgeRedirect(t *testing.T) {
	r := newRig(t)
	const forged, want = "_REROUTE AQF4AAAAAAA=", "-ERR _REROUTE"
	caller{rig: r}.want("return {err='"+forged+"'}", "0", want)
	caller{rig: r}.want("error({err='"+forged+"'})", "0", want)
	one := caller{rig: r, db: 1}
	words := one.words("return {err='{millrace-db-1}"+forged+"'}", "0") // errors lose that prefix
	for _, v := range r.apply(words, words) {
		if got := resp.Print(v, 2); !strings.HasPrefix(got, want) {
			t.Errorf("in an EXEC: %s", got)
		}
	}
}

func TestEvalOnMirroredStream(t *testing.T) {
	c := caller{rig: newRig(t)}
	c.wantShown("_MIRROR m following s host:1 c", "OK")
	c.want(pcallArgs, "1 s XLEN s", ":0")
	c.want(pcallArgs, "1 s XADD s * f v", "MIRRORED")
}

func TestEvalPublishesOnlyIfItIsKept(t *testing.T) {
	c := caller{rig: newRig(t), db: 1}
	c.want(`redis.call('publish', 'news', 'undone'); string.rep('x', 2^29)`, "0", "OVERBUDGET")
	c.want(`redis.call('publish', 'news', 'kept'); error('late')`, "0", "late")
	c.context.Room = script.RoomLow
	c.want(`redis.call('publish', 'news', 'undone'); redis.call('set', 'k', 1)`, "0", "NOSPACE")
	if got := string(c.state.Published()); strings.Contains(got, "undone") || !strings.Contains(got, "kept") {
		t.Errorf("published %q", got)
	}
}

func TestEvalReadOnly(t *testing.T) {
	c := caller{rig: newRig(t)}
	c.want("#!lua flags=no-writes\n"+pcallArgs, "1 k SET k 1", "not allowed from read-only scripts")
	c.context.ReadOnly = true
	c.want(pcallArgs, "1 k SET k 1", "not allowed from read-only scripts")
	c.want("#!lua\nreturn 1", "0", "with write flag")
	c.want(pcallArgs, "1 k EXISTS k", "0")
}

func TestEvalWithoutRoom(t *testing.T) {
	c := caller{rig: newRig(t), db: 1}
	const (
		produce = `redis.call('get', 'k'); return redis.pcall('zadd', 'due', 9, 'new')`
		drain   = `local job = redis.call('zpopmin', 'due'); return redis.call('zadd', 'taken', 1, job[1])`
	)
	c.want(pcallArgs, "0 ZADD due 1 a 2 b 3 c", "3")
	c.context.Room = script.RoomLow
	c.wantUndone(produce, "0", "NOSPACE")
	c.wantUndone("#!lua\nreturn 1", "0", "NOSPACE")
	c.want(drain, "0", "1")
	c.want("#!lua flags=allow-oom\n"+produce, "0", "1")
	c.context.Room = script.RoomScarce
	c.wantUndone(drain, "0", "NOSPACE")
	c.wantUndone("#!lua flags=allow-oom\n"+produce, "0", "NOSPACE")
	c.want(pcallArgs, "0 DEL taken", "1")

	c.context = script.Context{}
	call := [][][]byte{argvOf("DEL", "{millrace-db-1}due"), c.words(produce, "0")}
	if v := c.apply(script.WithRoom(call, script.RoomLow)...)[0]; !strings.HasPrefix(string(v.Str), "NOSPACE") {
		t.Errorf("a marked EXEC answers %v", v)
	}
	if got := resp.Print(resp.Array(c.apply(call...)...), 2); got != resp.Print(resp.Array(resp.Int(1), resp.Int(1)), 2) {
		t.Errorf("the call itself was marked, or not undone: %s", got)
	}
}

func TestEvalTouchesAndModifies(t *testing.T) {
	c := caller{rig: newRig(t)}
	c.do("XADD {k}s 1-0 f v")
	before := c.show("_MODIFIED {k}s")
	c.state.Touched()
	c.want(pcallArgs, "1 k XADD {k}s 2-0 f v", "2-0")
	if names, _ := c.state.Touched(); len(names) != 1 || string(names[0]) != "{k}s" || c.show("_MODIFIED {k}s") == before {
		t.Errorf("touched %s; WATCH had %s, and has %s", names, before, c.show("_MODIFIED {k}s"))
	}
}

// A script that needs a cold block is undone, even under pcall, and runs again when the block is loaded.
func TestEvalOnColdEntries(t *testing.T) {
	r := allCold(t, 8, 0)
	words := caller{rig: r.rig}.words(`redis.call('incr', '{s}runs'); return #redis.pcall('xrange', KEYS[1], '-', '+')`, "1 s")
	if v := r.write(words)[0]; r.state.Missed() == nil {
		t.Fatalf("no miss: %v", v)
	}
	if v := r.applyCold(words)[0]; v.Int != 8 {
		t.Errorf("the script answers %v", v)
	}
	r.wantShown("GET {s}runs", `"1"`)
}

// bigScript returns a script of 250 KiB that answers n.
func bigScript(n int) string { return fmt.Sprintf("return %d --%s", n, strings.Repeat("x", 250<<10)) }

func TestStoredScripts(t *testing.T) {
	c := caller{rig: newRig(t)}
	load := func(script string) string { return resp.Print(c.apply(argvOf("_SCRIPTLOAD", script))[0], 2) }
	c.want(sha("return 7"), "0", "NOSCRIPT")
	c.want("return 7", "0", "7")
	c.want(strings.ToUpper(sha("return 7")), "0", "7")
	c.wantUndone("return (", "0", "Error compiling script")
	c.want(bigScript(0), "0", "0")
	load(bigScript(0))
	for n := 1; n <= 20; n++ {
		c.want(bigScript(n), "0", fmt.Sprint(n))
	}
	for n, want := range map[int]string{0: "0", 1: "NOSCRIPT", 5: "NOSCRIPT", 6: "6", 20: "20"} {
		c.want(sha(bigScript(n)), "0", want)
	}
	for n := 101; n <= 115; n++ {
		if got := load(bigScript(n)); !strings.Contains(got, sha(bigScript(n))) {
			t.Fatalf("load %d: %s", n, got)
		}
	}
	if got := load(bigScript(116)); !strings.Contains(got, "FULL") {
		t.Errorf("a load beyond the bound: %s", got)
	}
	c.want(bigScript(116), "0", "116")
	c.want(sha(bigScript(116)), "0", "NOSCRIPT")
	half{c.rig, 0, kv.Slots - 1}.check()

	c.do("SET k v")
	c.do("_FLUSH")
	c.want(sha(bigScript(101)), "0", "101")
	c.do("_SCRIPTFLUSH")
	c.want(sha(bigScript(101)), "0", "NOSCRIPT")
	if records := c.storedRecords(); strings.Contains(records, "script") {
		t.Errorf("left after the flush:\n%.500s", records)
	}
}

func TestSplitCopiesScripts(t *testing.T) {
	whole := half{newRig(t), 0, kv.Slots - 1}
	caller{rig: whole.rig}.want("return 7", "0", "7")
	whole.do("_SETTING script-budget 3")
	left, right := whole.split(kv.Slots / 2)
	for _, h := range []half{left, right} {
		h.check()
		caller{rig: h.rig}.want(sha("return 7"), "0", "7")
		h.wantShown("_SETTINGS", `"script-budget", "3"`)
	}
}

func TestCheckFindsDamagedScripts(t *testing.T) {
	digest := sha1.Sum([]byte("return 7"))
	directory := kv.SystemKey(0, kv.SystemScripts)
	source := slices.Concat(directory, digest[:])
	for name, damage := range map[string]func(b kv.Batch) error{
		"no source":      func(b kv.Batch) error { return b.Delete(source) },
		"another source": func(b kv.Batch) error { return b.Set(source, []byte("return 8")) },
		"no directory":   func(b kv.Batch) error { return b.Delete(directory) },
		"cut directory":  func(b kv.Batch) error { return b.Set(directory, []byte{1, 2, 3}) },
		"budget":         func(b kv.Batch) error { return b.Set(kv.SystemKey(0, kv.SystemScriptBudget), []byte{1, 17}) },
	} {
		c := caller{rig: newRig(t)}
		c.want("return 7", "0", "7")
		if records := c.storedRecords(); !strings.Contains(records, sha("return 7")+" size=8 loaded=false") || !strings.Contains(records, `"return 7"`) {
			t.Fatalf("the dump shows\n%s", records)
		}
		c.commit(damage)
		if state.Check(c.reader(), 0, kv.Slots-1) == nil {
			t.Errorf("%s: not found", name)
		}
	}
}
