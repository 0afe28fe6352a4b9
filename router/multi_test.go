package router

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/router/internal/encoded"
	"millrace/router/internal/execplan"
)

// multiCases are transactions, in which A and B stand for keys of two shards.
var multiCases = []struct {
	name    string
	lines   []string // command and reply in turn
	records []string // of the shard of A
}{
	{"one slot", []string{
		"MULTI", "+OK", "XADD A 1-1 k v", "+QUEUED", "XLEN A", "+QUEUED", "EXEC", `["1-1", :1]`,
	}, []string{"XADD A 1-1 k v; XLEN A"}},
	{"connection commands in their places", []string{
		"MULTI", "+OK", "PING", "+QUEUED", "XADD A 2-1 k v", "+QUEUED", "ECHO x", "+QUEUED", "XLEN A", "+QUEUED", "EXEC",
		`[+PONG, "2-1", "x", :2]`,
	}, []string{"XADD A 2-1 k v; XLEN A"}},
	{"empty", []string{"MULTI", "+OK", "EXEC", "[]"}, nil},
	{"only connection commands", []string{"MULTI", "+OK", "PING", "+QUEUED", "SELECT 0", "+QUEUED", "EXEC", "[+PONG, +OK]"}, nil},
	{"a single read needs no record", []string{"MULTI", "+OK", "XLEN A", "+QUEUED", "EXEC", "[:2]"}, nil},
	{"only reads need no record", []string{"MULTI", "+OK", "XLEN A", "+QUEUED", "PING", "+QUEUED", "XREAD BLOCK 0 COUNT 1 STREAMS A 0", "+QUEUED", "EXEC",
		`[:2, +PONG, [["A", [["1-1", ["k", "v"]]]]]]`}, nil},
	{"a failing read does not stop the others", []string{"MULTI", "+OK", "GET A", "+QUEUED", "XLEN A", "+QUEUED", "EXEC",
		"[-WRONGTYPE Operation against a key holding the wrong kind of value, :2]"}, nil},
	{"refused by its words", []string{"MULTI", "+OK", "XRANGE A x y", "+QUEUED", "XADD A 3-1 k v", "+QUEUED", "EXEC",
		`[-ERR Invalid stream ID specified as stream command argument, "3-1"]`}, []string{"XADD A 3-1 k v"}},
	{"a failing command does not undo the others", []string{"MULTI", "+OK", "XADD A 3-1 k v", "+QUEUED", "XADD A 4-1 k v", "+QUEUED", "EXEC",
		`[-ERR The ID specified in XADD is equal or smaller than the target stream top item, "4-1"]`},
		[]string{"XADD A 3-1 k v; XADD A 4-1 k v"}},
	{"two slots", []string{"MULTI", "+OK", "XADD A * k v", "+QUEUED", "XLEN B", "+QUEUED", "EXEC",
		"-" + execplan.TextConfined("XLEN") + textUseDatabase, "PING", "+PONG"}, nil},
	{"dead letters in another slot", []string{"MULTI", "+OK", "XGROUP CFGSET orders g DEAD-LETTER orders:dead", "+QUEUED", "EXEC",
		"-" + textCrossSlot + ". Dead letters must be in the slot of their stream: use {orders}:dead",
		"XGROUP CFGSET {shop}:orders g DEAD-LETTER orders:dead",
		"-" + textCrossSlot + ". Dead letters must be in the slot of their stream: use {shop}:orders:dead"}, nil},
	{"two slots in one command", []string{"MULTI", "+OK", "DEL A B", "+QUEUED", "EXEC", "-" + execplan.TextConfined("DEL") + textUseDatabase}, nil},
	{"discard", []string{"MULTI", "+OK", "XADD A * k v", "+QUEUED", "DISCARD", "+OK", "EXEC", "-ERR EXEC without MULTI"}, nil},
	{"discard without multi", []string{"DISCARD", "-ERR DISCARD without MULTI"}, nil},
	{"nested", []string{"MULTI", "+OK", "MULTI", "-ERR MULTI calls can not be nested", "WATCH a", "-ERR WATCH inside MULTI is not allowed",
		"EXEC", "[]"}, nil},
	{"bad command", []string{"MULTI", "+OK", "FOO", "-ERR unknown command 'FOO'", "XADD A * k v", "+QUEUED",
		"EXEC", "-EXECABORT Transaction discarded because of previous errors.", "EXEC", "-ERR EXEC without MULTI"}, nil},
	{"bad arity", []string{"MULTI", "+OK", "XADD A", "-ERR wrong number of arguments for 'xadd' command",
		"EXEC", "-EXECABORT Transaction discarded because of previous errors."}, nil},
	{"BLOCK does not block", []string{"MULTI", "+OK", "XREAD BLOCK 0 STREAMS A $", "+QUEUED", "XADD A 9-1 k v", "+QUEUED", "EXEC",
		`[nilarray, "9-1"]`}, []string{"XREAD BLOCK 0 STREAMS A $; XADD A 9-1 k v"}},
	{"a command to all shards is refused", []string{"MULTI", "+OK", "DBSIZE", "+QUEUED", "XLEN A", "+QUEUED", "EXEC",
		"[-ERR DBSIZE asks all shards and is not allowed in a transaction, :5]"}, nil},
	{"an EXEC with arguments ends the transaction", []string{"MULTI", "+OK", "XADD A * k v", "+QUEUED", "EXEC foo",
		"-EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command",
		"EXEC", "-ERR EXEC without MULTI"}, nil},
	{"a DISCARD with arguments does not end it", []string{"MULTI", "+OK", "DISCARD foo", "-ERR wrong number of arguments for 'discard' command",
		"EXEC", "-EXECABORT Transaction discarded because of previous errors."}, nil},
	{"EXEC with arguments and without MULTI", []string{
		"EXEC foo", "-EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command"}, nil},
	{"a command that Redis refuses in a transaction", []string{"MULTI", "+OK", "SAVE", "-ERR Command not allowed inside a transaction", "PING", "+QUEUED",
		"EXEC", "-EXECABORT Transaction discarded because of previous errors."}, nil},
	{"reset", []string{"MULTI", "+OK", "RESET", "+RESET", "EXEC", "-ERR EXEC without MULTI"}, nil},
	{"help", []string{"MULTI", "+OK", "CLIENT GETNAME", "+QUEUED", "EXEC", "[nil]"}, nil},
	{"unwatch", []string{"UNWATCH", "+OK", "WATCH A", "+OK", "UNWATCH", "+OK", "MULTI", "+OK", "PING", "+QUEUED", "EXEC", "[+PONG]"}, nil},
}

