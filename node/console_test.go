package node

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"fmt"
	"html"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/internal/base/secure"
	"millrace/node/internal/leadercall"
)

// browser sends requests to the handler of a node, from any address, and keeps its cookie.
type browser struct {
	t      *testing.T
	n      *Node
	from   string
	header http.Header

	reloads int // how often want may still ask again after a 503
}

func consoleNode(t *testing.T, change func(*Config)) (*browser, *redis.Client) {
	c := testConfig(t.TempDir())
	change(&c)
	r := runNode(t, c)
	client := redis.NewClient(&redis.Options{Addr: r.Addresses().Client, Password: c.RequirePass})
	t.Cleanup(func() { client.Close(); r.end(t) })
	if err := client.Do(t.Context(), "XADD", "s", "1-1", "f", "<script>").Err(); err != nil {
		t.Fatal(err)
	}
	return browserOf(t, r.Node), client
}

func browserOf(t *testing.T, n *Node) *browser {
	return &browser{t, n, "127.0.0.1:5", http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}, 0}
}

// want sends a GET, or a POST if there is a form. The answer must have a status and some texts, but not those after a "!".
func (b *browser) want(page, form string, status int, texts ...string) string {
	b.t.Helper()
	w := b.load(page, form)
	for ; w.Code == http.StatusServiceUnavailable && b.reloads > 0; b.reloads-- {
		w = b.load(page, form)
	}
	got := fmt.Sprint(w.Header(), w.Body)
	for _, text := range append(texts, "") {
		if text, not := strings.CutPrefix(text, "!"); w.Code != status || strings.Contains(got, text) == not {
			b.t.Fatalf("%s %s: status %d, want %d; %q is there: %t\n%s", page, form, w.Code, status, text, not, got)
		}
	}
	return got
}

// load sends one request, and keeps the cookie of its response.
func (b *browser) load(page, form string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest("GET", "/ui/"+page, strings.NewReader(form)), httptest.NewRecorder()
	if r.RemoteAddr, r.Host, r.Header = b.from, cmp.Or(b.header.Get("Host"), "localhost"), b.header.Clone(); form != "" {
		r.Method = "POST"
	}
	b.n.http.Handler.ServeHTTP(w, r)
	if cookie, _, _ := strings.Cut(w.Header().Get("Set-Cookie"), ";"); cookie != "" {
		b.header.Set("Cookie", cookie)
	}
	return w
}

// confirmed returns the form that confirms the preview of an action.
func (b *browser) confirmed(page, form string, texts ...string) string {
	b.t.Helper()
	return form + "&confirm=" + regexp.MustCompile(`"confirm" value="(\w+)"`).FindStringSubmatch(b.want(page, form, 200, texts...))[1]
}

func TestConsoleWithoutPassword(t *testing.T) {
	b, client := consoleNode(t, func(*Config) {})
	for _, page := range []string{"", "streams", "groups", "nodes", "shards", "events", "clients", "slowlog", "settings", "users", "stream?key=s", "tail?key=s"} {
		b.want(page, "", 200, "script-src 'self'", "!<script>")
	}
	b.want("export?key=s", "", 200, `{"id":"1-1"`, "attachment")
	b.want("stream?key=x", "", 404)
	b.want("export?key=x", "", 404)
	b.want("do/set?name=requirepass", "value=", 400, "empty password")
	client.Do(t.Context(), "XADD", strings.Repeat("x", 60_000), "*", "f", "v")
	b.want("streams", "", 200, "leaves out 1 row:")
	client.Do(t.Context(), "XGROUP", "CREATE", "s", "g", "18446744073709551615-18446744073709551615")
	b.want("do/reset?key=s&group=g", "to=end", 200)
	client.Do(t.Context(), "XGROUP", "CFGSET", "s", "g", "ACK-TIMEOUT", "1h", "MAX-DELIVERIES", 1, "DEAD-LETTER", "{s}d")
	client.Do(t.Context(), "XADD", "{s}d", "*", "f", strings.Repeat("x", 5000), "_dead-stream", "s", "_dead-group", "other", "_dead-reason", "failed")
	b.want("group?key=s&group=g", "", 200, "no dead letters")
	form := b.confirmed("do/delete-stream?key=s", "", "DEL s", "with 1 entry")
	b.want("do/delete-stream?key=s&retyped=s"+form, "", 200)
	b.want("do/delete-stream?key=s", form+"&retyped=x", 400, "nothing was done")
	b.want("do/trim?key=s", form+"&keep=0&retyped=s", 200, "XTRIM") // another command was confirmed
	b.header.Set("Sec-Fetch-Site", "cross-site")
	b.want("do/delete-stream?key=s", form+"&retyped=s", 403)
	b.header.Del("Sec-Fetch-Site")
	if client.XLen(t.Context(), "s").Val() != 1 {
		t.Error("the entry is gone")
	}
	b.want("do/delete-stream?key=s", form+"&retyped=s", 303, "reply=1")
	b.from = "192.0.2.1:5"
	b.want("", "", 403, "--requirepass-file")
	b.want("login", "user=default&password=x", 403, "!Set-Cookie")
	b.header.Set("Host", "evil.example")
	b.want("", "", 421)
}

