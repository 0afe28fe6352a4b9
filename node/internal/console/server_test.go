package console

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"millrace/admin"
	"millrace/resp"
)

// fakeNode is a Door without a password. It gets the words of each command with commas, and answers it.
type fakeNode func(command string) resp.Value

func (fakeNode) Admit(*http.Request) (Visit, error) { return Visit{Local: true, Open: true}, nil }
func (fakeNode) MayUseDatabaseZero(string) bool     { return true }
func (fakeNode) May(string, []string) bool          { return true }
func (fakeNode) Stamp(string) string                { return "stamp" }
func (fakeNode) End(context.Context, int64) error   { return nil }
func (fakeNode) Ended(int64) bool                   { return false }
func (fakeNode) Key() []byte                        { return []byte("key") }

func (answer fakeNode) Dial(netip.AddrPort, string, string) (net.Conn, error) {
	ours, theirs := net.Pipe()
	go func() {
		defer ours.Close()
		for commands := resp.NewValueReader(bufio.NewReader(ours), 0); ; {
			command, err := commands.ReadValue()
			if err != nil {
				return
			}
			reply := answer(admin.Plain(command))
			if reply.Kind == hangUp.Kind && string(reply.Str) == string(hangUp.Str) {
				return
			}
			ours.Write(resp.Encode(reply, 2))
		}
	}()
	return theirs, nil
}

// hangUp is the answer with which a fakeNode ends the connection instead.
var hangUp = resp.Err("HANGUP")

func request(node fakeNode, method, page, form string, header ...string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest(method, "/ui/"+page, strings.NewReader(form)), httptest.NewRecorder()
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	New(node).ServeHTTP(w, r)
	return w
}

// ackPage and ackForm acknowledge an entry.
var ackPage, ackForm = "do/ack?key=s&group=g&id=1-1", "confirm=" + fingerprint(admin.Plan{Words: []string{"XACK", "s", "g", "1-1"}})

// A change without a clear answer is sent once, and its page has no form that would send it again.
func TestUnknownOutcome(t *testing.T) {
	for _, reply := range []resp.Value{resp.Err("INDOUBT the leader has changed"), hangUp} {
		var sent atomic.Int32
		w := request(func(string) resp.Value { sent.Add(1); return reply }, "POST", ackPage, ackForm)
		page := w.Body.String()
		if w.Code != 503 || sent.Load() != 1 || !strings.Contains(page, "look before you repeat") || strings.Contains(page, "<form") {
			t.Errorf("%s: status %d after %d commands\n%s", reply.Str, w.Code, sent.Load(), page)
		}
	}
}

func TestForgedRequests(t *testing.T) {
	for _, c := range []struct {
		name, method, page, form string
		header                   []string
		status, commands         int
	}{
		{name: "the real one", form: ackForm, status: 303, commands: 1},
		{name: "a link", method: "GET", page: ackPage + "&" + ackForm, status: 200},
		{name: "a confirmation in the address", page: ackPage + "&" + ackForm, status: 200},
		{name: "another entry", page: ackPage + "2", form: ackForm, status: 200},
		{name: "another method", method: "PUT", form: ackForm, status: 405},
		{name: "another site", form: ackForm, header: []string{"Sec-Fetch-Site", "cross-site"}, status: 403},
		{name: "another port", form: ackForm, header: []string{"Sec-Fetch-Site", "same-site"}, status: 403},
		{name: "an old browser", form: ackForm, header: []string{"Origin", "http://evil.example"}, status: 403},
		{name: "a sandboxed frame", form: ackForm, header: []string{"Origin", "null"}, status: 403},
		{name: "a large body", form: ackForm + "&x=" + strings.Repeat("x", maxFormBytes), status: 400},
	} {
		var sent atomic.Int32
		node := func(string) resp.Value { sent.Add(1); return resp.Int(1) }
		w := request(node, cmp.Or(c.method, "POST"), cmp.Or(c.page, ackPage), c.form, c.header...)
		if w.Code != c.status || int(sent.Load()) != c.commands {
			t.Errorf("%s: status %d, %d commands", c.name, w.Code, sent.Load())
		}
	}
}

func TestUnchangedPage(t *testing.T) {
	node := func(string) resp.Value { return resp.Array() }
	tag := request(node, "GET", "users", "").Header().Get("ETag")
	if w := request(node, "GET", "users", "", "If-None-Match", tag); w.Code != 304 || w.Body.Len() > 0 {
		t.Errorf("status %d with %d bytes", w.Code, w.Body.Len())
	}
}

// entriesOf returns entries with the IDs from first to last, up or down.
func entriesOf(first, last int) resp.Value {
	var list []resp.Value
	for id := first; ; id += cmp.Compare(last, first) {
		list = append(list, resp.Array(resp.BulkString(fmt.Sprint(id, "-0")), resp.Array(resp.BulkString("f"), resp.BulkString("v"))))
		if id == last {
			return resp.Array(list...)
		}
	}
}

// A tail that cannot keep up goes on with the newest entries, and says so.
func TestTailOfABusyStream(t *testing.T) {
	for newest, want := range map[int]struct {
		last    string
		skipped bool
	}{150: {"100-0", false}, 5000: {"5000-0", true}} {
		events := request(func(command string) resp.Value {
			switch {
			case strings.HasPrefix(command, "XREVRANGE"):
				return entriesOf(newest, newest-admin.BriefElems+1)
			case strings.HasSuffix(command, ",0-0"):
				return resp.Array(resp.Array(resp.BulkString("s"), entriesOf(1, admin.BriefElems)))
			case !strings.HasSuffix(command, ","+want.last):
				t.Errorf("with %d entries, the tail goes on with %s", newest, command)
			}
			return hangUp
		}, "GET", "tail/events?key=s&after=0-0", "").Body.String()
		if !strings.Contains(events, want.last) || strings.Contains(events, "left out") != want.skipped {
			t.Errorf("with %d entries: %.300s", newest, events)
		}
	}
}

// One user gets half of the places for tails. Pages are still served then.
func TestTailsHaveABound(t *testing.T) {
	done := make(chan struct{})
	server := httptest.NewServer(New(fakeNode(func(command string) resp.Value {
		if strings.HasPrefix(command, "XREAD") {
			<-done
			return hangUp
		}
		return resp.Array()
	})))
	defer server.Close()
	defer close(done)
	var bodies []io.Closer
	want := func(page string, status int) {
		t.Helper()
		r, err := server.Client().Get(server.URL + "/ui/" + page) //nolint:bodyclose // a tail lasts until the end of the test
		if err != nil || r.StatusCode != status {
			t.Fatalf("%s: %v, %v", page, r, err)
		}
		bodies = append(bodies, r.Body)
	}
	for range maxTails / 2 {
		want("tail/events?key=s&after=0", 200)
	}
	want("tail/events?key=s&after=0", 503)
	want("users", 200)
	for _, b := range bodies {
		b.Close()
	}
}
