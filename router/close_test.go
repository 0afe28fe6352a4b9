package router

import (
	"bufio"
	"bytes"
	"io"
	"log/slog"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/protocol/call"
	"millrace/resp"
)

// dialProducer returns a client in a database, whose user has the rule errors:close and further rules.
func (g *rig) dialProducer(db, rules string) *client {
	g.t.Helper()
	c := g.dialDatabase(db)
	c.wantAll("ACL SETUSER pipe on nopass ~* +@all errors:close "+rules+" => +OK", "AUTH pipe x => +OK")
	return c
}

// wantLast checks the remaining replies of a connection, and its end.
func (c *client) wantLast(replies ...string) {
	c.t.Helper()
	for _, want := range replies {
		if got := c.recv(); got != want {
			c.t.Errorf("got %s, want %s", got, want)
		}
	}
	c.ended()
}

func TestErrorsClose(t *testing.T) {
	for code, f := range map[string]fault{
		"INDOUBT":     {err: call.ErrInDoubt},
		"CLUSTERDOWN": {err: call.ErrStopping},
		"TRYAGAIN":    {err: call.ErrTimeout},
		"OVERLOADED":  {err: call.ErrOverloaded},
		"NOSPACE":     {err: call.ErrNoSpace},
		"FULL":        {reply: errorReply("FULL The stream is full.")},
	} {
		runInBubble(t, code, func(t *testing.T) {
			lines := make(logLines, 2)
			g := newRig(t, 1, func(cfg *Config) {
				cfg.Logger = slog.New(slog.NewTextHandler(lines, nil))
			})
			clients := []*client{g.dialProducer("0", ""), g.dialProducer("1", "")}
			g.cl.setFault(func(string, *call.Call) fault { return f })
			for _, c := range clients {
				c.send("PING", "XADD s * f v", "PING")
				c.wantLast("+PONG")
				if line := <-lines; !strings.Contains(line, `user=pipe error="`+code) {
					t.Errorf("the log has %s", line)
				}
			}
			if got := g.dial().do("XADD s * f v"); !strings.HasPrefix(got, "-"+code) {
				t.Errorf("another user gets %s", got)
			}
			if n := g.r.stats.closedOnError.Load(); n != 2 {
				t.Errorf("%d closes are counted", n)
			}
		})
	}
}

// logLines takes the lines of a log that are about a close in place of an error.
type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("in place of an error")) {
		l <- string(line)
	}
	return len(line), nil
}

func TestErrorsCloseAtAnyDepth(t *testing.T) { onFakeClock(t, testErrorsCloseAtAnyDepth) }

func testErrorsCloseAtAnyDepth(t *testing.T) {
	const full = `redis.error_reply('FULL\32stream')`
	g := newRig(t, 1, nil)
	c := g.dialProducer("0", "")
	c.send("MULTI", "SET k v", "EVAL return("+full+") 1 k", "EXEC")
	c.wantLast("+OK", "+QUEUED", "+QUEUED")
	for _, script := range []string{"return(" + full + ")", "return{'a',false,{redis.error_reply('ERR\\32other')," + full + "}}"} {
		c = g.dialProducer("1", "")
		c.send("EVAL " + script + " 0")
		c.wantLast()
	}

	// Neither an error that would come again nor data that looks like an error closes it.
	c = g.dialProducer("0", "")
	c.raw(resp.AppendCommand(nil, []byte("SET"), []byte("k"), []byte("\r\n-FULL stream\r\n")))
	c.recv()
	for _, line := range []string{"GET k", "MGET k k", "LPUSH k v", "NOSUCH", "MULTI", "INCR k", "EXEC"} {
		c.do(line)
	}
	c.want("PING", "+PONG")
}

// A refusal by the user's own limits closes the connection before the next command is read.
func TestErrorsCloseAtLimits(t *testing.T) { onFakeClock(t, testErrorsCloseAtLimits) }

func testErrorsCloseAtLimits(t *testing.T) {
	g := newRig(t, 1, func(c *Config) { c.DiskUsed = func() int64 { return 71 } })
	admin := g.dial()
	admin.want("SET k v", "+OK")
	c := g.dialProducer("0", "limit:disk=70")
	c.send("GET k", "SET other v", "DEL k")
	c.wantLast(`"v"`)
	admin.want("GET k", `"v"`)

	c = g.dialProducer("0", "")
	c.want("MULTI", "+OK")
	admin.want("ACL SETUSER pipe limit:bytes=1", "+OK")
	c.send("GET k", "EXEC") // the refusal of an EXEC begins with EXECABORT
	c.wantLast("+QUEUED")

	admin.want("ACL SETUSER one on nopass errors:close limit:clients=1", "+OK")
	g.dial().want("AUTH one x", "+OK")
	c = g.dial()
	c.send("AUTH one x", "DEL k")
	c.wantLast()
	admin.want("GET k", `"v"`)
}

// A producer that takes every reply for success, as rsyslog does, loses entries unless its user has the rule.
func TestProducerThatIgnoresErrors(t *testing.T) { onFakeClock(t, testProducerThatIgnoresErrors) }