// TestConsoleActions takes the actions that the journey in test/monitoring leaves out, and looks at their effects.
func TestConsoleActions(t *testing.T) {
	b, client := consoleNode(t, func(*Config) {})
	ask := func(command string) string {
		var words []any
		for word := range strings.FieldsSeq(command) {
			words = append(words, word)
		}
		reply, err := client.Do(t.Context(), words...).Result()
		return fmt.Sprint(reply, err)
	}
	ask("XGROUP CREATE s old 0")
	ask("XGROUP CREATECONSUMER s old c")
	for _, step := range []struct{ page, form, command, want string }{
		{"new-stream", "key=n&fields=a%3D1", "XRANGE n - +", "[a 1]"},
		{"new-group?key=s", "group=g&from=start", "XINFO GROUPS s", "name:g "},
		{"delete-consumer?key=s&group=old&consumer=c", "retyped=c", "XINFO CONSUMERS s old", "[] "},
		{"delete-group?key=s&group=old", "retyped=old", "XPENDING s old", "NOGROUP"},
		{"delete-entry?key=s&id=1-1", "", "XLEN s", "0 "},
		{"retain?key=s", "options=TRIM-MAXLEN+77&retyped=s", "XINFO STREAM s POLICY", "trim-maxlen:77"},
		{"set?name=maxclients", "value=88", "CONFIG GET maxclients", "maxclients:88"},
		{"new-user", "name=bob&rules=on+~a", "ACL LIST", "user bob on"},
		{"change-user?name=bob", "rules=off", "ACL LIST", "user bob off"},
		{"delete-user?name=bob", "retyped=bob", "ACL USERS", "[default]"},
	} {
		b.want("do/"+step.page, b.confirmed("do/"+step.page, step.form), 303)
		if got := ask(step.command); !strings.Contains(got, step.want) {
			t.Errorf("after %s, %s answers %s", step.page, step.command, got)
		}
	}

	reader := client.Conn()
	defer reader.Close()
	id, ended := reader.ClientID(t.Context()).Val(), make(chan error)
	go func() { ended <- reader.Do(t.Context(), "XREAD", "BLOCK", 0, "STREAMS", "s", "$").Err() }()
	if !leadercall.Await(t.Context(), func() bool { return strings.Contains(ask("CLIENT LIST"), "flags=b") }) {
		t.Fatal("the reader does not block")
	}
	clients := b.want("clients", "", 200)
	for _, action := range []string{"unblock", "kill"} {
		page := html.UnescapeString(regexp.MustCompile(fmt.Sprintf(`do/%s\?[^"]*id=%d\b`, action, id)).FindString(clients))
		b.want(page, b.confirmed(page, ""), 303, "reply=1")
	}
	if err := <-ended; err == nil || strings.Contains(ask("CLIENT LIST"), fmt.Sprintf("id=%d ", id)) {
		t.Errorf("the reader is still there: %v", err)
	}
}

// TestLookingNeedsRights asks for lists and events as users that may not see everything.
func TestLookingNeedsRights(t *testing.T) {
	_, root := consoleNode(t, func(*Config) {})
	ctx := t.Context()
	root.Do(ctx, "XGROUP", "CREATE", "private", "hidden", "0", "MKSTREAM")
	root.Do(ctx, "XGROUP", "CREATE", "s", "g", "0")
	root.Do(ctx, "CONFIG", "SET", "maxclients", "77", "requirepass", "a secret") // refused or not, no event may have it
	root.Do(ctx, "ACL", "SETUSER", "reader", "on", ">a secret", "%R~s", "%W~private", "+@read")
	root.Do(ctx, "ACL", "SETUSER", "writer", "on", ">a secret", "~*", "+@write")
	for _, c := range []struct{ user, command, want string }{
		{"reader", "STREAMS", `"total":1,`},
		{"reader", "STREAMS MATCH priv*", `"total":0,`},
		{"reader", "GROUPS SORT lag", `"total":1,`},
		{"reader", "HISTORY writes", `"writes"`},
		{"reader", "HISTORY added read STREAM s GROUP last LAST 60", `"step_seconds":10`},
		{"reader", "HISTORY lag STREAM private", "NOPERM"},
		{"reader", "HISTORY read STREAM s", "needs a GROUP"},
		{"reader", "HISTORY cpu STREAM s", "there are added, read, lag, pending"},
		{"reader", "HISTORY lag STREAM", "syntax error"},
		{"reader", "HISTORY writes LAST 86401", "LAST takes"},
		{"reader", "STREAMS MATCH " + strings.Repeat("*", 257), "longer than 256"},
		{"reader", "EVENTS", "NOPERM"},
		{"reader", "DIGEST START 1", "NOPERM"},
		{"writer", "STREAMS", "NOPERM"},
		{"writer", "HISTORY writes", "NOPERM"},
		{"default", "EVENTS COUNT 1001", "COUNT with a number up to 1000"},
		{"default", "EVENTS COUNT 1000", `"missing":[]`},
		{"default", "PART streams default", "unknown subcommand"},
	} {
		conn := root.Conn()
		conn.AuthACL(ctx, c.user, "a secret")
		words := []any{"MILLRACE"}
		for word := range strings.FieldsSeq(c.command) {
			words = append(words, word)
		}
		reply, err := conn.Do(ctx, words...).Text()
		conn.AuthACL(ctx, "default", "a secret") // the connection goes back to the pool
		conn.Close()
		if got := fmt.Sprint(reply, err); !strings.Contains(got, c.want) || regexp.MustCompile("private|hidden|a secret").MatchString(got) {
			t.Errorf("%s, %.40s: %s", c.user, c.command, got)
		}
	}
}

