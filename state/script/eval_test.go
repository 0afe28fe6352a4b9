package script_test

import (
	"crypto/sha1"
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/state"
	"millrace/state/script"
	"millrace/state/statetest"
)

// wantUndone is want for a script that must leave no trace.
func wantUndone(c statetest.Caller, script, rest, text string) {
	c.T.Helper()
	before := c.Records()
	c.State.Touched()
	c.Want(script, rest, text)
	if after := c.Records(); after != before {
		c.T.Fatalf("%s has changed\n%s\ninto\n%s", script, before, after)
	}
	if names, _ := c.State.Touched(); len(names) > 0 {
		c.T.Fatalf("%s has touched %s", script, names)
	}
}

func sha(script string) string { return fmt.Sprintf("%x", sha1.Sum([]byte(script))) }

const pcallArgs = `return redis.pcall(unpack(ARGV))`

func TestEvalCommands(t *testing.T) {
	r := statetest.NewRig(t)
	zero, three := statetest.Caller{Rig: r}, statetest.Caller{Rig: r, DB: 3}
	for _, tc := range []struct {
		c          statetest.Caller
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
		{three, "0 MSET a 1 b 2", "OK"},
		{three, "0 KEYS a*", `["a"]`},
		{three, "0 SCAN 0 MATCH b", `["0", ["b"]]`},
		{three, "0 DBSIZE", "2"},
		{three, "0 GET {k}undeclared", "$-1"},
		{three, "0 XREADGROUP GROUP g c STREAMS s >", "No such key 's'"},
	} {
		tc.c.Want(pcallArgs, tc.rest, tc.want)
	}
	three.Want(`return KEYS`, "2 a b", `["a", "b"]`)
	three.Want(`redis.call('set', 'c', 1, 'px', 5); redis.call('del', 'a'); local all = redis.call('keys', '*'); table.sort(all); return all`, "0", `["b", "c"]`)
	r.WantShown("GET {millrace-db-3}b", "2")
	zero.Want(`local s = string.rep('x', 2^20) return redis.pcall('mset', KEYS[1]`+strings.Repeat(", s", 17)+`)`, "1 k", "more than 17 MiB")
	three.Want(`return redis.pcall('get', string.rep('x', 65530))`, "0", fmt.Sprint("longer than a key may be: ", keyspace.MaxKeyLen))
}

func TestEvalCallsNoInternalCommand(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t), DB: 1}
	for _, cmd := range state.Commands() {
		if cmd.Name[0] == '_' {
			c.Want(pcallArgs, "0 "+cmd.Name+strings.Repeat(" 1", max(cmd.Arity, -cmd.Arity)-1), "Unknown Redis command")
		}
	}
}

func TestEvalErrorKeepsEarlierWrites(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t)}
	c.Want(`redis.call('set', KEYS[1], 'x'); redis.call('incr', KEYS[1]); redis.call('del', KEYS[1])`, "1 k", "not an integer")
	c.WantShown("GET k", "x")
}

func TestEvalOverBudgetIsUndone(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t), DB: 1}
	var events keyspace.JobEvents
	c.State.CountJobEvents(&events)
	c.Want(pcallArgs, "0 SET old 1", "OK")
	const writes = `redis.call('del', 'old'); redis.call('xadd', 's', '*', 'f', 'v'); redis.call('zadd', 'z', 1, 'a') `
	c.WantShown("_SETTING script-budget 1", "OK")
	endless := []string{
		`while true do end`,
		`while true do pcall(function() while true do end end) end`,
		`while true do redis.pcall('nosuch') end`,
		`for i = 1, 1e9 do redis.pcall('hset', 'h', i, i) end`,
		`local s = 'x' while true do s = s .. s end`,
	}
	for _, script := range endless {
		wantUndone(c, writes+script, "0", "OVERBUDGET")
	}
	if n := events.Load(keyspace.OverBudget); n != uint64(len(endless)) {
		t.Errorf("%d refusals were counted", n)
	}
	c.WantShown("GET {millrace-db-1}old", "1")
	replies := c.Apply(statetest.Argv("SET", "{millrace-db-1}old", "2"), c.Words(endless[0], "0"))
	if !strings.HasPrefix(string(replies[0].Str), "OVERBUDGET") {
		t.Errorf("an EXEC answers %v", replies)
	}
	c.WantShown("GET {millrace-db-1}old", "1")
}

