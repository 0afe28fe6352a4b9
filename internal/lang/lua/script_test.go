package lua

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"millrace/resp"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the results and costs in testdata")

// The budgets of a script in tests: a sixteenth of the default units, and an eighth of the default bytes.
const (
	testBudget = 1 << 18
	testMemory = 32 << 20
)

// testHost knows ECHO, PING and the GET of a missing key, unless call replaces them.
type testHost struct {
	budget, spent int
	held          int
	level3        bool
	call          func(args [][]byte) (resp.Value, error)
}

func (h *testHost) Spend(units int) bool {
	h.spent += units
	return h.spent <= h.budget
}

func (h *testHost) Hold(bytes int) bool {
	h.held += bytes
	return h.held <= testMemory
}

func (h *testHost) Call(args [][]byte) (resp.Value, error) {
	if h.call != nil {
		return h.call(args)
	}
	switch name := string(args[0]); {
	case name == "echo" && len(args) == 2:
		return resp.Bulk(args[1]), nil
	case name == "ping":
		return resp.Simple("PONG"), nil
	case name == "get":
		return resp.Null(), nil
	}
	return resp.Err("ERR Unknown Redis command called from script"), nil
}

func byteList(items ...string) [][]byte {
	list := make([][]byte, len(items))
	for i, item := range items {
		list[i] = []byte(item)
	}
	return list
}

var testKeys, testArgs = byteList("k1", "k2"), byteList("a1", "", "3")

// run compiles and runs src. An error of the compiler is a reply.
func run(src string, h *testHost) (resp.Value, error) {
	s, err := Compile([]byte(src))
	if err != nil {
		return resp.Err(err.Error()), nil
	}
	return s.Run(Input{Keys: testKeys, Args: testArgs, Seed: 1, Host: h, Level3: h.level3})
}

var shaInError = regexp.MustCompile(`script: [0-9a-f]{40}`)