func TestConsoleUsers(t *testing.T) {
	audit, err := os.Create(filepath.Join(t.TempDir(), "audit"))
	if err != nil {
		t.Fatal(err)
	}
	defer audit.Close()
	b, client := consoleNode(t, func(c *Config) { c.RequirePass, c.Audit = "secret", slog.New(slog.NewTextHandler(audit, nil)) })
	client.Do(t.Context(), "ACL", "SETUSER", "ann", "on", ">pw", "~s", "+@read")
	client.Do(t.Context(), "XADD", "private", "*", "f", "v")
	b.want("streams", "", 303, "/ui/login")
	b.want("tail/events?key=s&after=0", "", 303)
	b.want("login", "user=ann&password=x", 403, "WRONGPASS", "!Set-Cookie")
	b.want("login?next=//evil.example/", "user=ann&password=pw", 303, "Location:[/ui/]", "HttpOnly; SameSite=Strict")
	b.want("streams", "", 200, "key=s", "!private", "!/ui/users")
	b.want("stream?key=s", "", 200, "!/ui/do/")
	b.want("stream?key=private", "", 403)
	b.want("export?key=private", "", 403)
	b.want("do/produce?key=s", "", 403, "!<textarea")
	form := b.confirmed("do/produce?key=s", "fields=a%3Dpayload")
	b.want("do/produce?key=s", form, 403, "NOPERM")
	client.Do(t.Context(), "ACL", "SETUSER", "ann", "+xadd")
	b.want("do/produce?key=s", form, 303, "done=produce")
	b.want("streams", "", 200, "do/new-stream") // although ann may not write every key
	if log, _ := os.ReadFile(audit.Name()); !bytes.Contains(log, []byte(`user=ann client=127.0.0.1:5 door=console outcome=allowed command="XADD s"`)) || bytes.Contains(log, []byte("payload")) {
		t.Errorf("%s", log)
	}
	client.Do(t.Context(), "ACL", "SETUSER", "ann", "resetpass", ">new")
	b.want("streams", "", 303)
	b.from = "192.0.2.1:5"
	b.want("login", "", 403, "its own machine only", "not encrypted")
}

func TestConsoleModes(t *testing.T) {
	b, _ := consoleNode(t, func(c *Config) { c.Console = "read-only" })
	for _, page := range []string{"", "stream?key=s", "nodes", "clients", "settings", "users", "slowlog"} {
		b.want(page, "", 200, "!/ui/do/", "!NOPERM")
	}
	for _, page := range []string{"do/delete-entry?key=s&id=1-1", "do/kill?id=1", "do/unblock?id=1", "do/undrain?node=self", "do/set?name=timeout", "do/change-user?name=x"} {
		b.want(page, b.confirmed(page, "value=1"), 403, "is read-only")
	}
	b, _ = consoleNode(t, func(c *Config) { c.Console = "off" })
	b.want("", "", 404)
}

func TestConsoleNeedsTLS(t *testing.T) {
	c := testConfig(t.TempDir())
	c.ClientAddr, c.ClientTLSAddr = "", "127.0.0.1:0"
	c.ClientTLS = TLS{Files: newTestAuthority(t).files("node", time.Hour), Auth: secure.AuthYes}
	c.HTTPTLS = TLS{Files: c.ClientTLS.Files, Auth: secure.AuthNo, Plain: true}
	r := runNode(t, c)
	defer r.end(t)
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	for scheme, want := range map[string]string{"http": "need TLS", "https": "need a certificate"} {
		answer, err := client.Get(scheme + "://" + r.Addresses().HTTP + "/ui/")
		if err != nil {
			t.Fatal(err)
		}
		page, _ := io.ReadAll(answer.Body)
		if answer.Body.Close(); answer.StatusCode != 403 || !bytes.Contains(page, []byte(want)) {
			t.Errorf("%s: %s\n%s", scheme, answer.Status, page)
		}
	}
}
