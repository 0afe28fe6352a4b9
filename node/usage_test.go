package node

import (
	"crypto/rand"
	"maps"
	"net"
	"slices"
	"testing"

	"millrace/admin"
	"millrace/admin/figures"
	"millrace/node/internal/leadercall"
)

// TestUsage names the script that costs most, the hottest keys that a user may read, and the largest database.
func TestUsage(t *testing.T) {
	b, _ := consoleNode(t, func(*Config) {})
	nc, err := net.Dial("tcp", b.n.members.Addrs.Client)
	if err != nil {
		t.Fatal(err)
	}
	conn := admin.NewConn(t.Context(), nc, 0)
	defer conn.Close()
	do := func(times int, words ...string) {
		t.Helper()
		for range times {
			if _, err := conn.Do(words...); err != nil {
				t.Fatal(words, err)
			}
		}
	}
	noise := make([]byte, 1<<20) // it goes to a blob file, and cannot be compressed
	rand.Read(noise)
	do(1, "ACL", "SETUSER", "reader", "on", ">secret", "%R~open*", "+@read", "+select")
	do(1, "SELECT", "3")
	do(3, "EVAL", "return 1", "0")
	do(2, "EVAL", "-- <b>dear</b>\nfor i = 1, 1e4 do end", "0")
	do(1, "SET", "open\x1b", string(noise))
	do(400, "GET", "private")
	do(200, "EXISTS", "open\x1b") // with GET, 200 MiB of replies could outlast the time for which keys are counted

	if s, err := conn.Scripts(); err != nil || len(s.Rows) != 2 || s.Rows[0].Calls != 2 || s.Rows[0].Excerpt != "<b>dear</b> for i = 1, 1e4 do end" {
		t.Errorf("scripts: %+v, %v", s, err)
	}
	if h, err := conn.HotKeys(); err != nil || len(h.Rows) != 2 || h.Rows[0].Key != "private" || h.Rows[0].DB != 3 {
		t.Errorf("hot keys: %+v, %v", h, err)
	}
	var d admin.Databases
	flushed := leadercall.Await(t.Context(), func() bool { // the flush may take longer than the command waits
		d, err = conn.Databases()
		return err == nil && len(d.Rows) == 2 && d.Rows[0].Bytes != nil && d.Rows[1].Bytes != nil && len(d.Missing) == 0
	})
	if !flushed {
		t.Fatalf("databases: %+v, %v", d, err)
	}
	if small, large := d.Rows[0], d.Rows[1]; large.DB != 3 || large.Keys != 1 || *large.Bytes < 1<<20 || *small.Bytes > 1<<16 {
		t.Errorf("database 0 has %s, and %+v has %s", figures.DatabaseSize(&small), large, figures.DatabaseSize(&large))
	}
	b.want("usage", "", 200, "&lt;b&gt;dear", "private", `open\x1b`, "One copy on disk", "The youngest node started")

	do(1, "ACL", "SETUSER", "worker", "on", ">secret", "~priv*", "+millrace|hotkeys", "+select", "+get")
	do(1, "AUTH", "worker", "secret")
	if h, err := conn.HotKeys(); err != nil || len(h.Rows) != 1 || h.Rows[0].Key != "private" {
		t.Errorf("the hot keys of a user without XRANGE: %+v, %v", h, err)
	}
	do(1, "AUTH", "reader", "secret")
	if h, err := conn.HotKeys(); err != nil || len(h.Rows) != 1 || h.Rows[0].Key != "open\x1b" {
		t.Errorf("the reader's hot keys: %+v, %v", h, err)
	}
	if _, err := conn.Scripts(); !admin.Refused(err, "NOPERM") {
		t.Errorf("the reader asks for scripts: %v", err)
	}
}

// A worker names all its queues in each pop, and the busy one need not be the first. Only that one is hot.
func TestHotKeysOfAPopWithSeveralKeys(t *testing.T) {
	b, client := consoleNode(t, func(*Config) {})
	pipe := client.Pipeline()
	pipe.RPush(t.Context(), "{q}busy", slices.Repeat([]any{"job"}, 200)...)
	pipe.Do(t.Context(), "XGROUP", "CREATE", "{q}quiet", "g", "0", "MKSTREAM")
	pipe.Do(t.Context(), "XGROUP", "CREATE", "{q}group", "g", "0", "MKSTREAM")
	pipe.Do(t.Context(), "XADD", "{q}read", "*", "f", "v")
	pipe.Eval(t.Context(), "for i = 1, 200 do redis.call('XADD', KEYS[1], '*', 'f', 'v') end return 1", []string{"{q}group"})
	for range 200 {
		pipe.Do(t.Context(), "BRPOP", "{q}idle", "{q}busy", "1")
		pipe.Do(t.Context(), "XREAD", "STREAMS", "{q}quiet", "{q}read", "0", "0")
		pipe.Do(t.Context(), "XREADGROUP", "GROUP", "g", "c", "COUNT", "1", "STREAMS", "{q}quiet", "{q}group", ">", ">")
	}
	if _, err := pipe.Exec(t.Context()); err != nil {
		t.Fatal(err)
	}
	if rates := b.n.replicas.Counts.Keys.Rates(); !slices.Equal(slices.Sorted(maps.Keys(rates)), []string{"{q}busy", "{q}group", "{q}read"}) {
		t.Errorf("calls a second: %v", rates)
	}
}
