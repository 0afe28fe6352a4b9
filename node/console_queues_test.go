package node

import (
	"fmt"
	"html"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/node/internal/leadercall"
)

// asker returns a function that runs a line, and returns its reply as text. An error fails the test.
func asker(t *testing.T, client *redis.Client) func(format string, args ...any) string {
	return func(format string, args ...any) string {
		t.Helper()
		var words []any
		for word := range strings.FieldsSeq(fmt.Sprintf(format, args...)) {
			words = append(words, word)
		}
		reply, err := client.Do(t.Context(), words...).Result()
		if err != nil {
			t.Fatal(words, err)
		}
		return fmt.Sprint(reply)
	}
}

var formInputs = regexp.MustCompile(`<input [^>]*name="([^"]*)" value="([^"]*)"|<select name="([^"]*)"[^\n]*?value="([^"]*)" selected`)

// formOf returns the values that a browser would send for the form on a page, after a person has typed names and values.
func formOf(page string, typed ...string) string {
	values := url.Values{}
	for _, m := range formInputs.FindAllStringSubmatch(page, -1) {
		values.Set(m[1]+m[3], html.UnescapeString(m[2]+m[4]))
	}
	for i := 0; i < len(typed); i += 2 {
		values.Set(typed[i], typed[i+1])
	}
	return values.Encode()
}

// shows waits until a page has a text, because lists come from the census.
func (b *browser) shows(page, text string) {
	b.t.Helper()
	for began := time.Now(); !strings.Contains(b.want(page, "", 200), text) && time.Since(began) < 25*time.Second; {
		time.Sleep(100 * time.Millisecond)
	}
	b.want(page, "", 200, text)
}

// giveUp adds the entries 1-1 to n-1 to the stream q, and lets each of the groups give them up into {q}:dead.
func giveUp(t *testing.T, client *redis.Client, n int, groups ...string) {
	ask, ids := asker(t, client), ""
	for i := 1; i <= n; i++ {
		ids += " " + ask("XADD q %d-1 job <b>%[1]d", i)
	}
	for _, g := range groups {
		ask("XGROUP CREATE q %s 0", g)
		ask("XGROUP CFGSET q %s ACK-TIMEOUT 1h MAX-DELIVERIES 3 DEAD-LETTER {q}:dead", g)
		ask("XREADGROUP GROUP %s c STREAMS q >", g)
		ask("XNACK q %s FATAL IDS %d%s", g, n, ids)
	}
	if !leadercall.Await(t.Context(), func() bool { return ask("XLEN {q}:dead") == fmt.Sprint(n*len(groups)) }) {
		t.Fatal("the letters are missing")
	}
}

const (
	replayAll = "do/replay-all?key=q&group=g&dead=%7Bq%7D:dead"
	purgeAll  = "do/purge-all?key=q&group=g&dead=%7Bq%7D:dead"
)

func TestConsoleDeadLetters(t *testing.T) {
	b, client := consoleNode(t, func(*Config) {})
	ask := asker(t, client)
	giveUp(t, client, 20, "g", "other")
	b.shows("groups", "40 shared")
	b.want("queues", "", 200, "<bdi>20</bdi>", "do/replay-all", "do/purge-all", "!40 shared")
	b.want("group?key=q&group=g", "", 200, "/ui/dead?", "do/replay-all", "do/retry")
	b.want("dead?key=q&group=g", "", 200, "<dd>20</dd>", "do/replay-letter", "!<b>1")

	ask("XDEL q 1-1 2-1 3-1")
	confirm := formOf(b.want(replayAll, "deleted=keep", 200, "The group gets 20 dead letters again"))
	ask("XADD {q}:dead %d-0 job late _dead-stream q _dead-id 99-1 _dead-group g _dead-consumer c _dead-deliveries 3 _dead-reason failed", time.Now().Add(time.Hour).UnixMilli())
	b.want(replayAll, confirm, 303, "/ui/dead?done=replay-all", "reply=17-20") // the late letter neither counts nor spoils the confirmation
	b.want("dead?key=q&group=g&done=replay-all&reply=17-20", "", 200, "Replayed 17 of 20 dead letters", "Letters are left: 4.")
	if got := ask("XREADGROUP GROUP g c STREAMS q >"); strings.Count(got, "job") != 17 {
		t.Errorf("the group gets %s", got)
	}

	preview := b.want(purgeAll, "", 200, "Deletes 3 dead letters")
	b.want(purgeAll, formOf(preview, "retyped", "other"), 400, "nothing was done")
	b.want(purgeAll, formOf(preview, "retyped", "g"), 303, "reply=3-3")
	b.want(purgeAll, "", 400, "has no dead letters")
	if got := ask("XLEN {q}:dead"); got != "21" {
		t.Errorf("%s letters are left, not the late one and the 20 of the other group", got)
	}

	again := strings.Replace(replayAll, "group=g", "group=other", 1)
	b.want(again, formOf(b.want(again, "deleted=readd", 200, "READD")), 303, "reply=20-20")
	ask("DEL {q}:dead")
	b.shows("queues", "No dead letter waits")
	b.want("groups", "", 200, "!/ui/dead?") // although each group has made 20
}