// In a script only the budget bounds a walk, and script-budget raises it.
func TestEvalBudgetSetting(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t)}
	const fill = `for i = 1, tonumber(ARGV[1]) do redis.call('zadd', KEYS[1], i, i) end return redis.call('zremrangebyrank', KEYS[1], 0, -1)`
	c.WantShown("_SETTINGS", `"script-budget", "8"`)
	c.WantShown("_SETTING script-budget 1", "OK")
	c.Want(fill, "1 z 12000", "12000")
	c.Want(fill, "1 z 120000", "OVERBUDGET")
	c.Want(`while true do end`, "0", "OVERBUDGET The script needs more than the work of about 0.6 s, and was undone. "+
		"Let it do less at a time, or raise the parameter script-budget (it is 1, of at most 16). Its SHA-1 is 694a5fe1ddb97a4c6a1bf299d9537c7d3d0f84e7; see millrace script list.")
	c.Want(`return #string.rep('x', 2^25)`, "0", "more than 32 MiB of memory")
	for _, bad := range []string{"0", "17", "x"} {
		c.WantShown("_SETTING script-budget "+bad, "CONFIG SET failed")
	}
	c.WantShown("_SETTING script-budget 4", "OK")
	c.WantShown("_SETTINGS", `"script-budget", "4"`)
	c.Want(fill, "1 z 120000", "120000")
	c.Want(`return #string.rep('x', 2^25)`, "0", ":33554432")

	old := statetest.NewRig(t)
	old.State.SetLevel(2)
	old.WantShown("_SETTING script-budget 4", "feature level 3")
	old.WantShown("_SETTINGS", `"script-budget", "1"`)
	old.WantShown("_SETTINGS UPGRADED", `"script-budget", "8"`)
}

// A user's limit holds for all scripts of a call together, and not for its other commands.
func TestEvalUserLimit(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t), DB: 1, Context: script.Context{LimitMS: 10, ReadOnly: true}}
	const loop = `for i = 1, ARGV[1] do redis.call('exists', 'k' .. i) end return 'done'`
	const refusal = "the work of about 10 ms, and was undone. Let it do less at a time, or raise the user's limit:script"
	c.Want(loop, "0 1000", "done")
	c.Want(loop, "0 2000", refusal)
	once := c.Words(loop, "0 1000")
	if got := resp.Print(c.Apply(once, once)[0], 2); !strings.Contains(got, refusal) {
		t.Errorf("twice in one EXEC: %s", got)
	}
	sets := slices.Repeat([][][]byte{statetest.Argv("SET", "{millrace-db-1}k", "v")}, 20_000)
	if got := resp.Print(c.Apply(append([][][]byte{once}, sets...)...)[0], 2); got != `"done"` {
		t.Errorf("before many commands: %s", got)
	}
}

// The objects of a script count until it ends, and its writes until the call ends. Arguments of commands do not count.
func TestEvalMemory(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t), DB: 1}
	c.WantShown("_SETTING script-budget 1", "OK")
	c.Want(`local s = ('x'):rep(2^20) for i = 1, 40 do redis.call('hexists', 'h', s:sub(1, 1)) redis.pcall('nosuch', s) end return 'done'`, "0", "done")
	for script, want := range map[string]string{
		`return #('x'):rep(2^24)`: ":16777216",
		`for i = 1, 12 do redis.call('rpush', 'l', ('x'):rep(2^20)) end`: "more than 32 MiB of memory",
	} {
		thrice := slices.Repeat([][][]byte{c.Words(script, "0")}, 3)
		if got := resp.Print(c.Apply(thrice...)[2], 2); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", script, got, want)
		}
	}
}

