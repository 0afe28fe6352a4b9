package examples

import (
	_ "embed"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

//go:embed applications_code_test.go
var compiledCode string

// reminderDelay has a fraction of a millisecond, like a result of time.Until.
const reminderDelay = time.Hour - time.Microsecond

func TestApplicationsInGo(t *testing.T) {
	t.Parallel()
	if !strings.HasSuffix(compiledCode, pageCode(t, "go")) {
		t.Fatal("the page and applications_code_test.go have different code")
	}
	ctx := t.Context()
	rdb := startNode(t)
	err := errors.Join(
		declare(ctx, rdb),
		declare(ctx, rdb),
		remind(ctx, rdb, "ann", 0),
		remind(ctx, rdb, "bob", 0),
		remind(ctx, rdb, "cat", reminderDelay),
		work(ctx, rdb, "good", func(redis.XMessage) error { return nil }),
		work(ctx, rdb, "bad", func(redis.XMessage) error { return errors.New("no such address") }),
	)
	if err != nil {
		t.Fatal(err)
	}
	checkMail(t, rdb)
}

// pythonCalls are the calls of TestApplicationsInGo.
const pythonCalls = `
import sys, redis
from datetime import timedelta

r = redis.Redis.from_url("redis://" + sys.argv[1])
declare(r)
declare(r)
remind(r, "ann", timedelta())
remind(r, "bob", timedelta())
remind(r, "cat", timedelta(hours=1, microseconds=-1))
work(r, "good", lambda fields: fields[b"customer"])
work(r, "bad", lambda fields: fields[b"address"])
`

func TestApplicationsInPython(t *testing.T) {
	t.Parallel()
	if !*installed {
		t.Skip("only with -installed, as in make examples")
	}
	rdb := startNode(t)
	if err := runStep(".", "/usr/bin/python3", "-c", pageCode(t, "python")+pythonCalls, rdb.Options().Addr); err != nil {
		t.Fatal(err)
	}
	checkMail(t, rdb)
}

// pageCode returns the page's only block of code in a language.
func pageCode(t *testing.T, language string) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/how-to/applications.md")
	if err != nil {
		t.Fatal(err)
	}
	blocks := strings.Split(string(page), "```"+language+"\n")[1:]
	if len(blocks) != 1 {
		t.Fatalf("the page has %d blocks of %s, want 1", len(blocks), language)
	}
	code, _, _ := strings.Cut(blocks[0], "```")
	return code
}

func startNode(t *testing.T) *redis.Client {
	t.Helper()
	if testing.Short() {
		t.Skip("it starts a server")
	}
	c := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 1})
	rdb := redis.NewClient(&redis.Options{Addr: c.Nodes[0].Addr.Client, ReadTimeout: 20 * time.Second})
	t.Cleanup(func() { rdb.Close() })
	return rdb
}

// checkMail checks that one entry is done, one waits for its retry, and one is delayed, each for the time that the code meant.
func checkMail(t *testing.T, rdb *redis.Client) {
	t.Helper()
	stream, _ := rdb.Do(t.Context(), "XINFO", "STREAM", "mail", "POLICY").Val().(map[any]any)
	if stream["partitions"] != int64(4) {
		t.Errorf("the stream is %v, want 4 partitions", stream)
	}
	if group := rdb.XInfoGroups(t.Context(), "mail").Val(); len(group) != 1 || group[0].EntriesRead != 2 {
		t.Errorf("the groups are %+v, want one that has read 2 entries", group)
	}
	retry := onlyRow(t, rdb, "XPENDING", "mail", "senders", "RETRY", "-", "+", 10)
	pauseMS, _ := retry[4].(int64)
	pause := time.Duration(pauseMS) * time.Millisecond
	if retry[5] != "waiting" || (pause-5*time.Minute).Abs() > time.Minute {
		t.Errorf("the failed entry is %v, want it to wait for five minutes", retry)
	}
	delayed := onlyRow(t, rdb, "XSCHED", "LIST", "mail")
	delay := time.Until(time.UnixMilli(delayed[1].(int64)))
	if (delay - reminderDelay).Abs() > time.Minute {
		t.Errorf("the delayed entry is due in %v, want %v", delay, reminderDelay)
	}
}

func onlyRow(t *testing.T, rdb *redis.Client, args ...any) []any {
	t.Helper()
	rows, err := rdb.Do(t.Context(), args...).Slice()
	if err != nil || len(rows) != 1 {
		t.Fatalf("%v: %v, %v; want one row", args, rows, err)
	}
	return rows[0].([]any)
}
