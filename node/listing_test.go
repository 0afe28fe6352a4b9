package node

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"millrace/admin"
	"millrace/internal/kv"
	"millrace/node/internal/census"
	"millrace/resp"
)

// TestQueues lists the queues of all databases with their workers, as far as the user may read them.
func TestQueues(t *testing.T) {
	b, client := consoleNode(t, func(*Config) {})
	dial := func() *admin.Conn {
		nc, err := net.Dial("tcp", b.n.members.addrs.Client)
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
		matches := await(ctx, func() bool {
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
		return err == nil && len(h.Nodes[b.n.members.id]["depth"]) > 0
	}
	hasHistory("open:later") // begins its trend
	b.n.services.recorder.trends.Add(b.n.services.listings.census.Tables())
	for read, want := range map[string]string{"lrange": "2 open list 2 0", "zrange": "2 open:later zset 1 0"} {
		asker(t, client)("ACL SETUSER reader -lrange -zrange +" + read)
		listed(want)
		if list, sorted := hasHistory("open"), hasHistory("open:later"); list != (read == "lrange") || sorted == list {
			t.Errorf("with %s: the history of a list %t, of a sorted set %t", read, list, sorted)
		}
	}
}

// A shard that cannot be counted makes its node unhealthy after ten seconds.
func TestOldFiguresAreAProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stuck := func(ctx context.Context, _ uint32, _ ...string) (resp.Value, error) {
			<-ctx.Done()
			return resp.Value{}, ctx.Err()
		}
		l := &listings{members: &members{id: "me"}, census: census.New(census.Config{Led: func() []uint32 { return []uint32{7} }, Read: stuck})}
		go l.census.Run(t.Context())
		var problems admin.Problems
		for _, wait := range []time.Duration{9 * time.Second, 3 * time.Second} {
			time.Sleep(wait)
			l.ownProblems(&problems)
		}
		if len(problems) != 1 || problems.Healthy() || problems[0].Text != "shard 7 has no lags and depths: node me has been counting its keys for 12 s" {
			t.Errorf("%+v", problems)
		}
	})
}

// A constant lag is drawn as itself or as a gap, also while its shard moves from one node to another.
func TestLagHasGapsAndNoZeros(t *testing.T) {
	const half = kv.Slots / 2
	for name, test := range map[string]struct {
		nodes map[string]map[string][]float32
		want  string
	}{
		"a change of leader": {map[string]map[string][]float32{
			"a": {"lag": {175, 175, 0, 0, 0, 0}, countedSeries: {half, half, 0, 0, 0, 0}},
			"b": {"lag": {0, 0, 0, 0, 175, 175}, countedSeries: {half, half, half, half, kv.Slots, kv.Slots}},
		}, "[175 175 NaN NaN NaN 175]"},
		"the mean of a step with a change": {map[string]map[string][]float32{
			"a": {"lag": {175, 88, 0, 0}, countedSeries: {kv.Slots, half, 0, 0}},
			"b": {"lag": {0, 88, 175, 175}, countedSeries: {0, half, kv.Slots, kv.Slots}},
		}, "[175 NaN NaN 175]"},
		"a node that has restarted": {map[string]map[string][]float32{
			"a": {"lag": {175}, countedSeries: {half}},
			"b": {"lag": {0, 0}, countedSeries: {half, half}},
		}, "[NaN 175]"},
		"a node of the release before": {map[string]map[string][]float32{
			"a": {"lag": {175}},
			"b": {"lag": {0}, countedSeries: {half}},
		}, "[175]"},
	} {
		var h admin.History
		sent, err := json.Marshal(admin.History{Uncounted: takeUncounted(test.nodes), Nodes: test.nodes})
		if err == nil {
			err = json.Unmarshal(sent, &h)
		}
		if got := fmt.Sprint(h.Max("lag")); err != nil || got != test.want || slices.Contains(strings.Split(string(sent), `"`), countedSeries) {
			t.Errorf("%s: %s from %s, %v", name, got, sent, err)
		}
	}
}
