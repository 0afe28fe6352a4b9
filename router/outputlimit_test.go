package router

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/internal/describe"
)

// client-output-buffer-limit is read and refused as by Redis 7.0.
func TestOutputLimitValues(t *testing.T) { onFakeClock(t, testOutputLimitValues) }

func testOutputLimitValues(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	const name = "client-output-buffer-limit"
	failed := func(why string) string {
		return "-ERR CONFIG SET failed (possibly related to argument '" + name + "') - " + why
	}
	wrongCount := failed("Wrong number of arguments in buffer limit configuration.")
	wrongClass := failed("Invalid client class specified in buffer limit configuration.")
	wrongNumber := failed("Error in hard, soft or soft_seconds setting in buffer limit configuration.")
	for _, test := range []struct{ value, reply, after string }{
		{"normal 1mb 500kb 10", "+OK", "normal 1048576 512000 10 slave 0 0 0 pubsub 0 0 0"},
		{"replica 1 2 3", "+OK", "normal 1048576 512000 10 slave 1 2 3 pubsub 0 0 0"},
		{"slave 1 2 4 PubSub 7 8 9", "+OK", "normal 1048576 512000 10 slave 1 2 4 pubsub 7 8 9"},
		{"normal 5 6 7 normal 8 9 10", "+OK", "normal 8 9 10 slave 1 2 4 pubsub 7 8 9"},
		{"", "+OK", "normal 8 9 10 slave 1 2 4 pubsub 7 8 9"},
		{"normal 1 2", wrongCount, ""},
		{" normal 5 6 7", wrongCount, ""},
		{"normal 5 6 7 foo 8 9 10", wrongClass, ""},
		{"master 1 2 3", wrongClass, ""},
		{"normal 1 2 x", wrongNumber, ""},
		{"normal -1 2 3", wrongNumber, ""},
		{"normal 1 2 -3", wrongNumber, ""},
		{"normal 1xb 2 3", wrongNumber, ""},
		{"normal 1 2 seven", wrongNumber, "normal 8 9 10 slave 1 2 4 pubsub 7 8 9"},
		{"normal 0 0 0", "+OK", "normal 0 0 0 slave 1 2 4 pubsub 7 8 9"},
	} {
		c.raw(resp.AppendCommand(nil, []byte("CONFIG"), []byte("SET"), []byte(name), []byte(test.value)))
		if got := c.recv(); got != test.reply {
			t.Errorf("%q:\n got %s\nwant %s", test.value, got, test.reply)
		}
		if test.after != "" {
			c.want("CONFIG GET "+name, `["`+name+`", "`+test.after+`"]`)
		}
	}
}

// A client is behind for too long if it is above the soft limit all the time.
func TestSoftOutputLimit(t *testing.T) { onFakeClock(t, testSoftOutputLimit) }

func testSoftOutputLimit(t *testing.T) {
	g := newRig(t, 1, nil)
	g.dial().want("PING", "+PONG")
	set, fault := parseOutputLimits("normal 0 100kb 2")
	if fault != "" {
		t.Fatal(fault)
	}
	set(g.r.settings)
	m := &memUsage{budget: g.r.budget}
	for i, step := range []struct {
		at      time.Duration
		waiting int
		tooLong bool
	}{
		{1 * time.Second, 200 << 10, false},
		{3 * time.Second, 100 << 10, false},
		{4 * time.Second, 99 << 10, false}, // it has caught up
		{5 * time.Second, 200 << 10, false},
		{7 * time.Second, 200 << 10, false},
		{7*time.Second + 1, 200 << 10, true},
	} {
		m.outBytes = step.waiting
		if got := m.noteBehind(int64(step.at)); got != step.tooLong {
			t.Errorf("step %d: too long is %v", i, got)
		}
	}
}

// The hard limit is the one that is set, but never above the node's, and never below what the reply to
// a CONFIG SET needs.
func TestHardOutputLimit(t *testing.T) { onFakeClock(t, testHardOutputLimit) }

func testHardOutputLimit(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	for value, want := range map[string]int{
		"normal 1mb 0 0": 1 << 20, "normal 0 0 0": 64 << 20, "normal 1gb 0 0": 64 << 20, "normal 1 0 0": leastOutput,
	} {
		set, _ := parseOutputLimits(value)
		set(g.r.settings)
		if got := g.r.outputHard(); got != want {
			t.Errorf("%s: the limit is %d, want %d", value, got, want)
		}
	}
	set, _ := parseOutputLimits("normal 20kb 0 0")
	set(g.r.settings)
	c.want("ECHO "+strings.Repeat("x", 19<<10), `"`+strings.Repeat("x", 19<<10)+`"`)
	c.want("ECHO "+strings.Repeat("x", 21<<10), "-"+textOutput)
	slot := kv.Slot([]byte("{s}"))
	for i := range 30 {
		c.want(fmt.Sprintf("SET {s}%d%s v", i, strings.Repeat("x", 1000)), "+OK")
	}
	c.want(fmt.Sprintf("CLUSTER GETKEYSINSLOT %d 1000000", slot), "-"+textOutput)
	c.want("PING", "+PONG")
}

// A client that names a command again and again gets an error as soon as the reply is too large, also
// for the replies in a transaction together.
func TestOutputLimitOfNames(t *testing.T) { onFakeClock(t, testOutputLimitOfNames) }

