package node

import (
	"encoding/base64"
	"fmt"
	"html"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"
)

// linkTo returns the address, below /ui/, of the nth link on a page that begins with prefix.
func linkTo(t *testing.T, page, prefix string, n int) string {
	t.Helper()
	links := regexp.MustCompile(`href="/ui/(`+regexp.QuoteMeta(prefix)+`[^"]*)"`).FindAllStringSubmatch(page, -1)
	if n >= len(links) {
		t.Fatalf("the page has %d links to %s\n%s", len(links), prefix, page)
	}
	return html.UnescapeString(links[n][1])
}

func celeryJob(n int) string {
	body := base64.StdEncoding.EncodeToString(fmt.Appendf(nil, `[[%d],{"to":"user%[1]d@example.com"},{}]`, n))
	return fmt.Sprintf(`{"body":%q,"headers":{"task":"mail.send","id":"job-%d"}}`, body, n)
}

func TestConsoleFindsKeys(t *testing.T) {
	b, client := consoleNode(t, func(*Config) {})
	ask := asker(t, client)
	b.want("lists", "", 200, "No key was found")
	ask("RPUSH jobs a b")
	ask("RPUSH other a")
	ask("SET text a")
	ask("RPUSH {millrace-db-3}celery task")
	ask("XADD {millrace-db-3}log * f v")
	ask("SET %s<b> a", strings.Repeat("é", 20_000))
	b.want("lists", "", 200, "/ui/list?key=jobs", ">2 elements<", "/ui/list?db=3&amp;key=celery", "!key=text")
	b.want("lists?db=3", "", 200, "key=celery", "!key=jobs")
	b.want("keys", "", 200, "/ui/key?key=text", "/ui/stream?key=s", "/ui/stream?key=%7Bmillrace-db-3%7Dlog", ">"+strings.Repeat("é", 200)+"…<", "!<b>")
	if page := b.want("keys?match=jobs", "", 200, "!key=other"); strings.Count(page, "/ui/list?key=jobs") != 1 {
		t.Errorf("the key with the typed name is not there once:\n%s", page)
	}
	b.want("key?key=log&db=3", "", 303, "/ui/stream?key=%7Bmillrace-db-3%7Dlog")
	b.want("key?key=missing", "", 404)
	b.want("key?key=text&db=16", "", 404)
	b.want("list?key=text", "", 400, "WRONGTYPE")

	for i := range 120 {
		ask("SET {millrace-db-5}k%d v", i)
	}
	found := 0
	for next := "keys?db=5"; next != ""; {
		page := b.want(next, "", 200)
		if found, next = found+strings.Count(page, "/ui/key?"), ""; strings.Contains(page, "Search more keys") {
			next = linkTo(t, page, "keys?cursor", 0)
		}
	}
	if found != 120 {
		t.Errorf("the pages have %d keys", found)
	}

	ask("ACL SETUSER ann on >pw ~other %%W~jobs +@read")
	b.want("login", "user=ann&password=pw", 303)
	b.want("keys", "", 200, "key=other", "!jobs", "!key=text")
	b.want("keys?match=jobs", "", 200, "!key=jobs")
	b.want("list?key=other", "", 200, "!/ui/do/")
	b.want("list?key=jobs", "", 403, "!class=\"entry\"")
	b.want("element?key=jobs&index=0", "", 403)
}