func TestConsolePurgeHasABound(t *testing.T) {
	b, client := consoleNode(t, func(*Config) {})
	asker(t, client)("XGROUP CREATE q g 0 MKSTREAM")
	asker(t, client)("XGROUP CFGSET q g DEAD-LETTER {q}:dead")
	pipe := client.Pipeline()
	for i := 1; i <= 5002; i++ {
		pipe.Do(t.Context(), "XADD", "{q}:dead", i, "_dead-stream", "q", "_dead-group", "g")
	}
	if _, err := pipe.Exec(t.Context()); err != nil {
		t.Fatal(err)
	}
	b.want(purgeAll, "", 200, "Deletes the oldest 5,000 dead letters")
}

// TestConsoleReadsValues types sizes, durations and times into the forms, and looks at the command that each would send.
func TestConsoleReadsValues(t *testing.T) {
	b, client := consoleNode(t, func(*Config) {})
	asker(t, client)("XGROUP CREATE s g 0")
	asker(t, client)("XADD s 1767229200000-0 k v")
	const retain, retry, newGroup = "do/retain?key=s", "do/retry?key=s&group=g", "do/new-group?key=s"
	const now, moment = "1767229200000", "g2 1767225599999-9223372036854775807" // an hour after 2026 has begun, and just before it
	for _, c := range []struct {
		page, name, typed string
		status            int
		want              string
	}{
		{retain, "max-size", "1G", 200, "TRIM-MAXBYTES 1000000000<"},
		{retain, "max-size", "1gb", 200, "TRIM-MAXBYTES 1gb<"},
		{retain, "max-size", "1.5 GiB", 200, "TRIM-MAXBYTES 1536mb<"},
		{retain, "full-size", " 4Mi ", 200, "FULL-BYTES 4mb<"},
		{retain, "full-size", "4096", 200, "FULL-BYTES 4kb<"},
		{retain, "delete-empty", "1w", 200, "DELETE-EMPTY 7d<"},
		{retain, "max-size", "much", 400, "Max size: "},
		{retain, "max-entries", "1,000", 200, "TRIM-MAXLEN 1000<"},
		{retain, "max-entries", "1,5", 400, "not a whole number"},
		{retain, "max-age", "1h30m", 200, "TRIM-MAXAGE 90m<"},
		{retain, "max-age", "1.5h", 200, "TRIM-MAXAGE 90m<"},
		{retain, "max-age", "7d", 200, "TRIM-MAXAGE 7d<"},
		{retain, "max-age", "1w", 200, "TRIM-MAXAGE 7d<"},
		{retain, "max-age", "off", 200, "TRIM-MAXAGE OFF<"},
		{retain, "max-age", "6M", 400, "ambiguous"},
		{retain, "max-age", "30", 400, "unit"},
		{retain, "max-age", "", 400, "No field was changed"},
		{retry, "ack-timeout", "1.5m", 200, "ACK-TIMEOUT 90s<"},
		{retry, "ack-timeout", "2w", 400, "Ack timeout: "},
		{retry, "backoff", "0.5s, 1m30s,1d", 200, "BACKOFF 500ms,90s,1d<"},
		{retry, "backoff", "1s,5M", 400, "ambiguous"},
		{retry, "paused", "true", 200, "PAUSED YES<"},
		{retry, "dead-letter", "s:dead", 400, "{s}:dead"},
		{newGroup, "from", "2026-01-01T00:00:00Z", 200, moment},
		{newGroup, "from", "2026-01-01T01:00:00+01:00", 200, moment},
		{newGroup, "from", "2026-01-01 00:00:00", 200, moment},
		{newGroup, "from", "2026-01-01 00:00:00.000", 200, moment},
		{newGroup, "from", "2026-01-01 00:00:00 UTC", 200, moment},
		{newGroup, "from", "1h", 200, moment},
		{newGroup, "from", "0.5h30m", 200, moment},
		{newGroup, "from", "1M", 400, "ambiguous"},
	} {
		form := formOf(b.want(c.page, "", 200), c.name, c.typed, "now", now, "group", "g2")
		if page := b.want(c.page, form, c.status, c.want); c.status == 400 && !strings.Contains(formOf(page), c.name+"="+url.QueryEscape(c.typed)) {
			t.Errorf("after the refusal of %q, the form has lost it", c.typed)
		}
	}
}