// smallBudget returns a caller at a feature level, with script-budget 1.
func smallBudget(t *testing.T, level uint8) statetest.Caller {
	c := statetest.Caller{Rig: statetest.NewRig(t), DB: 1}
	c.State.SetLevel(level)
	c.WantShown("_SETTING script-budget 1", "OK")
	return c
}

// Without a price for tombstones and old versions, these loops would take seconds.
func TestEvalPaysForItsTombstones(t *testing.T) {
	for _, level := range []uint8{3, 4} {
		for _, body := range []string{
			`redis.call('set', i, 'v'); redis.call('del', i); redis.call('scan', 0)`,
			`redis.call('hset', 'h', i, 1, 'stays', 1); redis.call('hdel', 'h', i); redis.call('hgetall', 'h')`,
			`redis.call('hset', 'h', 'f', i); redis.call('hgetall', 'h')`,
		} {
			loop := "for i = 1, ARGV[1] do " + body + " end return 'done'"
			smallBudget(t, level).Want(loop, "0 1000", "done")
			smallBudget(t, level).Want(loop, "0 5000", "OVERBUDGET")
			c := smallBudget(t, level)
			five := slices.Repeat([][][]byte{c.Words(loop, "0 1000")}, 5)
			if got := resp.Print(c.Apply(five...)[0], 2); !strings.Contains(got, "OVERBUDGET") {
				t.Errorf("level %d, %s in five scripts of one EXEC: %s", level, body, got)
			}
		}
	}
}

// A record pays for the source of a script once, unless its scripts do not fit the cache of compiled ones together.
func TestRecordPaysForSourcesOnce(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t)}
	var calls [][][]byte
	for i := range 8 {
		source := fmt.Sprint("return ", i, " --", strings.Repeat("-", 200_000))
		c.Want(source, "0", fmt.Sprint(":", i))
		calls = append(calls, c.Words(sha(source), "0"))
	}
	c.State.BeginRecord()
	var spent []int
	for _, call := range append(calls, calls...) {
		c.Apply(call)
		spent = append(spent, c.State.Spent()/1000)
	}
	if want := []int{3, 3, 3, 3, 3, 50, 50, 50, 0, 0, 0, 0, 0, 50, 50, 50}; !slices.Equal(spent, want) {
		t.Errorf("thousands of units: %v, want %v", spent, want)
	}
}

func TestEvalPaysForRefusals(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t)}
	long := strings.Repeat("a", 4000)
	c.Run(statetest.Argv("HSET", "{k}h", "f", strings.Repeat("x", 2<<20), long+long, "v"))
	c.Do("XGROUP CREATE {k}s g 0 MKSTREAM")
	c.Run(statetest.Argv("XGROUP", "CFGSET", "{k}s", "g", "FILTER", "'"+long[:500]+"' != ''"))
	payload := c.Do("DUMP {k}s").Str
	c.Run(statetest.Argv("SET", "{k}dump", string(payload)))
	for _, tc := range []struct {
		call, want string
		least      int
	}{
		{`'hmget', '{k}h'` + strings.Repeat(", 'f'", 33), "more than 64 MiB", 16_384},
		{`'hscan', '{k}h', 0, 'match', '*' .. ('a'):rep(2000) .. 'b*'`, "1048576 steps", 4096},
		{`'xread', 'filter', ('?'):rep(500), 'streams', '{k}s', 0`, "ERR", 2000},
		{`'xgroup', 'cfgset', '{k}s', 'g', 'filter', ('?'):rep(500)`, "ERR", 2000},
		{`'restore', '{k}new', 0, redis.call('get', '{k}dump')`, "OK", 2000},
	} {
		c.Want("return redis.pcall("+tc.call+")", "1 k", tc.want)
		if spent := c.State.Spent(); spent < tc.least {
			t.Errorf("%.60s costs %d units, want at least %d", tc.call, spent, tc.least)
		}
	}
}

