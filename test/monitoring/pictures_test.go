package monitoring

import (
	"cmp"
	"encoding/base64"
	"flag"
	"fmt"
	"html"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

var pictures = flag.String("pictures", "", "directory for the screenshots of the documentation")

// TestPictures runs a small shop for three minutes, and takes screenshots.
func TestPictures(t *testing.T) {
	if *pictures == "" {
		t.Skip("make screenshots runs it")
	}
	c := start(t)
	b, do, term := newBrowser(t, c.Nodes[0]), connect(t, c.Nodes[0]), newTerminal(t, c.Nodes[0].Addr.Client)
	shop(do)
	do("XCFGSET orders TRIM-MAXAGE 30d")
	term.after("millrace top\r", "analytics")
	for i, began := 0, time.Now(); time.Since(began) < 3*time.Minute; i++ {
		next := time.After(500 * time.Millisecond)
		for n := range 20 + int(10*math.Sin(time.Since(began).Seconds()/18)) {
			do("XADD %s * order %s", []string{"clicks", "orders", "clicks", "payments", "emails"}[n%5], word(order(6*i+n/5)))
		}
		for _, key := range []string{"orders", "payments", "emails", "clicks"} {
			do("XLEN %s", key)
		}
		for _, g := range []string{"billing worker-2 COUNT 4 NOACK STREAMS orders", "shipping c NOACK STREAMS orders", "ledger c NOACK STREAMS payments", "senders c NOACK STREAMS emails", "analytics c COUNT 7 NOACK STREAMS clicks"} {
			do("XREADGROUP GROUP %s >", g)
		}
		for n := range 4 {
			do("LPUSH {millrace-db-1}celery %s", celeryJob(4*i+n))
		}
		if i < 120 { // then the workers stop
			do("RPOP {millrace-db-1}celery 4")
		}
		<-next
	}
	os.WriteFile(filepath.Join(*pictures, "top.svg"), terminalPicture(term.tmux("capture-pane", "-p")), 0o644)
	b.look(1280, "dark")
	b.open("group?key=orders&group=billing")
	png, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
	b.check(cmp.Or(err, os.WriteFile(filepath.Join(*pictures, "console-group.png"), png, 0o644)))

	b.look(1280, "light")
	b.open("stream?key=orders")
	b.eval(`{
		const entry = document.querySelectorAll(".entry > details")[2];
		entry.open = true;
		for (const n of [3, 6]) entry.querySelectorAll("details")[n].open = false;
	} 0`)
	png, err = base64.StdEncoding.DecodeString(fmt.Sprint(b.call("Page.captureScreenshot", params{})["data"]))
	b.check(cmp.Or(err, os.WriteFile(filepath.Join(*pictures, "console-stream.png"), png, 0o644)))

	b.open("list?db=1&key=celery")
	png, err = base64.StdEncoding.DecodeString(fmt.Sprint(b.call("Page.captureScreenshot", params{})["data"]))
	b.check(cmp.Or(err, os.WriteFile(filepath.Join(*pictures, "console-list.png"), png, 0o644)))
}

func terminalPicture(screen string) []byte {
	svg := []byte(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 880 390" font-family="monospace" font-size="14" fill="#e4eaf0"><rect width="880" height="390" rx="8" fill="#0f151b"/>`)
	for i, line := range strings.Split(screen, "\n") {
		svg = fmt.Appendf(svg, "\n"+`<text x="16" y="%d" xml:space="preserve">%s</text>`, 28+18*i, html.EscapeString(line))
	}
	return append(svg, "</svg>\n"...)
}