func TestConsoleReadsJobs(t *testing.T) {
	b, client := consoleNode(t, func(*Config) {})
	ask := asker(t, client)
	for i := range 60 {
		ask("LPUSH {millrace-db-1}celery %s", celeryJob(i))
	}
	page := b.want("list?db=1&key=celery", "", 200, "Celery pushes on the left", `aria-current="page">Oldest<`, ">mail.send<", ">job-0<", "user0@example.com", "!>job-50<")
	b.want(linkTo(t, page, "list?db=1&amp;key=celery&amp;offset", 0), "", 200, ">job-50<", ">-60<", "!>job-49<", "!>Next<")
	b.want("list?db=1&key=celery&end=left", "", 200, ">job-59<", "!>job-0<")
	for _, filter := range []string{"job-57", "user57@", "to%3Duser57"} {
		b.want("list?db=1&key=celery&filter="+filter, "", 200, ">job-57<", "!>job-0<")
	}

	ask("RPUSH rq:queue:default id1 id2")
	ask("HSET rq:job:id1 description tasks.add(<b>) status queued")
	page = b.want("list?key=rq:queue:default", "", 200, "RQ pushes on the right", ">tasks.add(&lt;b&gt;)<")
	b.want(linkTo(t, page, "key?", 0), "", 200, ">status<", "queued", "!<b>)")
	ask("ZADD bull:mail:delayed %d 17", 1767225600000*4096)
	b.want("zset?key=bull:mail:delayed", "", 200, ">2026-01-01 00:00:00<", "/ui/key?key=bull%3Amail%3A17")
	ask(`ZADD retry 1767225600.5 {"class":"Mailer","args":[7],"jid":"a1","error_message":"boom"} 3 plain`)
	b.want("key?key=retry", "", 200, ">2026-01-01 00:00:00<", ">3<", ">Mailer<", ">boom<")

	ask("SET \xff<b> \x00\x01\xff")
	b.want("key?key="+url.QueryEscape(`"\xff<b>"`), "", 200, "binary, 3 bytes: 00 01 ff", "!<b>", "!\xff")
	for i := range 300 {
		ask("SADD members m%d", i)
	}
	found := 0
	for next := "key?key=members"; next != ""; {
		page := b.want(next, "", 200)
		b.want(linkTo(t, page, "element?", 0), "", 200)
		if found, next = found+strings.Count(page, `class="entry"`), ""; strings.Contains(page, ">Next<") {
			next = linkTo(t, page, "key?cursor", strings.Count(page, ">First<"))
		}
	}
	if found != 300 {
		t.Errorf("the pages have %d members", found)
	}
}

// Small elements make the console ask for many at once, and that reply is too large for it.
func TestConsoleReadsLargeElements(t *testing.T) {
	b, client := consoleNode(t, func(*Config) {})
	b.reloads = 3 // on a busy machine, so many bytes may outlast the timeout of a page
	large := strings.Repeat("x", 3<<20)
	client.RPush(t.Context(), "{millrace-db-1}l", "small")
	for i := range 13 {
		client.RPush(t.Context(), "{millrace-db-1}l", fmt.Sprint("n", i, large))
	}
	page := b.want("list?key=l&db=1", "", 200, "small", "n9x", "only the beginning of 3.0 MiB", ">Next<", "!n12x")
	if len(page) > 256<<10 {
		t.Errorf("the page has %d bytes", len(page))
	}
	if file := b.want(linkTo(t, page, "element?", 3), "", 200, "attachment"); !strings.HasSuffix(file, "n0"+large) {
		t.Errorf("the download has %d bytes", len(file))
	}
}

