package node

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"millrace/admin"
	"millrace/node/internal/leadercall"
)

// TestQueues lists the queues of all databases with their workers, as far as the user may read them.
func TestQueues(t *testing.T) {
	b, client := consoleNode(t, func(*Config) {})
	dial := func() *admin.Conn {
		nc, err := net.Dial("tcp", b.n.members.Addrs.Client)
		if err != nil {
			t.Fatal(err)
		}
		conn := admin.NewConn(t.Context(), nc, 0)
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	conn, worker := dial(), dial()
	listed := func(want string) {
		t.Helper()
		var got []string
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		matches := leadercall.Await(ctx, func() bool {
			l, err := conn.Queues(admin.Query{Count: 10})
			got = nil
			for _, q := range l.Rows {
				got = append(got, fmt.Sprint(q.DB, " ", q.Name, " ", q.Type, " ", q.Depth, " ", q.Waiting))
			}
			return err == nil && len(l.Missing) == 0 && strings.Join(got, "; ") == want
		})
		if !matches {
			t.Fatalf("got %q, want %s", got, want)
		}
	}
	listed("")
	asker(t, client)("ACL SETUSER reader on >secret %%R~open* +@read +select")
	if _, err := conn.Pipeline([]string{"LPUSH", "private", "a"}, []string{"SELECT", "2"}, []string{"LPUSH", "open", "a"}, []string{"ZADD", "open:later", "1", "a"}); err != nil {
		t.Fatal(err)
	}
	if _, err := worker.Pipeline([]string{"SELECT", "2"}, []string{"LPUSH", "open", "b"}, []string{"RPOP", "open", "2"}); err != nil {
		t.Fatal(err)
	}
	popped := make(chan error)
	go func() {
		_, err := worker.Do("BRPOP", "open", "0")
		popped <- err
	}()
	listed("2 open list 0 1; 2 open:later zset 1 0; 0 private list 1 0")
	if _, err := conn.Pipeline([]string{"LPUSH", "open", "a", "b", "c"}, []string{"AUTH", "reader", "secret"}); err != nil || <-popped != nil {
		t.Fatal(err)
	}
	listed("2 open list 2 0; 2 open:later zset 1 0")
	if _, err := conn.QueueHistory("open", 60); err != nil {
		t.Error(err)
	}
	if _, err := conn.QueueHistory("private", 60); !admin.Refused(err, "NOPERM") {
		t.Errorf("the history of a hidden queue: %v", err)
	}

	hasHistory := func(key string) bool {
		h, err := conn.QueueHistory(key, 60)
		return err == nil && len(h.Nodes[b.n.members.ID]["depth"]) > 0
	}
	hasHistory("open:later") // begins its trend
	b.n.services.monitor.Recorder.StepTrends()
	for read, want := range map[string]string{"lrange": "2 open list 2 0", "zrange": "2 open:later zset 1 0"} {
		asker(t, client)("ACL SETUSER reader -lrange -zrange +" + read)
		listed(want)
		if list, sorted := hasHistory("open"), hasHistory("open:later"); list != (read == "lrange") || sorted == list {
			t.Errorf("with %s: the history of a list %t, of a sorted set %t", read, list, sorted)
		}
	}
}