func TestBadPayloadCostsFromLevel3(t *testing.T) {
	for level, pays := range map[uint8]bool{2: false, 3: true} {
		r := statetest.NewRig(t)
		r.State.SetLevel(level)
		v := r.Run(statetest.Argv("RESTORE", "k", "0", strings.Repeat("x", 128_000)))
		if spent := r.State.Spent(); !v.IsErr() || spent >= 1000 != pays {
			t.Errorf("level %d: %s for %d units", level, v.Str, spent)
		}
	}
}

func TestNegativeZeroFromLevel4(t *testing.T) {
	for level, want := range map[uint8]string{3: `"-0"`, 4: `"0"`} {
		r := statetest.NewRig(t)
		r.State.SetLevel(level)
		statetest.Caller{Rig: r}.Want("return {redis.call('echo', -tonumber(ARGV[1]))}", "0 0", want)
	}
}

// Below the level, a script must get the reply that a replica of the release before computes.
func TestFieldExpiryFromItsLevel(t *testing.T) {
	for active, want := range map[uint8]string{
		level.FieldsHaveNoExpiry - 1: "called from script: 'HTTL'",
		level.FieldsHaveNoExpiry:     "[:-1, :-2]",
	} {
		r := statetest.NewRig(t)
		r.State.SetLevel(active)
		r.Run(statetest.Argv("HSET", "h", "a", "1"))
		statetest.Caller{Rig: r}.Want(pcallArgs, "1 h HTTL h FIELDS 2 a b", want)
	}
}

func TestEvalCannotForgeRedirect(t *testing.T) {
	r := statetest.NewRig(t)
	const forged, want = "_REROUTE AQF4AAAAAAA=", "-ERR _REROUTE"
	statetest.Caller{Rig: r}.Want("return {err='"+forged+"'}", "0", want)
	statetest.Caller{Rig: r}.Want("error({err='"+forged+"'})", "0", want)
	one := statetest.Caller{Rig: r, DB: 1}
	words := one.Words("return {err='{millrace-db-1}"+forged+"'}", "0") // errors lose that prefix
	for _, v := range r.Apply(words, words) {
		if got := resp.Print(v, 2); !strings.HasPrefix(got, want) {
			t.Errorf("in an EXEC: %s", got)
		}
	}
}

func TestEvalOnMirroredStream(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t)}
	c.WantShown("_MIRROR m following s host:1 c", "OK")
	c.Want(pcallArgs, "1 s XLEN s", ":0")
	c.Want(pcallArgs, "1 s XADD s * f v", "MIRRORED")
}

func TestEvalPublishesOnlyIfItIsKept(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t), DB: 1}
	c.Want(`redis.call('publish', 'news', 'undone'); string.rep('x', 2^29)`, "0", "OVERBUDGET")
	c.Want(`redis.call('publish', 'news', 'kept'); error('late')`, "0", "late")
	c.Context.Room = script.RoomLow
	c.Want(`redis.call('publish', 'news', 'undone'); redis.call('set', 'k', 1)`, "0", "NOSPACE")
	if got := string(c.State.Published()); strings.Contains(got, "undone") || !strings.Contains(got, "kept") {
		t.Errorf("published %q", got)
	}
}

func TestEvalReadOnly(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t)}
	c.Want("#!lua flags=no-writes\n"+pcallArgs, "1 k SET k 1", "not allowed from read-only scripts")
	c.Context.ReadOnly = true
	c.Want(pcallArgs, "1 k SET k 1", "not allowed from read-only scripts")
	c.Want("#!lua\nreturn 1", "0", "with write flag")
	c.Want(pcallArgs, "1 k EXISTS k", "0")
}