func TestConsoleDeletesElements(t *testing.T) {
	b, client := consoleNode(t, func(*Config) {})
	ask := asker(t, client)
	const l = "{millrace-db-2}l"
	for _, c := range []struct {
		name, list string
		row        int
		meanwhile  []string // between the preview and its confirmation
		status     int
		want       string
	}{
		{"a list that rests", "a b c", 1, nil, 303, "[a c]"},
		{"both ends move", "a b c d", 1, []string{"LPUSH %s x y", "RPOP %s"}, 303, "[y x a c]"},
		{"a worker is faster", "a b c", 0, []string{"LPOP %s"}, 404, "[b c]"},
		{"one of equal elements", "a b a c a", 2, nil, 303, "[a b c a]"},
		{"equal elements, and the far end moves", "a b a", 2, []string{"RPUSH %s c"}, 303, "[a b c]"},
		{"an equal element takes its place", "a a a", 0, []string{"LPOP %s"}, 400, "[a a]"},
		{"only its twin is left", "a b a", 0, []string{"LPOP %s"}, 400, "[b a]"},
		{"it gets a twin", "a b", 1, []string{"LPUSH %s c b"}, 400, "[b c a b]"},
	} {
		ask("DEL %s", l)
		ask("RPUSH %s %s", l, c.list)
		action := linkTo(t, b.want("list?db=2&key=l", "", 200), "do/delete-element", c.row)
		form := b.confirmed(action, "")
		for _, command := range c.meanwhile {
			ask(command, l)
		}
		b.want(action, form, c.status)
		if got := ask("LRANGE %s 0 -1", l); got != c.want {
			t.Errorf("%s: the list is %s, want %s", c.name, got, c.want)
		}
	}

	ask("RPUSH twins A X B X C")
	page := b.want("list?key=twins", "", 200)
	ask("LPOP twins 2")
	b.want(linkTo(t, page, "do/delete-element", 1), "", 400, "choose the element again")
	b.want(linkTo(t, page, "do/delete-element", 2), "", 200, "The list has moved since")

	ask("ZADD z 1 a 2 b")
	action := linkTo(t, b.want("zset?key=z&end=right", "", 200), "do/delete-member", 0)
	form := b.confirmed(action, "", "ZREM z b")
	ask("ZADD z 3 b")
	b.want(action, form, 200) // it was scheduled anew
	b.want(action, b.confirmed(action, ""), 303, "/ui/zset?done=delete-member")
	if got := ask("ZRANGE z 0 -1"); got != "[a]" {
		t.Errorf("the members are %s", got)
	}

	ask("RPUSH l other")
	form = b.confirmed("do/empty-queue?db=2&key=l", "", "database 2, at this moment with 4 elements")
	b.want("do/empty-queue?key=l", form+"&retyped=l", 200) // another database
	ask("RPUSH %s late", l)
	b.want("do/empty-queue?db=2&key=l", form+"&retyped=l", 200, "with 5 elements", "arrivals=delete")
	b.want("do/empty-queue?arrivals=delete&db=2&key=l", form+"&retyped=l", 200) // nobody has agreed to that
	form = b.confirmed("do/empty-queue?db=2&key=l", "")
	ask("LPOP %s", l)
	ask("RPUSH %s later", l)
	b.want("do/empty-queue?db=2&key=l", form+"&retyped=l", 200) // the same length, but another job
	b.want("do/empty-queue?db=2&key=l", b.confirmed("do/empty-queue?db=2&key=l", "")+"&retyped=l", 303, "reply=5")
	form = b.confirmed("do/empty-queue?arrivals=delete&key=z", "", "deleted too")
	ask("ZADD z 9 late")
	b.want("do/empty-queue?arrivals=delete&key=z", form+"&retyped=z", 303, "reply=2")
	b.want("queues?done=empty-queue&reply=5", "", 200, "It had 5 elements")
	b.want("list?db=2&key=l", "", 200, "The list is empty")
	b.want("do/empty-queue?key=s", "", 400, "no list")
	if got := ask("LLEN l"); got != "1" {
		t.Errorf("the list of database 0 has %s elements", got)
	}
}

func TestConsoleShowsAllQueues(t *testing.T) {
	b, client := consoleNode(t, func(*Config) {})
	ask := asker(t, client)
	ask("RPUSH {millrace-db-1}celery a b c")
	ask("ZADD {millrace-db-2}retry 1767225600 a")
	ask("XADD {millrace-db-1}log * f v")
	ask("XADD {millrace-db-1}log * f v")
	ask("XGROUP CREATE {millrace-db-1}log g 0")
	ask("XGROUP CREATE s g $")
	for _, name := range []string{"celery", "retry", "log / g", "s / g"} {
		b.shows("queues", ">"+name+"<")
	}
	if page := b.want("queues", "", 200); !regexp.MustCompile(`(?s)>celery<.*>log / g<.*>retry<.*>s / g<`).MatchString(page) {
		t.Errorf("the deepest queue is not the first:\n%s", page)
	}
	ask("XADD {millrace-db-3}later DELAY 3600000 * f v")
	b.shows("queues?db=3", "/ui/scheduled?")
	b.want("queues?db=0", "", 200, "!/ui/scheduled?")
	b.want("queues?db=1", "", 200, "!/ui/scheduled?")
	long := strings.Repeat("q", 300)
	ask("RPUSH %s a", long)
	b.shows("list?key="+long, "Oldest has waited")
	b.want("queues?db=1", "", 200, ">celery<", ">log / g<", "!>retry<", "!>s / g<")
	b.want("queues?db=0", "", 200, ">s / g<", "!>celery<", "!>log / g<")
	b.want("", "", 200, "/ui/list?db=1&amp;key=celery", "/ui/zset?db=2&amp;key=retry")
	b.want("list?db=1&key=celery", "", 200, "Oldest has waited", "Wait of the oldest", "!note warning\">")

	ask("ACL SETUSER ann on >pw ~retry +@read +select")
	b.want("login", "user=ann&password=pw", 303)
	b.want("queues", "", 200, ">retry<", "!celery")
	b.want("", "", 200, ">retry<", "!celery")
}