// TestMulti compares the replies of transactions, and the records of the shard of A.
// Each case builds on the data of the cases before it, so all share one bubble.
func TestMulti(t *testing.T) { onFakeClock(t, testMulti) }

func testMulti(t *testing.T) {
	g := newRig(t, 2, nil)
	a, b := g.cl.key(0, 0), g.cl.key(1, 0)
	for _, tc := range multiCases {
		c := g.dial()
		before := len(g.cl.applied(0))
		fill := strings.NewReplacer("A", a, "B", b)
		for i := 0; i < len(tc.lines); i += 2 {
			words := strings.Fields(tc.lines[i])
			for j, w := range words {
				if w == "A" || w == "B" {
					words[j] = fill.Replace(w)
				}
			}
			c.want(strings.Join(words, " "), strings.ReplaceAll(tc.lines[i+1], `"A"`, `"`+a+`"`))
		}
		var want []string
		for _, r := range tc.records {
			words := strings.Fields(r)
			for j, w := range words {
				words[j] = w
				if strings.TrimSuffix(w, ";") == "A" {
					words[j] = fill.Replace(w)
				}
			}
			want = append(want, strings.Join(words, " "))
		}
		if got := g.cl.applied(0)[before:]; fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("records %q, want %q", got, want)
		}
		if t.Failed() {
			t.Fatalf("in the case %q", tc.name)
		}
	}
}