func testProducerThatIgnoresErrors(t *testing.T) {
	const batch = 20
	for _, rule := range []string{"errors:reply", "errors:close"} {
		g := newRig(t, 1, nil)
		admin := g.dial()
		admin.want("ACL SETUSER default "+rule, "+OK")
		var writes atomic.Int64
		g.cl.setFault(func(_ string, c *call.Call) fault {
			switch {
			case c.Kind == call.Read && c.RequestID != nil:
				return fault{reply: []byte{byte(call.Forgotten)}}
			case c.Kind == call.Write && writes.Add(1) == batch/2:
				return fault{err: call.ErrInDoubt}
			}
			return fault{}
		})
		var lines []string
		for i := range batch {
			lines = append(lines, "SADD lines "+string(rune('a'+i)))
		}
		for err := io.EOF; err != nil; {
			c := g.dial()
			c.send(lines...)
			for range batch {
				if _, err = c.read(); err != nil {
					break
				}
			}
		}
		if got := admin.do("SCARD lines"); (got == ":20") != (rule == "errors:close") {
			t.Errorf("with %s, the set has %s lines", rule, got)
		}
	}
}

func TestErrorsCloseSettlesDoubtsFirst(t *testing.T) {
	onFakeClock(t, testErrorsCloseSettlesDoubtsFirst)
}

func testErrorsCloseSettlesDoubtsFirst(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dialProducer("0", "")
	g.cl.setFault(func(_ string, c *call.Call) fault {
		if c.Kind == call.Write {
			return fault{err: call.ErrInDoubt, done: true}
		}
		return fault{reply: []byte(string(call.Applied) + ":1\r\n")}
	})
	c.want("INCR n", ":1")
}

// Operators are told why a command fails, even if they share the user of a producer.
func TestErrorsCloseSparesOperators(t *testing.T) { onFakeClock(t, testErrorsCloseSparesOperators) }

func testErrorsCloseSparesOperators(t *testing.T) {
	g := newRig(t, 1, func(c *Config) { c.DiskUsed = func() int64 { return 71 } })
	c := g.dial()
	c.wantAll("ACL SETUSER default errors:close limit:disk=70 => +OK")
	nc, err := g.r.Connect(netip.MustParseAddrPort("127.0.0.1:1"), Guest{})
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	console := &client{t: t, nc: nc, vr: resp.NewValueReader(bufio.NewReader(nc), 1<<10), proto: 2}
	console.want("SET k v", "-"+textUserSpace)
	c.wantAll("ACL SETUSER default limit:bytes=1 => +OK", "ACL WHOAMI => \"default\"")
	if got := c.do("ACL WHOAMI"); !strings.HasPrefix(got, "-OVERLOADED") {
		t.Errorf("got %s", got)
	}
}

func TestNewerRulesNeedTheirLevel(t *testing.T) { onFakeClock(t, testNewerRulesNeedTheirLevel) }

func testNewerRulesNeedTheirLevel(t *testing.T) {
	var active atomic.Uint32
	g := newRig(t, 1, func(c *Config) { c.Level = func() uint8 { return uint8(active.Load()) } })
	c := g.dial()
	for _, rule := range []string{"errors:close", "mode:standalone"} {
		active.Store(level.Three)
		c.wantAll("ACL SETUSER u reset "+rule+" => -ERR '"+rule+"' needs feature level 4, and the cluster is at 3: see millrace cluster upgrade",
			"ACL SETUSER u reset errors:reply mode:cluster => +OK")
		active.Store(level.Four)
		c.want("ACL SETUSER u "+rule, "+OK")
		for _, line := range []string{"ACL LIST", "ACL GETUSER u"} {
			if got := c.do(line); !strings.Contains(got, rule) {
				t.Errorf("%s: %s", line, got)
			}
		}
	}
}

// rsyslog would take a lone reply to AUTH for that to its line.
func TestErrorsCloseAnswersAuthWithTheNextCommand(t *testing.T) {
	onFakeClock(t, testErrorsCloseAnswersAuthWithTheNextCommand)
}

func testErrorsCloseAnswersAuthWithTheNextCommand(t *testing.T) {
	g, _ := newFeedRig(t, 1, nil)
	g.dialProducer("0", "&*")
	c := g.dial()
	c.send("AUTH pipe x", "AUTH pipe x", "RPUSH l a", "QUIT")
	c.wantLast("+OK", "+OK", ":1", "+OK")

	c = g.dial()
	c.send("AUTH pipe x", "SUBSCRIBE news")
	if first, second := c.recv(), c.recv(); first != "+OK" || !strings.Contains(second, "subscribe") {
		t.Errorf("got %s and %s", first, second)
	}

	g.cl.setFault(func(string, *call.Call) fault { return fault{reply: errorReply("FULL The list is full.")} })
	c = g.dial()
	c.send("AUTH pipe x", "RPUSH l b")
	c.wantLast()
}

func TestConsoleGetsErrorsInANumberedDatabase(t *testing.T) {
	onFakeClock(t, testConsoleGetsErrorsInANumberedDatabase)
}

func testConsoleGetsErrorsInANumberedDatabase(t *testing.T) {
	g := newRig(t, 1, nil)
	nc, err := g.r.Connect(netip.MustParseAddrPort("127.0.0.1:1"), Guest{})
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	console := &client{t: t, nc: nc, vr: resp.NewValueReader(bufio.NewReader(nc), 1<<10), proto: 2}
	console.want("SELECT 1", "+OK")
	g.cl.setFault(func(string, *call.Call) fault { return fault{err: call.ErrStopping} })
	console.want("LLEN jobs", "-"+textNoLeader)
}