// An XADD that frees as much as it adds needs no room, and makes none for later writes.
func TestCappedXAddWithoutRoom(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t), DB: 1}
	const capped = `redis.call('xadd', 's', 'MAXLEN', '~', 1, '*', 'f', 'v'); `
	c.Want(capped+"return 7", "0", "7")
	c.Context.Room = script.RoomLow
	c.Want(capped+capped+"return redis.call('xlen', 's')", "0", "1")
	wantUndone(c, capped+"return redis.pcall('xadd', 's', '*', 'f', 'v')", "0", "NOSPACE")
	wantUndone(c, capped+"return redis.call('set', 'k', 'v')", "0", "NOSPACE")
	c.Context.Room = script.RoomScarce
	wantUndone(c, capped, "0", "NOSPACE")
}

func TestEvalWithoutRoom(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t), DB: 1}
	const (
		produce = `redis.call('get', 'k'); return redis.pcall('zadd', 'due', 9, 'new')`
		drain   = `local job = redis.call('zpopmin', 'due'); return redis.call('zadd', 'taken', 1, job[1])`
	)
	c.Want(pcallArgs, "0 ZADD due 1 a 2 b 3 c", "3")
	c.Context.Room = script.RoomLow
	wantUndone(c, produce, "0", "NOSPACE")
	wantUndone(c, "#!lua\nreturn 1", "0", "NOSPACE")
	c.Want(drain, "0", "1")
	c.Want("#!lua flags=allow-oom\n"+produce, "0", "1")
	c.Context.Room = script.RoomScarce
	wantUndone(c, drain, "0", "NOSPACE")
	wantUndone(c, "#!lua flags=allow-oom\n"+produce, "0", "NOSPACE")
	c.Want(pcallArgs, "0 DEL taken", "1")

	c.Context = script.Context{}
	call := [][][]byte{statetest.Argv("DEL", "{millrace-db-1}due"), c.Words(produce, "0")}
	if v := c.Apply(script.WithRoom(call, script.RoomLow)...)[0]; !strings.HasPrefix(string(v.Str), "NOSPACE") {
		t.Errorf("a marked EXEC answers %v", v)
	}
	if got := resp.Print(resp.Array(c.Apply(call...)...), 2); got != resp.Print(resp.Array(resp.Int(1), resp.Int(1)), 2) {
		t.Errorf("the call itself was marked, or not undone: %s", got)
	}
}

func TestEvalTouchesAndModifies(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t)}
	c.Do("XADD {k}s 1-0 f v")
	before := c.Show("_MODIFIED {k}s")
	c.State.Touched()
	c.Want(pcallArgs, "1 k XADD {k}s 2-0 f v", "2-0")
	if names, _ := c.State.Touched(); len(names) != 1 || string(names[0]) != "{k}s" || c.Show("_MODIFIED {k}s") == before {
		t.Errorf("touched %s; WATCH had %s, and has %s", names, before, c.Show("_MODIFIED {k}s"))
	}
}

// bigScript returns a script of 250 KiB that answers n.
func bigScript(n int) string { return fmt.Sprintf("return %d --%s", n, strings.Repeat("x", 250<<10)) }

func TestStoredScripts(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t)}
	load := func(script string) string { return resp.Print(c.Apply(statetest.Argv("_SCRIPTLOAD", script))[0], 2) }
	c.Want(sha("return 7"), "0", "NOSCRIPT")
	c.Want("return 7", "0", "7")
	c.Want(strings.ToUpper(sha("return 7")), "0", "7")
	wantUndone(c, "return (", "0", "Error compiling script")
	c.Want(bigScript(0), "0", "0")
	load(bigScript(0))
	for n := 1; n <= 20; n++ {
		c.Want(bigScript(n), "0", fmt.Sprint(n))
	}
	for n, want := range map[int]string{0: "0", 1: "NOSCRIPT", 5: "NOSCRIPT", 6: "6", 20: "20"} {
		c.Want(sha(bigScript(n)), "0", want)
	}
	for n := 101; n <= 115; n++ {
		if got := load(bigScript(n)); !strings.Contains(got, sha(bigScript(n))) {
			t.Fatalf("load %d: %s", n, got)
		}
	}
	if got := load(bigScript(116)); !strings.Contains(got, "FULL") {
		t.Errorf("a load beyond the bound: %s", got)
	}
	c.Want(bigScript(116), "0", "116")
	c.Want(sha(bigScript(116)), "0", "NOSCRIPT")
	statetest.Shard{Rig: c.Rig, First: 0, Last: kv.Slots - 1}.Check()

	c.Do("SET k v")
	c.Do("_FLUSH")
	c.Want(sha(bigScript(101)), "0", "101")
	c.Do("_SCRIPTFLUSH")
	c.Want(sha(bigScript(101)), "0", "NOSCRIPT")
	if records := c.Records(); strings.Contains(records, "script") {
		t.Errorf("left after the flush:\n%.500s", records)
	}
}

