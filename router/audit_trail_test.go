package router

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"

	"millrace/internal/protocol/call"
	"millrace/resp"
)

// auditFile takes an audit log. A test reads it only while all other goroutines wait.
type auditFile struct{ bytes.Buffer }

func (f *auditFile) attach(c *Config) { c.Audit = slog.New(slog.NewJSONHandler(f, nil)) }

// news returns the lines since the last call, as in "2 DEL a: failed ERR; 0 GET b: refused key".
func (f *auditFile) news(t *testing.T) string {
	synctest.Wait()
	var lines []string
	for text := range strings.Lines(f.String()) {
		var l struct {
			DB                              int
			Command, Outcome, Result, Error string
		}
		if err := json.Unmarshal([]byte(text), &l); err != nil {
			t.Fatal(err)
		}
		lines = append(lines, strings.TrimSpace(fmt.Sprintf("%d %s: %s %s%s", l.DB, l.Command, l.Result, l.Error, strings.TrimPrefix(l.Outcome, "allowed"))))
	}
	f.Reset()
	return strings.Join(lines, "; ")
}

func TestAuditResults(t *testing.T) {
	const set = "CONFIG SET timeout 500"
	for _, tc := range []struct {
		why, script string
		writes      *fault // what the shards do with writes
		want        string
	}{
		{"databases", "SELECT 2; DEL a; SELECT 1; DEL a", nil, "2 DEL a: pending; 2 DEL a: done; 1 DEL a: pending; 1 DEL a: done"},
		{"turned off", "FLUSHALL", nil, "0 FLUSHALL: pending; 0 FLUSHALL: failed ERR"},
		{"no reply wanted", "CLIENT REPLY OFF; DEL a", nil, "0 DEL a: pending; 0 DEL a: done"},
		{"a full disk", "DEL a", &fault{reply: errorReply(textNoSpace)}, "0 DEL a: pending; 0 DEL a: failed NOSPACE"},
		{"in doubt", "DEL a", &fault{err: call.ErrInDoubt}, "0 DEL a: pending; 0 DEL a: unknown INDOUBT"},
		{"the connection ends first", "DEL a", &fault{silent: true}, "0 DEL a: pending; 0 DEL a: unknown"},
		{"EXEC", "SELECT 3; MULTI; SET a 1; XSETID b 1-1; DEL a; EXEC", nil,
			"3 XSETID b 1-1: queued; 3 DEL a: queued; 3 XSETID b 1-1: failed ERR; 3 DEL a: done"},
		{"DISCARD", "MULTI; DEL a; DISCARD; MULTI; GET a; EXEC", nil, "0 DEL a: queued; 0 DEL a: discarded"},
		{"RESET", "MULTI; DEL a; RESET", nil, "0 DEL a: queued; 0 DEL a: discarded"},
		{"no EXEC", "MULTI; DEL a", nil, "0 DEL a: queued; 0 DEL a: discarded"},
		{"a broken transaction", "MULTI; DEL a; GET; DEL b; EXEC", nil, "0 DEL a: queued; 0 DEL b: queued; 0 DEL a: discarded; 0 DEL b: discarded"},
		{"EXECABORT", "MULTI; DEL a; GET; EXEC", nil, "0 DEL a: queued; 0 DEL a: discarded EXECABORT"},
		{"a watched key has changed", "WATCH a; SET a 1; MULTI; DEL a; " + set + "; EXEC", nil,
			"0 DEL a: queued; 0 " + set + ": queued; 0 DEL a: discarded; 0 " + set + ": discarded"},
		{"it has not", "WATCH a; MULTI; DEL a; " + set + "; EXEC", nil, "0 DEL a: queued; 0 " + set + ": queued; 0 " + set + ": done; 0 DEL a: done"},
		{"an EXEC in doubt", "MULTI; DEL a; EXEC", &fault{err: call.ErrInDoubt}, "0 DEL a: queued; 0 DEL a: unknown INDOUBT"},
		{"only the router's part of an EXEC", "MULTI; DEL a; " + set + "; EXEC", &fault{reply: errorReply(textNoSpace)},
			"0 DEL a: queued; 0 " + set + ": queued; 0 " + set + ": done; 0 DEL a: discarded NOSPACE"},
	} {
		runInBubble(t, tc.why, func(t *testing.T) {
			var log auditFile
			g := newRig(t, 1, log.attach)
			if tc.writes != nil {
				g.cl.setFault(func(string, *call.Call) fault { return *tc.writes })
			}
			c := g.dial()
			for line := range strings.SplitSeq(tc.script, "; ") {
				c.send(line)
				synctest.Wait()
			}
			g.r.Close()
			if got := log.news(t); got != tc.want {
				t.Errorf("\n got %s\nwant %s", got, tc.want)
			}
		})
	}
}

func TestAuditRefusals(t *testing.T) { onFakeClock(t, testAuditRefusals) }

func testAuditRefusals(t *testing.T) {
	var log auditFile
	g := newRig(t, 1, func(c *Config) { log.attach(c); c.RequirePass = "secret" })
	want := func(lines string) {
		t.Helper()
		if got := log.news(t); got != lines {
			t.Errorf("\n got %s\nwant %s", got, lines)
		}
	}
	admin, joe := g.dial(), g.dial()
	admin.want("GET a", "-"+textNoAuth)
	admin.want("DEL a", "-"+textNoAuth)
	want("0 DEL a: refused auth")

	admin.want("AUTH secret", "+OK")
	admin.want("ACL SETUSER joe on >pw +@all ~*", "+OK")
	joe.want("AUTH joe pw", "+OK")
	joe.want("MULTI", "+OK")
	joe.want("DEL a", "+QUEUED")
	admin.want("ACL SETUSER joe -del", "+OK")
	log.news(t)
	joe.do("EXEC")
	want("0 DEL a: refused command; 0 DEL a: failed NOPERM")

	nc, err := g.r.Connect(netip.MustParseAddrPort("127.0.0.1:5"), Guest{User: "default", Stamp: g.r.Stamp("default"), ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	console := &client{t: t, nc: nc, vr: resp.NewValueReader(bufio.NewReader(nc), 0), proto: 2}
	console.want("DEL a", "-"+textReadOnlyGuest)
	want("0 DEL a: refused read-only")
}

// A node that does not know a partitioned stream yet replaces the request.
func TestAuditAfterRedirect(t *testing.T) { onFakeClock(t, testAuditAfterRedirect) }

func testAuditAfterRedirect(t *testing.T) {
	var log auditFile
	newPartRig(t, log.attach).dial().want("XCFGSET orders TRIM-MAXLEN 5", "+OK")
	if got := log.news(t); got != "0 XCFGSET orders TRIM-MAXLEN 5: pending; 0 XCFGSET orders TRIM-MAXLEN 5: done" {
		t.Error(got)
	}
}
