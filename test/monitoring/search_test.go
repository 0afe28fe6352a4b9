package monitoring

import (
	"fmt"
	"slices"
	"testing"
)

// TestSearch stops a long search while its node is out of reach, and then lets it go on to the oldest entry.
func TestSearch(t *testing.T) {
	t.Parallel()
	c := start(t)
	b, conn := newBrowser(t, c.Nodes[0]), dial(t, c.Nodes[0])
	load := make([][]string, 200_000)
	for n := range load {
		load[n] = []string{"XADD", "orders", "*", "total", fmt.Sprint(n)}
	}
	for commands := range slices.Chunk(load, 1000) {
		_, err := conn.Pipeline(commands...)
		b.check(err)
	}
	b.call("Page.addScriptToEvaluateOnNewDocument", params{"source": `{
		const reach = fetch;
		window.fetch = (...args) => (sessionStorage.reachable ? reach(...args) : Promise.reject(new TypeError()));
	}`})
	b.open("stream?key=orders")
	b.fill("expression", `double(f.total) in [0.0, 100000.0, 199999.0] && double(f.total) >= 0.0`)
	b.press("Show")
	b.shows("The search waits")
	b.shows("Searched back to 20")
	b.audit()
	b.enter(".search button")
	b.shows("Search on")
	b.eval(`sessionStorage.reachable = true`)
	b.enter(".search button")
	eventually(t, "the search ends", func() bool { return b.eval(`!document.querySelector(".search")`) == "true" })
	if got := b.eval(`[...document.querySelectorAll(".preview")].map((e) => e.textContent.match(/\d+/)).join()`); got != "199999,100000,0" {
		t.Errorf("the search has found %s", got)
	}

	// The script stops at a full page, and the next one begins right behind it.
	b.fill("expression", `int(f.total) % 3000 == 0`)
	b.press("Show")
	b.shows("Older")
	b.press("Older")
	eventually(t, "the second page has the rest", func() bool { return b.eval(`!document.querySelector(".search")`) == "true" })
	if got := b.eval(`document.querySelectorAll(".entry").length + " " + document.querySelector(".preview").textContent`); got != "17 total: 48000" {
		t.Errorf("the second page has %s", got)
	}
}