func TestSplitCopiesScripts(t *testing.T) {
	whole := statetest.Shard{Rig: statetest.NewRig(t), First: 0, Last: kv.Slots - 1}
	statetest.Caller{Rig: whole.Rig}.Want("return 7", "0", "7")
	whole.Do("_SETTING script-budget 3")
	left, right := whole.Split(kv.Slots / 2)
	for _, h := range []statetest.Shard{left, right} {
		h.Check()
		statetest.Caller{Rig: h.Rig}.Want(sha("return 7"), "0", "7")
		h.WantShown("_SETTINGS", `"script-budget", "3"`)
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
		c := statetest.Caller{Rig: statetest.NewRig(t)}
		c.Want("return 7", "0", "7")
		if records := c.Records(); !strings.Contains(records, sha("return 7")+" size=8 loaded=false") || !strings.Contains(records, `"return 7"`) {
			t.Fatalf("the dump shows\n%s", records)
		}
		c.Commit(damage)
		if state.Check(c.Reader(), 0, kv.Slots-1) == nil {
			t.Errorf("%s: not found", name)
		}
	}
}

// An EXEC that repeats a script does not fetch it again, but must see that it was removed.
func TestFlushBetweenRunsOfOneScript(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t)}
	c.Want("return 7", "0", ":7")
	run := c.Words(sha("return 7"), "0")
	got := resp.Print(resp.Array(c.Apply(run, run, statetest.Argv("_SCRIPTFLUSH"), run)...), 2)
	if !strings.HasPrefix(got, "[:7, :7, +OK, -NOSCRIPT") {
		t.Error(got)
	}
}

// asynq moves a due job with a push that comes before the removal.
func TestEvalThatRemovesLaterNeedsNoRoom(t *testing.T) {
	const forward = `redis.call('lpush', 'pending', 'a'); return redis.call('zrem', 'due', 'a')`
	for at, want := range map[uint8]string{level.Four: "NOSPACE", level.TakingStopsFirst: ":1"} {
		c := statetest.Caller{Rig: statetest.NewRig(t), DB: 1}
		c.State.SetLevel(at)
		c.Want(pcallArgs, "0 ZADD due 1 a", "1")
		c.Context.Room = script.RoomLow
		c.Want(forward, "0", want)
		wantUndone(c, forward, "0", "NOSPACE")
	}
}

func TestEvalWithoutTakes(t *testing.T) {
	c := statetest.Caller{Rig: statetest.NewRig(t), DB: 1}
	const due = `local job = redis.call('zrange', 'due', 0, 0)[1]; if job then redis.call('zrem', 'due', job) end; `
	c.Context = script.Context{Room: script.RoomLow, NoTakes: true, LimitMS: 100}
	c.Want(due+`return job`, "0", "$-1")
	c.Want("#!lua flags=allow-oom\n"+pcallArgs, "0 ZADD due 1 a", "1")
	wantUndone(c, due+`return job`, "0", "NOSPACE")
	wantUndone(c, `return #redis.call('zpopmin', 'due')`, "0", "NOSPACE")
	wantUndone(c, due+`redis.call('incr', 'taken'); return job`, "0", "NOSPACE")
	c.Want(due+`redis.call('zadd', 'running', 1, job); return job`, "0", `"a"`)
}