func TestConsoleSearchesEachAllowedDatabase(t *testing.T) {
	b, client := consoleNode(t, func(*Config) {})
	ask := asker(t, client)
	for _, key := range []string{"job0", "{millrace-db-1}job1", "{millrace-db-2}job2"} {
		ask("RPUSH %s a", key)
	}
	for db, other := range map[int]int{1: 2, 2: 1} {
		ask("ACL SETUSER ann reset on >pw ~* +@read -select +select|%d", db)
		b.want("login", "user=ann&password=pw", 303)
		b.want("keys?match=job", "", 200, "key=job0", fmt.Sprint("key=job", db), fmt.Sprint("!key=job", other))
		b.want(fmt.Sprint("keys?db=", other), "", 403)
	}
}

// The console starts in database 0, although the clients of this node start in database 15.
func TestConsoleKeepsUserInTheDefaultDatabase(t *testing.T) {
	b, client := consoleNode(t, func(c *Config) { c.DefaultDB = 15 })
	ask := asker(t, client)
	ask("ACL SETUSER ann on >pw ~* +@read")
	zero := client.Conn()
	defer zero.Close()
	if err := zero.Select(t.Context(), 0).Err(); err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"private", "{millrace-db-3}private"} {
		if err := zero.Do(t.Context(), "XADD", key, "1-1", "f", "hidden").Err(); err != nil {
			t.Fatal(err)
		}
	}
	b.want("login", "user=ann&password=pw", 303)
	b.want("stream?key=%7Bmillrace-db-15%7Ds", "", 200)
	b.want("keys", "", 200, "!private")
	b.want("entry?key=private&id=1-1", "", 403)
	b.want("entry?key=%7Bmillrace-db-3%7Dprivate&id=1-1", "", 403)
}

func TestConsolePagesLeaveACLLogEmpty(t *testing.T) {
	b, client := consoleNode(t, func(*Config) {})
	ask := asker(t, client)
	ask("RPUSH rq:queue:a id id")
	ask("HSET rq:job:id description d")
	ask("XGROUP CREATE s g 0")
	ask("SET private v")
	client.Set(t.Context(), "", "v", 0)
	pages := strings.Fields(`? queues groups streams keys lists nodes shards usage events backups mirrors tier clients slowlog settings users
		keys?match=private keys?db=1 key?key= key?key=private key?key=rq:job:id list?key=rq:queue:a zset?key=rq:z element?key=private
		stream?key=s entry?key=s&id=1-1 tail?key=s export?key=s group?key=s&group=g dead?key=s&group=g scheduled?key=s
		do/empty-queue?key=rq:queue:a do/delete-element?key=rq:queue:a&index=0`)
	for _, rules := range []string{"~rq:* +@all", "~rq:* ~s +@all -@admin -@dangerous -pttl -hget -llen -xinfo -select", "~* +scan +type +lrange +llen +hscan +xrange", ""} {
		ask("ACL SETUSER ann reset on >pw %s", rules)
		b.want("login", "user=ann&password=pw", 303)
		for _, page := range pages {
			r := httptest.NewRequest("GET", "http://localhost/ui/"+page, nil)
			r.RemoteAddr, r.Header = b.from, b.header
			b.n.http.Handler.ServeHTTP(httptest.NewRecorder(), r)
			if log := ask("ACL LOG"); log != "[]" {
				t.Fatalf("%s with the rules %q: %s", page, rules, log)
			}
		}
	}
}
