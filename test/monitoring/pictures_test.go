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
	term.after("millrace top\r", "analytics")
	for i := range 1800 {
		next := time.After(100 * time.Millisecond)
		for n := range 20 + int(10*math.Sin(float64(i)/140)) {
			do("XADD %s * order %s", []string{"clicks", "orders", "clicks", "payments", "emails"}[n%5], word(order(6*i+n/5)))
		}
		for _, key := range []string{"orders", "payments", "emails", "clicks"} {
			do("XLEN %s", key)
		}
		for _, g := range []string{"billing worker-2 COUNT 4 NOACK STREAMS orders", "shipping c NOACK STREAMS orders", "ledger c NOACK STREAMS payments", "senders c NOACK STREAMS emails", "analytics c COUNT 7 NOACK STREAMS clicks"} {
			do("XREADGROUP GROUP %s >", g)
		}
		<-next
	}
	os.WriteFile(filepath.Join(*pictures, "top.svg"), terminalPicture(term.tmux("capture-pane", "-p")), 0o644)
	for _, p := range [][3]string{{"overview", "", "light"}, {"group", "group?key=orders&group=billing", "dark"}} {
		b.look(1280, p[2])
		b.open(p[1])
		png, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
		b.check(cmp.Or(err, os.WriteFile(filepath.Join(*pictures, "console-"+p[0]+".png"), png, 0o644)))
	}
	b.look(1280, "light")
	b.open("stream?key=orders")
	b.eval(`{
		const entry = document.querySelectorAll(".entry > details")[3];
		entry.open = true;
		for (const n of [3, 6]) entry.querySelectorAll("details")[n].open = false;
	}`)
	png, err := base64.StdEncoding.DecodeString(fmt.Sprint(b.call("Page.captureScreenshot", params{})["data"]))
	b.check(cmp.Or(err, os.WriteFile(filepath.Join(*pictures, "console-stream.png"), png, 0o644)))
}

func terminalPicture(screen string) []byte {
	svg := []byte(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 880 390" font-family="monospace" font-size="14" fill="#e4eaf0"><rect width="880" height="390" rx="8" fill="#0f151b"/>`)
	for i, line := range strings.Split(screen, "\n") {
		svg = fmt.Appendf(svg, "\n"+`<text x="16" y="%d" xml:space="preserve">%s</text>`, 28+18*i, html.EscapeString(line))
	}
	return append(svg, "</svg>\n"...)
}