// show prints a reply on one line, as a client of RESP3 sees it.
func show(v resp.Value) string {
	var b strings.Builder
	for _, c := range []byte(shaInError.ReplaceAllString(resp.Print(v, 3), "script: SHA")) {
		if c < ' ' || c > '~' {
			fmt.Fprintf(&b, `\x%02x`, c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

// An example is a script of a file in testdata. A line "=> reply" ends it, with the script's
// cost in brackets. Lines that start with "# " are comments.
type example struct {
	comment, src, want string
}

func readExamples(t testing.TB, path string) []example {
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var examples []example
	var e example
	for line := range strings.Lines(string(data)) {
		if want, ok := strings.CutPrefix(line, "=>"); ok {
			e.src, e.want = strings.TrimSuffix(e.src, "\n"), strings.TrimSpace(want)
			examples, e = append(examples, e), example{}
		} else if line == "\n" || strings.HasPrefix(line, "# ") {
			e.comment += line
		} else {
			e.src += line
		}
	}
	return examples
}

// redisFiles returns the files whose replies are those of Redis.
func redisFiles(t testing.TB) []string {
	paths, err := filepath.Glob("testdata/redis/*.txt")
	if err != nil || len(paths) == 0 {
		t.Fatalf("no examples: %v", err)
	}
	return paths
}

// TestExamples pins results and costs. Both are part of the log format, so a rewrite that
// changes either needs a new feature level.
func TestExamples(t *testing.T) {
	both := append(redisFiles(t), "testdata/differences.txt")
	checkExamples(t, true, append(both, "testdata/level3.txt"))
	checkExamples(t, false, []string{"testdata/settings.txt", "testdata/level4.txt"})

	// The files for both levels have the costs of level 3. Those of level 4 are pinned as sums.
	var units, bytes int
	for _, path := range both {
		for _, e := range readExamples(t, path) {
			h := &testHost{budget: testBudget}
			reply, err := run(e.src, h)
			if want := e.want[:strings.LastIndex(e.want, " [")]; err != nil || show(reply) != want {
				t.Errorf("%s: %s\n got %s, %v\nwant %s", path, e.src, show(reply), err, want)
			}
			units, bytes = units+h.spent, bytes+h.held
		}
	}
	if units != 5971 || bytes != 853547 {
		t.Errorf("at level 4, the examples cost %d units and %d bytes", units, bytes)
	}
}

func checkExamples(t *testing.T, level3 bool, paths []string) {
	for _, path := range paths {
		var rewritten strings.Builder
		for _, e := range readExamples(t, path) {
			h := &testHost{budget: testBudget, level3: level3}
			reply, err := run(e.src, h)
			if err != nil {
				t.Errorf("%s: %v", e.src, err)
			}
			got := fmt.Sprintf("%s [%d]", show(reply), h.spent)
			fmt.Fprintf(&rewritten, "%s%s\n=> %s\n", e.comment, e.src, got)
			if got != e.want && !*rewrite {
				t.Errorf("%s, level 3 is %t: %s\n got %s\nwant %s", path, level3, e.src, got, e.want)
			}
		}
		if *rewrite {
			if err := os.WriteFile(path, []byte(rewritten.String()), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestFlags(t *testing.T) {
	for src, want := range map[string]Flags{
		"return 1":                          {},
		"#!lua\n":                           {Declared: true},
		"#!lua flags=\n":                    {Declared: true},
		"#!lua flags=no-writes,allow-oom\n": {Declared: true, NoWrites: true, AllowOOM: true},
		"#!lua flags=allow-stale flags=allow-cross-slot-keys\n": {Declared: true, AllowCrossSlot: true},
	} {
		if s, err := Compile([]byte(src)); err != nil || s.Flags != want {
			t.Errorf("%q: %+v, %v; want %+v", src, s, err, want)
		}
	}
}

func TestRepliesOfCommands(t *testing.T) {
	a, b := resp.BulkString("a"), resp.BulkString("b")
	for _, c := range []struct {
		reply        resp.Value
		resp2, resp3 string // as JSON
	}{
		{resp.Null(), `false`, `null`},
		{resp.NullArray(), `false`, `null`},
		{resp.Int(-7), `-7`, `-7`},
		{resp.OK, `{"ok":"OK"}`, `{"ok":"OK"}`},
		{resp.Array(a, resp.Null(), b), `["a",false,"b"]`, `["a",null,"b"]`},
		{resp.Array(resp.Err("ERR x")), `[{"err":"ERR x"}]`, `[{"err":"ERR x"}]`},
		{resp.Map(a, b), `["a","b"]`, `{"map":{"a":"b"}}`},
		{resp.Pairs(a, b), `[["a","b"]]`, `{"map":{"a":"b"}}`},
		{resp.Tuples(a, resp.Double(1.5)), `["a","1.5"]`, `[["a",{"double":1.5}]]`},
		{resp.Set(a), `["a"]`, `{"set":{"a":true}}`},
		{resp.Bool(true), `1`, `true`},
		{resp.Verbatim("v"), `"v"`, `{"verbatim_string":{"string":"v","format":"txt"}}`},
		{resp.Encoded(2, []byte(":1\r\n$1\r\na\r\n")), `[1,"a"]`, `[1,"a"]`},
		{resp.Raw([]byte("$1\r\na\r\n")), `"a"`, `"a"`},
	} {
		for version, want := range map[int]string{2: c.resp2, 3: c.resp3} {
			h := &testHost{budget: testBudget, call: func([][]byte) (resp.Value, error) { return c.reply, nil }}
			got, err := run(fmt.Sprintf("redis.setresp(%d) return cjson.encode(redis.call('x'))", version), h)
			if err != nil || string(got.Str) != want {
				t.Errorf("%v in RESP%d: %s, %v; want %s", c.reply, version, got.Str, err, want)
			}
		}
	}
}

func TestHostErrorCannotBeCaught(t *testing.T) {
	errDisk, calls := errors.New("disk"), 0
	h := &testHost{budget: testBudget, call: func([][]byte) (resp.Value, error) {
		calls++
		return resp.Value{}, errDisk
	}}
	if _, err := run("xpcall(function() pcall(redis.pcall,'a') end, redis.call) redis.call('b')", h); err != errDisk || calls != 1 {
		t.Errorf("%v after %d calls, want %v after 1", err, calls, errDisk)
	}
}

func TestHostPanicPassesThrough(t *testing.T) {
	defer func() {
		if r := recover(); r != "host" {
			t.Errorf("recovered %v", r)
		}
	}()
	run("pcall(redis.call,'a')", &testHost{budget: testBudget, call: func([][]byte) (resp.Value, error) { panic("host") }})
}

func TestBugBecomesAReply(t *testing.T) {
	bug := nativeValue(func(_ *machine, a args) { _ = a[0] })
	s := &Script{main: nativeValue(func(m *machine, _ args) { m.apply(globals.field("pcall"), bug) }).asFunction()}
	if got, err := s.Run(Input{Host: &testHost{budget: testBudget}}); err != nil || string(got.Str) != errInternal.Error() {
		t.Errorf("%v, %v; want the reply %v", got, err, errInternal)
	}
}

// TestRunsAreIndependent runs a script that changes all it can, on several goroutines.
func TestRunsAreIndependent(t *testing.T) {
	s, err := Compile([]byte(`
		local seen = {tostring({}), math.random(1e6), cjson.encode(math.pi), redis.call('get') == false, #KEYS, _G.KEYS[1]}
		math.randomseed(5) cjson.encode_number_precision(2) redis.setresp(3) KEYS[1] = 'changed' table.insert(KEYS, 1)
		for _, library in pairs(_G) do
			if library ~= KEYS and library ~= ARGV then
				assert(not pcall(rawset, library, 'x', 1) and not pcall(setmetatable, library, {}))
			end
		end
		assert(not pcall(rawset, getmetatable(''), 'x', 1) and not pcall(rawset, getmetatable(_G), 'x', 1))
		return seen`))
	if err != nil {
		t.Fatal(err)
	}
	once := func() string {
		h := &testHost{budget: testBudget}
		reply, err := s.Run(Input{Keys: testKeys, Seed: 7, Host: h})
		if err != nil || reply.IsErr() {
			t.Errorf("%v, %v", reply, err)
		}
		return fmt.Sprint(reply, h.spent)
	}
	want := once()
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for range 20 {
				if got := once(); got != want {
					t.Errorf("got %s, want %s", got, want)
				}
			}
		})
	}
	wg.Wait()
}