func TestConsoleNewGroupKeepsBacklog(t *testing.T) {
	b, client := consoleNode(t, func(*Config) {})
	ask := asker(t, client)
	ask("XADD jobs 1-0 n 1")
	ask("XCFGSET jobs TRIM-MAXLEN 0 TRIM-REFS ACKED")
	const page = "do/new-group?key=jobs"
	form := b.want(page, "", 200)
	b.want(page, formOf(form, "group", "g"), 200, "XGROUP CREATE jobs g 0-0")
	b.want(page, formOf(form, "group", "g", "from", "end"), 200, "skips 1 entry", "Type the name to confirm")
	b.want(page, formOf(form, "group", "g", "from", "1h"), 400, "are no times")
}

func TestConsolePolicyForms(t *testing.T) {
	b, client := consoleNode(t, func(*Config) {})
	ask := asker(t, client)
	ask("XGROUP CREATE s g 0")
	ask("XGROUP CFGSET s g ACK-TIMEOUT 90s BACKOFF 1s,1m MAX-DELIVERIES 5")
	ask("XCFGSET s TRIM-MAXBYTES 64mb TRIM-MAXLEN 1000 TRIM-REFS KEEPREF")

	const retry = "do/retry?key=s&group=g"
	form := b.want(retry, "", 200, `value="1m30s"`, `value="1s, 1m"`, `value="no" selected`)
	ask("XGROUP CFGSET s g PAUSED YES") // while the form is open
	preview := b.want(retry, formOf(form, "max-deliveries", "", "dead-letter", "{s}:dead"), 200, ">XGROUP CFGSET s g MAX-DELIVERIES OFF DEAD-LETTER {s}:dead<")
	b.want(retry, formOf(preview), 303, "/ui/group?")
	for _, want := range []string{"ack-timeout:90000", "max-deliveries:<nil>", "dead-letter:{s}:dead", "paused:YES"} {
		if got := ask("XINFO GROUPS s POLICY"); !strings.Contains(got, want) {
			t.Errorf("%s is missing in %s", want, got)
		}
	}

	const retain = "do/retain?key=s"
	form = b.want(retain, "", 200, `value="1,000"`, `value="keepref" selected`)
	b.want(retain, formOf(form), 400, "No field was changed")
	b.want(retain, formOf(b.want(retain, formOf(form, "max-size", "1GiB"), 200, "!retyped")), 303)
	preview = b.want(retain, formOf(form, "max-entries", "0"), 200, "deletes 1 of 1 entry", "retyped")
	b.want(retain, formOf(preview), 400, "nothing was done")
	if got := ask("XINFO STREAM s POLICY"); !strings.Contains(got, "trim-maxlen:1000") || !strings.Contains(got, "trim-maxbytes:1073741824") {
		t.Error(got)
	}
	b.want("do/retry?key=s&group=missing", "", 404, "!<form")
}

