package lua

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"millrace/resp"
)

// A redisServer is a connection to a redis-server that the test has started.
type redisServer struct {
	t       *testing.T
	conn    net.Conn
	replies *resp.ValueReader
}

// startRedis skips the test without Redis 7.0, whose error texts the package follows.
func startRedis(t *testing.T) *redisServer {
	if testing.Short() {
		t.Skip("starts a process")
	}
	if version, err := exec.Command("redis-server", "--version").Output(); err != nil || !strings.Contains(string(version), "v=7.0.") {
		t.Skip("redis-server 7.0 is not installed")
	}
	dir := t.TempDir()
	socket := filepath.Join(dir, "s")
	cmd := exec.Command("redis-server", "--port", "0", "--unixsocket", socket, "--save", "", "--dir", dir)
	cmd.Env = []string{"LC_ALL=C"} // Redis orders strings by its locale
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		conn, err := net.Dial("unix", socket)
		if err == nil {
			t.Cleanup(func() { conn.Close() })
			r := &redisServer{t, conn, resp.NewValueReader(conn, 0)}
			r.do(byteList("HELLO", "3"))
			return r
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

func (r *redisServer) do(args [][]byte) resp.Value {
	if _, err := r.conn.Write(resp.AppendCommand(nil, args...)); err != nil {
		r.t.Fatal(err)
	}
	reply, err := r.replies.ReadValue()
	if err != nil {
		r.t.Fatalf("%q: %v", args, err)
	}
	return reply
}

// compare runs src on both sides.
func (r *redisServer) compare(src string) {
	want := r.do(append(append(byteList("EVAL", src, fmt.Sprint(len(testKeys))), testKeys...), testArgs...))
	got, err := run(src, &testHost{budget: testBudget})
	if err != nil || resp.Print(got, 3) != resp.Print(want, 3) {
		r.t.Errorf("%s\n  got %s, %v\nRedis %s", src, show(got), err, show(want))
	}
}

func TestExamplesMatchRedis(t *testing.T) {
	r := startRedis(t)
	for _, path := range append(redisFiles(t), "testdata/settings.txt") {
		for _, e := range readExamples(t, path) {
			r.compare(e.src)
		}
	}
}

// A generator writes random scripts.
type generator struct{ *rand.Rand }

func (g generator) pick(choices ...string) string { return choices[g.IntN(len(choices))] }

// text returns a Lua string of up to n pieces.
func (g generator) text(n int, pieces ...string) string {
	var b strings.Builder
	for range g.IntN(n + 1) {
		b.WriteString(g.pick(pieces...))
	}
	return "[====[" + b.String() + "]====]"
}

func (g generator) number() string {
	switch g.IntN(3) {
	case 0:
		return fmt.Sprint(g.IntN(600) - 300)
	case 1:
		return fmt.Sprint(g.Int64() >> g.IntN(63) * int64(1-2*g.IntN(2)))
	}
	return fmt.Sprintf("%.*fe%d", g.IntN(17), g.NormFloat64(), g.IntN(40)-20)
}

func (g generator) pattern() string {
	subject := g.text(8, "a", "a", "b", "1", " ", "(", ")", "-")
	pattern := g.text(6, "a", "b", ".", "%a", "%D", "[ab]", "[^a]", "[", "]", "*", "+", "-", "?", "(", ")", "(a*)", "()", "^", "$", "%1", "%b()", "%f[%w]", "%")
	return fmt.Sprintf("local s,p=%s,%s return {{pcall(string.find,s,p,%d)},{pcall(string.match,s,p)},{pcall(string.gsub,s,p,'<%%1>')}}", subject, pattern, g.IntN(7)-3)
}

func (g generator) format() string {
	directive := "%" + g.pick("", "", "-", "+", " ", "#", "0", "+0") + g.pick("", "1", "12") + g.pick("", ".", ".3", ".17") + g.pick(strings.Split("diuoxXeEfgGs", "")...)
	return fmt.Sprintf("local n=%s return {string.format('%s',n),n..'',cjson.encode(n),cmsgpack.pack(n),bit.tobit(n),struct.pack('>i3ld',n,n,n)}", g.number(), directive)
}

func (g generator) json() string {
	text := g.text(7, "[", "[", "]", "]", `{"k":`, "}", ",", ":", " ", `"a"`, `"`, `\n`, `\u00e9`, "1", "-", "0", ".5", "e2", "x", "true", "null")
	return fmt.Sprintf("local ok,v=pcall(cjson.decode,%s) return {ok and cjson.encode(v) or v,tostring(tonumber(%[1]s))}", text)
}

func (g generator) expression(depth int) string {
	if depth == 0 {
		return g.pick("a", "b", "c", "t[1]", "t.x", "#t", "2", "7", "0.5", "'3'", "f(b)", "(...)")
	}
	x, y := g.expression(g.IntN(depth)), g.expression(g.IntN(depth))
	return fmt.Sprintf(g.pick("%s+%s", "%s- %s", "%s*%s", "(%s)%%9+%s", "(%s<%s and 1 or 2)", "(%s==%s and a or b)", "-f(%s,%s)", "#(%s ..'x'..%s)"), x, y)
}

func (g generator) statements(depth int) string {
	var b strings.Builder
	for range 1 + g.IntN(3) {
		forms := []string{"local %[1]s=%[3]s", "%[1]s=%[3]s", "%[1]s,%[2]s=%[2]s,%[3]s", "local %[2]s,%[1]s=f(%[3]s,%[1]s)", "t[#t+1],t.x=%[3]s,%[1]s",
			"fs[#fs+1]=function() %[1]s=%[1]s+1 return %[2]s end", "t.x=fs[#fs]()"}
		body := ""
		if depth > 0 {
			body = g.statements(depth - 1)
			forms = append(forms, "for %[1]s=1,2 do %[4]s end", "if %[3]s==2 then %[4]s else %[1]s=1 end", "pcall(function(...) %[4]s error() end,%[3]s)",
				"for %[1]s,%[2]s in ipairs{4,5} do %[4]s if a==2 then break end end", "repeat %[4]s until %[1]s")
		}
		fmt.Fprintf(&b, g.pick(forms...)+";", g.pick("a", "b"), "c", g.expression(2), body)
	}
	return b.String()
}

func (g generator) program() string {
	return "local a,b,c,t,fs=1,2,3,{4,x=5},{function() return 0 end} local function f(x,...) return x,6,... end " +
		"local function main(...) " + g.statements(3) + " end main(8) for _,g in ipairs(fs) do t[#t+1]=g() end return table.concat({a,b,c,t.x,unpack(t)},' ')"
}

func TestRandomScriptsMatchRedis(t *testing.T) {
	r, g := startRedis(t), generator{rand.New(rand.NewPCG(1, 2))}
	for i := 0; i < 1000 && !t.Failed(); i++ {
		r.compare(g.pattern())
		r.compare(g.format())
		r.compare(g.json())
		r.compare(g.program())
	}
}
