package monitoring

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/chromedp"

	"millrace/test/cluster"
)

// hostile is a name, in the form in which the console shows it.
const hostile = `"</title><script>alert(1)</script>\"'&\x00\xff\u202e%2f#?aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"`

//go:embed audit.js
var auditScript string

type params = map[string]any

// browser is a tab of Chromium that can reach only this machine. Each message in its console fails the test.
type browser struct {
	t    *testing.T
	ctx  context.Context
	node *cluster.Node
}

func newBrowser(t *testing.T, n *cluster.Node) *browser {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	ctx, closeBrowser := chromedp.NewExecAllocator(ctx, append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.NoSandbox, chromedp.DisableGPU, chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.*"))...)
	ctx, closeTab := chromedp.NewContext(ctx)
	messages := chromedp.Console(ctx)
	var reading sync.WaitGroup
	reading.Go(func() {
		for m, err := range messages {
			if err == nil && m.Type != chromedp.ConsoleDebug {
				t.Errorf("the browser says: %s", m.Text)
			}
		}
	})
	t.Cleanup(func() { closeTab(); closeBrowser(); cancel(); reading.Wait() })
	b := &browser{t, ctx, n}
	b.look(1280, "light")
	return b
}

func (b *browser) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *browser) call(method string, p params) params {
	b.t.Helper()
	result, err := chromedp.Call(b.ctx, cdp.Command[params, params]{Method: method}, p)
	b.check(err)
	return result
}

func (b *browser) eval(script string) string {
	b.t.Helper()
	s, err := chromedp.Run(b.ctx, chromedp.Evaluate[any](script))
	b.check(err)
	return fmt.Sprint(s)
}

func (b *browser) look(width int64, scheme string) {
	b.check(chromedp.Do(b.ctx, chromedp.EmulateViewport(width, 800)))
	b.call("Emulation.setEmulatedMedia", params{"features": []params{{"name": "prefers-color-scheme", "value": scheme}}})
}

func (b *browser) open(page string) {
	b.t.Helper()
	b.check(chromedp.Do(b.ctx, chromedp.Navigate("http://"+b.node.Addr.HTTP+"/ui/"+page)))
}

func (b *browser) shows(text string) {
	b.t.Helper()
	eventually(b.t, text, func() bool { return strings.Contains(b.eval("document.body.innerText"), text) })
}

// press goes to the first link or button with a text, presses Enter, and waits for the next page.
func (b *browser) press(text string) {
	b.t.Helper()
	b.eval(fmt.Sprintf(`[...document.querySelectorAll("main a, button")].find((e) => e.innerText === %q).focus(), 0`, text))
	_, err := chromedp.RunResponse(b.ctx, chromedp.KeyEvent("\r"))
	b.check(err)
}

func (b *browser) fill(name, value string) {
	b.t.Helper()
	b.eval(fmt.Sprintf(`document.querySelector("main [name=%s]").value = %q`, name, value))
}

// act takes the action with a title. inputs are names and values for its forms, in their order.
func (b *browser) act(title string, inputs ...string) {
	b.t.Helper()
	b.press(title)
	for pair := range slices.Chunk(inputs, 2) {
		if b.fill(pair[0], pair[1]); pair[0] != "retyped" {
			b.press("Preview")
		}
	}
	b.press(title)
	b.shows(title + ": the node answered")
}

// audit checks the page in all sizes and colours, and that a screen reader has a name for each control.
func (b *browser) audit() {
	b.t.Helper()
	for _, width := range []int64{320, 390, 1280} {
		for _, scheme := range []string{"dark", "light"} {
			if b.look(width, scheme); b.eval(auditScript) != "" {
				b.t.Errorf("%s at %d, %s: %s", b.eval("location.href"), width, scheme, b.eval(auditScript))
			}
		}
	}
	var tree struct {
		Nodes []struct{ Role, Name struct{ Value string } }
	}
	raw, _ := json.Marshal(b.call("Accessibility.getFullAXTree", params{}))
	b.check(json.Unmarshal(raw, &tree))
	controls := 0
	for _, n := range tree.Nodes {
		if slices.Contains([]string{"link", "button", "textbox", "searchbox", "image", "region", "columnheader"}, n.Role.Value) {
			if controls++; n.Name.Value == "" {
				b.t.Errorf("%s: a %s has no name", b.eval("location.href"), n.Role.Value)
			}
		}
	}
	if controls == 0 {
		b.t.Error("the page has no controls")
	}
}

