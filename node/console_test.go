package node

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"fmt"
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

	"millrace/internal/secure"
)

// browser sends requests to the handler of a node, from any address, and keeps its cookie.
type browser struct {
	t      *testing.T
	n      *Node
	from   string
	header http.Header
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
	return &browser{t, r.Node, "127.0.0.1:5", http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}}, client
}

// want sends a GET, or a POST if there is a form. The answer must have a status and some texts, but not those after a "!".
func (b *browser) want(page, form string, status int, texts ...string) string {
	b.t.Helper()
	r, w := httptest.NewRequest("GET", "/ui/"+page, strings.NewReader(form)), httptest.NewRecorder()
	if r.RemoteAddr, r.Host, r.Header = b.from, cmp.Or(b.header.Get("Host"), "localhost"), b.header.Clone(); form != "" {
		r.Method = "POST"
	}
	b.n.http.srv.Handler.ServeHTTP(w, r)
	if cookie, _, _ := strings.Cut(w.Header().Get("Set-Cookie"), ";"); cookie != "" {
		b.header.Set("Cookie", cookie)
	}
	got := fmt.Sprint(w.Header(), w.Body)
	for _, text := range append(texts, "") {
		if text, not := strings.CutPrefix(text, "!"); w.Code != status || strings.Contains(got, text) == not {
			b.t.Fatalf("%s %s: status %d, want %d; %q is there: %t\n%s", page, form, w.Code, status, text, not, got)
		}
	}
	return got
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
	b.want("do/set?name=requirepass", "value=", 400, "empty password")
	client.Do(t.Context(), "XADD", strings.Repeat("x", 60_000), "*", "f", "v")
	b.want("streams", "", 200, "1 rows are left out")
	client.Do(t.Context(), "XGROUP", "CREATE", "s", "g", "18446744073709551615-18446744073709551615")
	b.want("do/reset?key=s&group=g", "to=end", 200)
	client.Do(t.Context(), "XGROUP", "CFGSET", "s", "g", "ACK-TIMEOUT", "1h", "MAX-DELIVERIES", 1, "DEAD-LETTER", "{s}d")
	client.Do(t.Context(), "XADD", "{s}d", "*", "f", strings.Repeat("x", 5000), "_dead-stream", "s", "_dead-group", "other", "_dead-reason", "failed")
	b.want("group?key=s&group=g", "", 200, "no dead letters")
	form := b.confirmed("do/delete-stream?key=s", "", "DEL s", "with 1 entries")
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
	form := b.confirmed("do/produce?key=s", "fields=a%3Dpayload")
	b.want("do/produce?key=s", form, 403, "NOPERM")
	client.Do(t.Context(), "ACL", "SETUSER", "ann", "+xadd")
	b.want("do/produce?key=s", form, 303, "done=produce")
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