// HELLO runs in its place within a transaction. It cannot change the protocol version there,
// because the shard encodes all replies of the transaction in one version.
func TestMultiHello(t *testing.T) { onFakeClock(t, testMultiHello) }

func testMultiHello(t *testing.T) {
	c := newRig(t, 1, nil).dial()
	for _, line := range []string{"MULTI", "HELLO 2 SETNAME bob", "HELLO 9", "HELLO 3", "CLIENT GETNAME"} {
		c.do(line)
	}
	c.want("EXEC", `[["server", "redis", "version", "8.6.3", "proto", :2, "id", :1, "mode", "cluster", "role", "master", "modules", []], `+
		`-NOPROTO unsupported protocol version, -ERR HELLO cannot change the protocol version in a transaction, "bob"]`)
}

// An EXEC is retried like a single write, and is in doubt like one.
func TestMultiFaults(t *testing.T) { onFakeClock(t, testMultiFaults) }

func testMultiFaults(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	n := 0
	g.cl.setFault(func(string, *call.Call) fault {
		n++
		switch n {
		case 1, 2:
			return fault{err: call.ErrOverloaded}
		case 4:
			return fault{err: call.ErrInDoubt, done: true}
		}
		return fault{}
	})
	// The second transaction is sent after the reply to the first. If both were on their way,
	// the shard could accept the second before the first is repeated, which would then fail.
	for _, tx := range []struct{ add, want string }{
		{"XADD s 1-1 a b", `[+PONG, "1-1"]`},
		{"XADD s 2-1 a b", "-" + textInDoubt},
	} {
		c.send("MULTI", "PING", tx.add, "EXEC")
		for _, want := range []string{"+OK", "+QUEUED", "+QUEUED", tx.want} {
			if got := c.recv(); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	}
}

// Celery stores a message in a MULTI after it has popped it, so a refusal would lose the task.
func TestLargeMulti(t *testing.T) { onFakeClock(t, testLargeMulti) }

func testLargeMulti(t *testing.T) {
	c := newRig(t, 1, func(c *Config) { c.Level = func() uint8 { return level.Three } }).dial()
	for _, tc := range []struct {
		size         int
		queued, want string
	}{
		{4<<20 - 100, "+QUEUED", "[:1, :1]"},
		{4<<20 - 20, "-ERR The transaction is larger than allowed: its commands have more than 4 MiB", "-EXECABORT Transaction discarded because of previous errors."},
	} {
		c.want("MULTI", "+OK")
		c.want("ZADD {q}index 1 tag", "+QUEUED")
		c.want("HSET {q}unacked tag "+strings.Repeat("x", tc.size), tc.queued)
		c.want("EXEC", tc.want)
	}
}

func TestMultiBounds(t *testing.T) { onFakeClock(t, testMultiBounds) }

func testMultiBounds(t *testing.T) {
	g := newRig(t, 1, func(c *Config) { c.Limits.MultiCommands, c.Limits.MultiBytes = 3, 1<<20 })
	c := g.dial()
	const tooMuch = "-ERR The transaction is larger than allowed: "
	const aborted = "-EXECABORT Transaction discarded because of previous errors."
	for _, tc := range []struct {
		name  string
		lines []string
	}{
		{"it has more than 3 commands", []string{"PING", "PING", "PING", "PING"}},
		{"its commands have more than 1 MiB", []string{"ECHO " + strings.Repeat("x", 1<<20-100), "ECHO " + strings.Repeat("x", 100)}},
	} {
		c.want("MULTI", "+OK")
		for i, l := range tc.lines {
			want := "+QUEUED"
			if i == len(tc.lines)-1 {
				want = tooMuch + tc.name
			}
			c.want(l, want)
		}
		c.want("EXEC", aborted)
	}
	if got := "-" + g.r.sizes.multiRefusal(1, 1, maxMultiMemory+1); got != tooMuch+"its commands take more than 96 MiB of memory" {
		t.Error(got)
	}
}

// elements splits an encoded array into its elements, byte for byte.
func TestElements(t *testing.T) {
	for _, tc := range []struct {
		in  string
		raw []string
		err error
	}{
		{"*0\r\n", nil, nil},
		{"*-1\r\n", nil, nil},
		{"_\r\n", nil, nil},
		{"*2\r\n:1\r\n$1\r\na\r\n", []string{":1\r\n", "$1\r\na\r\n"}, nil},
		{"%1\r\n$1\r\nk\r\n*0\r\n", []string{"$1\r\nk\r\n*0\r\n"}, nil},
		{"*1\r\n*2\r\n$1\r\nk\r\n*0\r\n", []string{"*2\r\n$1\r\nk\r\n*0\r\n"}, nil},
		{"*1\r\n-ERR x\r\n", []string{"-ERR x\r\n"}, nil},
		{":1\r\n", nil, fanout.ErrShape},
		{"*2\r\n:1\r\n", nil, fanout.ErrShape},
		{"*1\r\n:1\r\n:2\r\n", nil, fanout.ErrShape},
		{"", nil, fanout.ErrShape},
	} {
		raw, err := encoded.Elements([]byte(tc.in))
		if fmt.Sprintf("%q", raw) != fmt.Sprintf("%q", tc.raw) || !errors.Is(err, tc.err) {
			t.Errorf("%q: %q, %v", tc.in, raw, err)
		}
	}
}

// elements reads any bytes without a panic, and its parts add up to the whole reply.
func FuzzElements(f *testing.F) {
	for _, s := range []string{"*1\r\n*2\r\n$1\r\nk\r\n*0\r\n", "%1\r\n$1\r\nk\r\n*-1\r\n", "*-1\r\n", "_\r\n", "*2\r\n:1\r\n-ERR x\r\n"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		raw, err := encoded.Elements(b)
		if err != nil {
			return
		}
		n := 0
		for _, e := range raw {
			n += len(e)
			encoded.StreamOf(e)
		}
		if _, rest, _ := encoded.OpenArray(b); len(raw) > 0 && n != len(rest) {
			t.Fatalf("%d of %d bytes found", n, len(rest))
		}
	})
}