func TestPages(t *testing.T) {
	t.Parallel()
	c := start(t)
	b, do := newBrowser(t, c.Nodes[0]), connect(t, c.Nodes[0])
	walk := func(pages ...string) {
		for _, page := range pages {
			b.open(page)
			b.audit()
		}
	}
	name := url.QueryEscape(hostile)
	lists, details := []string{"", "streams", "groups", "queues", "keys", "slowlog"}, []string{"stream?key=" + name, "tail?key=" + name, "group?key=" + name + "&group=" + name}
	walk(lists...)
	do("XGROUP CREATE %s %[1]s 0 MKSTREAM", hostile)
	walk(details...)
	shop(do)
	do("CONFIG SET slowlog-log-slower-than 0")
	do("XADD %s * %[1]s %[1]s large %s", hostile, strings.Repeat("x", 9000))
	do("XREADGROUP GROUP %s %[1]s STREAMS %[1]s >", hostile)
	do("XSCHED SET %s %[1]s EVERY 1h * %[1]s %[1]s", hostile)
	do("MILLRACE BACKUP REPORT %s 1 20260101-000000.000 1767225600000 2048 1024", hostile)
	do("RPUSH %s:list %[1]s", hostile)
	do("ZADD %s:zset 1767225600 %[1]s", hostile)
	do("HSET %s:hash %[1]s %[1]s", hostile)
	do("SET %s:string %[1]s", hostile)
	walk("list?key="+name+":list", "zset?key="+name+":zset", "key?key="+name+":hash", "key?key="+name+":string")
	walk("mirrors", "backups", "tier", "scheduled?key="+name, "dead?key=orders&group=billing", "do/retry?key=orders&group=billing", "do/retain?key=orders")
	walk(slices.Concat(details, lists, []string{"nodes", "shards", "events", "clients", "settings", "users", "login",
		"stream?key=orders", "group?key=orders&group=billing", "do/new-stream", "do/delete-stream?key=" + name})...)
	b.fill("retyped", hostile)
	b.press("Delete stream")
	b.shows("the node answered 1")
}

// TestJourney logs in and works with the keyboard alone, with and without scripts.
func TestJourney(t *testing.T) {
	t.Parallel()
	secret := filepath.Join(t.TempDir(), "secret")
	os.WriteFile(secret, []byte("the secret of this cluster"), 0o600)
	c := start(t, "--requirepass", "a password", "--cluster-secret-file", secret)
	b, do := newBrowser(t, c.Nodes[0]), connect(t, c.Nodes[0])
	do(`AUTH "a\x20password"`)
	for i, scripts := range []bool{true, false} {
		b.call("Emulation.setScriptExecutionDisabled", params{"value": !scripts})
		do("DEL orders payments clicks emails")
		shop(do)
		b.open("streams")
		b.fill("password", "a password")
		b.press("Log in")
		b.node = c.Nodes[i+1] // another node takes the session
		b.open("streams")
		b.press("orders")
		b.act("Add entry", "fields", "item=cocoa\ntotal=3")
		b.shows("cocoa")
		b.press("billing")
		b.act("Ack")
		b.act("Claim", "consumer", "rescuer")
		b.shows("rescuer")
		b.act("Nack")
		b.act("Replay")
		b.shows("There are no dead letters")
		b.act("Reset", "to", "end", "retyped", "billing")
		if got := do("XREADGROUP GROUP billing c STREAMS orders >"); !strings.Contains(got, "tea") || strings.Contains(got, "cocoa") {
			t.Errorf("the group gets %s", got)
		}
		b.press("orders")
		do("XGROUP DESTROY orders billing") // the trim would spare its pending entries
		b.act("Trim", "keep", "1", "retyped", "orders")
		b.shows("answered 61")
		b.press("Log out")
	}
}

// TestQueueJourney changes a retry policy, and replays all dead letters.
func TestQueueJourney(t *testing.T) {
	t.Parallel()
	c := start(t)
	b, do := newBrowser(t, c.Nodes[0]), connect(t, c.Nodes[0])
	shop(do)
	b.open("do/retry?key=orders&group=billing")
	b.fill("backoff", "1.5s, 1h30m")
	b.press("Preview")
	b.shows("XGROUP CFGSET orders billing BACKOFF 1500ms,90m\n")
	b.press("Save")
	b.shows("1h30m")
	eventually(t, "the census has the letter", func() bool { return strings.Contains(do("MILLRACE GROUPS"), `"dead_depth":1`) })
	b.open("queues")
	b.press("Replay all")
	b.press("Preview")
	b.press("Replay all")
	b.shows("Replayed 1 dead letter.")
	b.shows("There are no dead letters")
}

// TestLive shows that pages follow the cluster without a reload.
func TestLive(t *testing.T) {
	t.Parallel()
	c := start(t)
	b, do := newBrowser(t, c.Nodes[0]), connect(t, c.Nodes[0])
	b.open("streams")
	b.call("Input.dispatchKeyEvent", params{"type": "keyDown", "key": "/", "text": "/"})
	b.check(chromedp.Do(b.ctx, chromedp.KeyEvent("typed")))
	for i := range 10 {
		do("XADD fresh%d * f v", i)
		b.shows(fmt.Sprint("fresh", i))
	}
	if got := b.eval("document.activeElement.value"); got != "typed" {
		t.Errorf("after ten polls the input has %q", got)
	}
	b.eval("document.activeElement.blur(), 0")
	b.check(chromedp.Do(b.ctx, chromedp.KeyEvent("p")))
	if got := b.eval(`document.getElementById("pause").ariaPressed`); got != "true" {
		t.Errorf("after the key p, the button Freeze view is pressed: %s", got)
	}
	b.open("tail?key=fresh0")
	do("XADD fresh0 * text <script>alert(1)</script> f %s", hostile) // hostile is not UTF-8, so it shows as bytes
	b.shows("alert(1)")
	b.audit()

	// These come before the kill: a node refuses them while a leadership returns after a restart.
	b.open("shards")
	b.act("Make leader")
	b.open("nodes")
	b.act("Drain")
	b.shows("drained")
	b.act("Undrain")

	b.open("")
	b.shows("Healthy")
	c.Kill(c.Nodes[1])
	killed := time.Now()
	b.shows("Not healthy")
	t.Logf("red after %v", time.Since(killed))
	b.audit()
	c.Restart(c.Nodes[1])
	b.shows("Healthy")
}
