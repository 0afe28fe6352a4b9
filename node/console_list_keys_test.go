package node

import (
	"strings"
	"testing"
)

func TestConsoleListKeys(t *testing.T) {
	b, client := consoleNode(t, func(*Config) {})
	ask := asker(t, client)
	b.want("lists", "", 200, "No list was found")
	ask("RPUSH jobs <b> %s%s last", strings.Repeat("é", 500), strings.Repeat(" x", 48))
	ask("RPUSH other a")
	ask("SET text a")
	b.want("lists", "", 200, "/ui/list?key=jobs", ">51<", "key=other", "!key=text")
	b.want("lists?match=job", "", 200, "key=jobs", "!key=other")
	b.want("list?key=jobs", "", 200, "51 elements", "&lt;b&gt;", "!<b>", ">"+strings.Repeat("é", 400)+"…<", "offset=50", "!>last<")
	b.want("list?key=jobs&offset=50", "", 200, ">last<", "!&lt;b&gt;")
	b.want("list?key=text", "", 400, "WRONGTYPE")

	ask("RPUSH {millrace-db-3}celery task")
	b.want("lists", "", 200, "/ui/lists?db=3", "Database 3 has 1 key<", "!Database 0")
	b.want("lists?db=3", "", 200, "/ui/list?db=3&amp;key=celery", "!key=jobs", "!Database 3 has")
	b.want("list?db=3&key=celery", "", 200, ">task<")

	ask("ACL SETUSER ann on >pw ~other +@read")
	b.want("login", "user=ann&password=pw", 303)
	b.want("lists", "", 200, "key=other", "!key=jobs")
	b.want("list?key=jobs", "", 403, "!&lt;b&gt;")
}