func testOutputLimitOfNames(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	one := len(encode(describe.Docs([]*command.Command{g.r.table["client"]}), 2))
	set, _ := parseOutputLimits(fmt.Sprintf("normal %d 0 0", 3*one))
	set(g.r.settings)
	for _, line := range []string{"COMMAND DOCS client", "COMMAND INFO client client"} {
		if got := c.do(line); strings.HasPrefix(got, "-") {
			t.Errorf("%s: %s", line, got)
		}
		c.want(line+strings.Repeat(" client", 100_000), "-"+textOutput)
	}
	c.want("COMMAND GETKEYSANDFLAGS MGET"+strings.Repeat(" k", 100_000), "-"+textOutput)
	c.want("SCRIPT EXISTS"+strings.Repeat(" k", 100_000), "-"+textOutput)
	for _, watched := range []bool{false, true} {
		if watched {
			c.want("WATCH k", "+OK")
		}
		c.want("MULTI", "+OK")
		for range 4 {
			c.want("COMMAND DOCS client", "+QUEUED")
		}
		c.want("EXEC", "-"+textOutput)
	}
}

// The answers that a call over several shards waits for count together, before there is a reply.
func TestOutputLimitOfAnswers(t *testing.T) { onFakeClock(t, testOutputLimitOfAnswers) }

func testOutputLimitOfAnswers(t *testing.T) {
	g := newRig(t, 2, nil)
	c := g.dial()
	a, b := g.cl.key(0, 0), g.cl.key(1, 0)
	c.want("XADD "+a+" 1-1 f "+strings.Repeat("x", 9<<10), `"1-1"`)
	c.want("XADD "+b+" 1-1 f v", `"1-1"`)
	set, _ := parseOutputLimits("normal 20kb 0 0")
	set(g.r.settings)
	if got := c.do("XREAD BLOCK 1 STREAMS " + a + " " + b + " " + a + " 0 0 0"); strings.HasPrefix(got, "-") {
		t.Errorf("two of 9 KiB: %s", got)
	}
	if got := c.do("XREAD BLOCK 1 STREAMS " + a + " " + b + strings.Repeat(" "+a, 50) + strings.Repeat(" 0", 52)); got[0] == '-' {
		t.Errorf("51 of 9 KiB: %s", got)
	}
	c.want("PING", "+PONG")
	for _, cl := range g.r.clients() {
		cl.pipe.mu.Lock()
		if cl.pipe.mem.gathered != 0 {
			t.Errorf("%d bytes count on", cl.pipe.mem.gathered)
		}
		cl.pipe.mu.Unlock()
	}
}

// A write whose reply is too large was done, all of it, and the error says so.
func TestOutputLimitOfWrites(t *testing.T) { onFakeClock(t, testOutputLimitOfWrites) }

func testOutputLimitOfWrites(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	value := strings.Repeat("x", 9<<10)
	c.want("SET k "+value+value+value, "+OK")
	set, _ := parseOutputLimits("normal 20kb 0 0")
	set(g.r.settings)
	c.want("GET k", "-"+textOutput)
	c.want("GETDEL k", "-"+textUnheard)
	c.want("EXISTS k", ":0")
}

// The router closes a client that stays above the soft limit.
func TestSoftOutputLimitCloses(t *testing.T) { onFakeClock(t, testSoftOutputLimitCloses) }

func testSoftOutputLimitCloses(t *testing.T) {
	g := newRig(t, 2, nil)
	w := g.dial()
	a, b := g.cl.key(0, 0), g.cl.key(1, 0)
	w.want("XADD "+a+" 1-1 f "+strings.Repeat("x", 60<<10), `"1-1"`)
	w.raw(resp.AppendCommand(nil, []byte("CONFIG"), []byte("SET"), []byte("client-output-buffer-limit"), []byte("normal 0 50kb 0")))
	if got := w.recv(); got != "+OK" {
		t.Fatal(got)
	}
	g.cl.move(1, 1)
	w.do("XLEN " + b)
	g.cl.hold(1, true) // the first reply is held up, so that the other waits behind it
	c := g.dial()
	c.send("XLEN "+b, "XRANGE "+a+" - +")
	c.ended()
	g.cl.hold(1, false)
	if n := g.r.stats.outputLimit.Load(); n != 1 {
		t.Errorf("%d clients were closed for their output", n)
	}
}

// The reply of a script passes the default limit, and the next one may wait behind it. A limit that was set holds.
func TestOutputLimitOfScripts(t *testing.T) { onFakeClock(t, testOutputLimitOfScripts) }

func testOutputLimitOfScripts(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	const large = "EVAL return(('x'):rep(7e7)) 0"
	c.send(large, "PING")
	if v, err := c.read(); len(v.Str) != 7e7 {
		t.Errorf("the script answers %.100q: %v", v.Str, err)
	}
	c.recvAll("+PONG")
	set, _ := parseOutputLimits("normal 65mb 0 0")
	set(g.r.settings)
	c.send(large)
	if v, err := c.read(); len(v.Str) != 7e7 {
		t.Errorf("under a raised limit, the script answers %.100q: %v", v.Str, err)
	}
	set, _ = parseOutputLimits("normal 1mb 0 0")
	set(g.r.settings)
	c.want("EVAL return(('x'):rep(2e6)) 0", "-"+textUnheard)
}