// Every command of the table may stand in a transaction, beside a write, beside a read and behind
// a WATCH. It is run or refused there; it must neither reach the log if the shard does not know it
// nor put replies out of step.
func TestEveryCommandInMulti(t *testing.T) { onFakeClock(t, testEveryCommandInMulti) }

func testEveryCommandInMulti(t *testing.T) {
	serve := func(_ context.Context, argv [][]byte) resp.Value { return resp.Bulk(bytes.Join(argv, []byte(","))) }
	g := newRig(t, 1, func(c *Config) { c.Operate, c.Debug = serve, serve })
	leave := []string{"quit", "exec", "discard", "multi", "reset", "monitor", "auth", "client|reply", "client|kill", "shutdown"}
	for _, cmd := range g.r.sorted() {
		for _, one := range append(cmd.Subcommands, cmd) {
			if slices.Contains(leave, one.Name) {
				continue
			}
			words := strings.Split(one.Name, "|")
			for len(words) < max(one.Arity, -one.Arity) {
				words = append(words, "k")
			}
			line := strings.Join(words, " ")
			for _, other := range []string{"SET k v", "EXISTS k"} {
				for _, watch := range []bool{false, true} {
					c := g.dial()
					if watch {
						c.want("WATCH k", "+OK")
					}
					c.want("MULTI", "+OK")
					c.want(other, "+QUEUED")
					queued := c.do(line)
					got := c.do("EXEC")
					if alone := strings.HasPrefix(got, "-"+textCrossSlot) || queued != "+QUEUED"; !alone && !strings.HasPrefix(got, "[") || strings.Contains(got, "nternal") {
						t.Errorf("%s with %s, watched %v: %s, then %s", line, other, watch, queued, got)
					}
					c.want("ECHO here", `"here"`)
					c.nc.Close()
				}
			}
		}
	}
}