func TestConsoleLists(t *testing.T) {
	b, client := consoleNode(t, func(*Config) {})
	ask := asker(t, client)
	b.want("mirrors", "", 200, "mirrors no other one")
	b.want("backups", "", 200, "No backup was reported", "millrace backup list")
	ask("MILLRACE BACKUP REPORT /mnt/<b> 70 20260101-000000.000 1767225600000 2048 1024")
	ask("MILLRACE BACKUP ARCHIVED 1767225660000 10000")
	b.want("backups", "", 200, "2026-01-01 00:00:00", "2.0 KiB", "/mnt/&lt;b&gt;", "newest 1 of 70 backups", "2026-01-01 00:01:00", "behind")
	b.want("events", "", 200, "The shards are created, because", "!args=", "!shard=")

	ask("XSCHED SET s report EVERY 1h * task <b>")
	for i := range 50 {
		ask("XADD s DELAY %dd * n %[1]d", i+1)
	}
	b.shows("queues", "/ui/scheduled?key=s")
	b.want("stream?key=s", "", 200, "/ui/scheduled?key=s")
	page := b.want("scheduled?key=s", "", 200, "51 scheduled entries", "report", "every 1h", "in 49 d", "!in 50 d", "!<b>")
	b.want(html.UnescapeString(regexp.MustCompile(`scheduled\?after=[^"]*`).FindString(page)), "", 200, "in 50 d", "!report")
	b.want("do/cancel?key=s&which=report", formOf(b.want("do/cancel?key=s&which=report", "", 200, "1 repeating entry")), 303, "reply=1")
	b.want("scheduled?key=s", "", 200, "50 scheduled entries", "!report")
	b.want("scheduled?key=missing", "", 404)
}

func TestConsoleMirrors(t *testing.T) {
	_, source := consoleNode(t, func(*Config) {})
	b, client := consoleNode(t, func(*Config) {})
	asker(t, client)("MILLRACE MIRROR CREATE dc-a %s orders:", source.Options().Addr)
	b.want("mirrors", "", 200, "dc-a", "following", "orders:*", source.Options().Addr, "do/pause-mirror")
	for _, step := range [][2]string{{"pause", "paused"}, {"resume", "following"}} {
		page := "do/" + step[0] + "-mirror?name=dc-a"
		b.want(page, formOf(b.want(page, "", 200)), 303)
		b.want("mirrors", "", 200, ">"+step[1]+"<")
	}
}

// TestConsoleGuardsQueues confirms each action on queues in a read-only console, as a user who may only read, and from another site.
func TestConsoleGuardsQueues(t *testing.T) {
	for guard, refusal := range map[string]string{"read-only": "is read-only", "reader": "NOPERM", "cross-site": "cross-origin"} {
		t.Run(guard, func(t *testing.T) {
			b, client := consoleNode(t, func(c *Config) {
				if guard == "read-only" {
					c.Console = guard
				}
			})
			ask := asker(t, client)
			giveUp(t, client, 2, "g")
			ask("XSCHED SET q report EVERY 1h * f v")
			b.shows("queues", "/ui/scheduled?key=q")
			b.shows("queues", "{q}:dead")
			pages := []string{"queues", "group?key=q&group=g", "dead?key=q&group=g", "scheduled?key=q", "mirrors", "backups", "tier"}
			if guard == "reader" {
				ask("ACL SETUSER ann on >pw ~q +@read")
				b.want("login", "user=ann&password=pw", 303)
				b.want("groups", "", 200, "unknown", "!/ui/dead?", "!/ui/backups", "!/ui/mirrors") // ann may not read the letters
				b.want("backups", "", 403)
				b.want("mirrors", "", 403)
				ask("ACL SETUSER ann ~{q}:dead")
				pages = pages[:4]
			}
			if guard != "cross-site" {
				for _, page := range pages {
					b.want(page, "", 200, "!/ui/do/", "!NOPERM")
				}
			}
			state := func() string {
				return ask("XRANGE {q}:dead - +") + ask("XINFO GROUPS q POLICY") + ask("XINFO STREAM q POLICY")
			}
			before, letter := state(), "?key=q&group=g&dead=%7Bq%7D:dead&id="+client.XRange(t.Context(), "{q}:dead", "-", "+").Val()[0].ID
			for page, typed := range map[string]string{
				replayAll: "deleted=keep", purgeAll: "x=", "do/replay-letter" + letter: "x=", "do/delete-letter" + letter: "x=",
				"do/retry?key=q&group=g": "paused=yes", "do/retain?key=q": "full-size=1G", "do/cancel?key=q&which=report": "x=",
				"do/pause-mirror?name=m": "x=", "do/resume-mirror?name=m": "x=",
			} {
				confirm := formOf(b.want(page, typed, 200), "retyped", "g")
				if guard == "cross-site" {
					b.header.Set("Sec-Fetch-Site", guard)
				} else {
					b.want(page, "", 403, "!<form method=\"post\" action=\"/ui/do")
				}
				b.want(page, confirm, 403, refusal)
				b.header.Del("Sec-Fetch-Site")
			}
			if after := state(); after != before {
				t.Errorf("before: %s\nafter:  %s", before, after)
			}
		})
	}
}
