package node

import (
	"fmt"
	"html"
	"net/url"
	"regexp"
	"strings"
	"testing"
)

// follow returns the IDs on a page of entries, and on those that its links to older entries lead to.
func (b *browser) follow(page string) (ids []string) {
	b.t.Helper()
	for {
		body := b.want(page, "", 200, "!NOPERM")
		for _, id := range regexp.MustCompile(`class="id" title="(\d+)-`).FindAllStringSubmatch(body, -1) {
			ids = append(ids, id[1])
		}
		next := regexp.MustCompile(`href="/ui/([^"]*)">(Search on|Older)<`).FindStringSubmatch(body)
		if next == nil {
			return ids
		}
		page = html.UnescapeString(next[1])
	}
}

func TestConsoleSearch(t *testing.T) {
	b, client := consoleNode(t, func(c *Config) { c.RequirePass = "secret" })
	ctx, load := t.Context(), client.Pipeline()
	for n := 2; n <= 1200; n++ {
		load.Do(ctx, "XADD", "s", n, "n", n, "rest", n%10)
	}
	load.Do(ctx, "XADD", "s", 1201, "n", "2.50")
	load.Do(ctx, "XADD", "s", 1202, "n", 0, "large", strings.Repeat("x", 5000)+"end")
	load.Do(ctx, "ACL", "SETUSER", "ann", "on", ">pw", "~s", "+@read")
	if _, err := load.Exec(ctx); err != nil {
		t.Fatal(err)
	}
	b.want("login", "user=ann&password=pw", 303)
	filter := func(expression string) string { return "stream?key=s&expression=" + url.QueryEscape(expression) }
	var tenths []string
	for n := 1200; n > 0; n -= 10 {
		tenths = append(tenths, fmt.Sprint(n))
	}
	for page, want := range map[string]string{
		"stream?key=s&filter=script":               "1",
		"stream?key=s&filter=rest%3D0":             strings.Join(tenths, " "),
		filter(`f.rest == "0"`):                    strings.Join(tenths, " "),
		filter(`int(f.n) > 1198`):                  "1200 1199",
		filter(`f.large.endsWith("end")`):          "1202",
		filter(`f.rest == "0"`) + "&until=30":      "30 20 10",
		filter(`int(f.n) < 30`) + "&filter=rest=7": "27 17 7",
	} {
		if got := strings.Join(b.follow(page), " "); got != want {
			t.Errorf("%s has %s, want %s", page, got, want)
		}
	}
	b.want(filter("n=1"), "", 200, "FILTER at 2: ", "!No entries", "!data-search")
	client.Do(ctx, "ACL", "SETUSER", "ann", "-xread")
	b.want(filter("true"), "", 200, "may not run XREAD", "!No entries", "!data-search")
	b.want("stream?key=s&filter=2.50", "", 200, `title="1201-0"`)
}
