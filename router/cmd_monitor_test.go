package router

import (
	"strings"
	"testing"

	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
)

// A client may act on the OK at once, so the monitor must be listed by then.
func TestMonitorIsListedBeforeReply(t *testing.T) {
	var m monitors
	p, listed := new(pipeline), false
	m.add(p, func(ok bool) { listed = ok && m.has(p) })
	if !listed {
		t.Error("the reply came before the monitor was listed")
	}
}

// A client would take a line before the OK, or after the reply to RESET, for the reply to a command.
func TestMonitorLinesStayBetweenReplies(t *testing.T) {
	onFakeClock(t, testMonitorLinesStayBetweenReplies)
}

func testMonitorLinesStayBetweenReplies(t *testing.T) {
	g := newRig(t, 1, nil)
	m, c := g.dial(), g.dial()
	echo := "ECHO " + strings.Repeat("\x01", 16<<10) // its line takes long to quote
	for range 50 {
		c.send(echo, echo)
		if got := m.do("MONITOR"); got != "+OK" {
			t.Fatalf("MONITOR: got %.60s", got)
		}
		c.send(echo, echo)
		lines := 0
		for got := m.do("RESET"); got != "+RESET"; got = m.recv() {
			lines++
		}
		if lines == 0 {
			t.Fatal("not even RESET was shown")
		}
		for range 4 {
			c.recv()
		}
		if got := m.do("PING"); got != "+PONG" {
			t.Fatalf("PING after RESET: got %.60s", got)
		}
	}
}

// The user loses the permission after MONITOR was checked, and before it runs.
func TestMonitorRevokedAtStart(t *testing.T) { onFakeClock(t, testMonitorRevokedAtStart) }

func testMonitorRevokedAtStart(t *testing.T) {
	checked, revoked := make(chan struct{}), make(chan struct{})
	g := newRig(t, 1, func(c *Config) {
		c.Trace = func(cmd *command.Command, _ [][]byte) *call.Span {
			if cmd.Name == "monitor" {
				close(checked)
				select {
				case <-revoked:
				case <-t.Context().Done():
				}
			}
			return nil
		}
	})
	admin, joe := g.dial(), g.dial()
	admin.want("ACL SETUSER joe on nopass ~* +@all", "+OK")
	joe.want("AUTH joe x", "+OK")
	joe.send("MONITOR")
	eventually(t, "MONITOR is checked", func() bool { return isClosed(checked) })
	admin.want("ACL SETUSER joe -monitor", "+OK")
	close(revoked)
	joe.ended()
}

// As in Redis, the commands of a transaction under WATCH are shown unless a watched key has changed.
func TestMonitorShowsWatchedTransaction(t *testing.T) {
	onFakeClock(t, testMonitorShowsWatchedTransaction)
}

func testMonitorShowsWatchedTransaction(t *testing.T) {
	g := newRig(t, 1, nil)
	m, c := g.dial(), g.dial()
	m.want("MONITOR", "+OK")
	c.send("WATCH k", "MULTI", "INCR k", "CONFIG GET nosuch", "EXEC")
	c.recvAll("+OK", "+OK", "+QUEUED", "+QUEUED", "[:1, []]")
	c.send("WATCH k", "DECR k", "MULTI", "INCR k", "EXEC", "PING")
	c.recvAll("+OK", ":0", "+OK", "+QUEUED", "nilarray", "+PONG")
	for _, want := range []string{
		`"WATCH" "k"`, `"MULTI"`, `"INCR" "k"`, `"EXEC"`,
		`"WATCH" "k"`, `"DECR" "k"`, `"MULTI"`, `"EXEC"`, `"PING"`,
	} {
		if got := m.recv(); !strings.HasSuffix(got, "] "+want) {
			t.Fatalf("got %s, want … %s", got, want)
		}
	}
}
