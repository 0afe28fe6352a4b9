// Package keda shows that Millrace answers the commands of KEDA's scalers for Redis Streams.
package keda

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"sigs.k8s.io/yaml"

	"millrace/test/cluster"
)

func TestMain(m *testing.M) { os.Exit(cluster.RunMain(m)) }

// trigger is a trigger of a ScaledObject.
type trigger struct {
	Name     string
	Metadata struct{ Stream, ConsumerGroup, LagCount string }
}

func readTriggers(t *testing.T) (triggers []trigger) {
	t.Helper()
	file, err := os.ReadFile("scaledobjects.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for doc := range strings.SplitSeq(string(file), "\n---\n") {
		var object struct{ Spec struct{ Triggers []trigger } }
		if err := yaml.Unmarshal([]byte(doc), &object); err != nil {
			t.Fatal(err)
		}
		triggers = append(triggers, object.Spec.Triggers...)
	}
	return triggers
}

// measure returns the number by which KEDA scales for a trigger.
func (tr trigger) measure(ctx context.Context, c redis.Cmdable) (int64, error) {
	m := tr.Metadata
	switch {
	case m.ConsumerGroup == "":
		return c.XLen(ctx, m.Stream).Result()
	case m.LagCount != "":
		return lag(ctx, c, m.Stream, m.ConsumerGroup)
	}
	pending, err := c.XPending(ctx, m.Stream, m.ConsumerGroup).Result()
	if err != nil {
		return 0, err
	}
	return pending.Count, nil
}

// hasLag matches the INFO of Redis 7 and later. KEDA refuses to read the lag from other servers.
var hasLag = regexp.MustCompile(`(?m)^redis_version:([7-9]|\d\d+)\.`)

func lag(ctx context.Context, c redis.Cmdable, stream, group string) (int64, error) {
	if info, err := c.Info(ctx).Result(); err != nil || !hasLag.MatchString(info) {
		return 0, fmt.Errorf("INFO names no version from 7 on: %w", err)
	}
	groups, err := c.XInfoGroups(ctx, stream).Result()
	if err != nil && err.Error() != "ERR no such key" { // KEDA compares the whole text
		return 0, err
	}
	for _, g := range groups {
		if g.Name == group {
			return g.Lag, nil
		}
	}
	return c.XLen(ctx, stream).Result()
}

func TestTriggers(t *testing.T) {
	c, ctx := cluster.Start(t, cluster.Options{}), t.Context()
	admin := redis.NewClient(&redis.Options{Addr: c.Addrs()[0]})
	defer admin.Close()
	run := func(commands string) {
		for command := range strings.SplitSeq(commands, ";") {
			var args []any
			for word := range strings.FieldsSeq(command) {
				args = append(args, word)
			}
			if err := admin.Do(ctx, args...).Err(); err != nil {
				t.Fatalf("%s: %v", command, err)
			}
		}
	}
	const rules = " on >secret ~* +ping +info +xlen +xpending +xinfo|groups"
	run("ACL SETUSER keda" + rules + "; ACL SETUSER keda-cluster" + rules + " +cluster|slots +command")
	for _, addr := range c.Addrs() {
		awaitUser(t, addr, "keda-cluster") // the later of the two
	}
	scalers := map[string]redis.UniversalClient{
		"redis-cluster-streams": redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs()[:1], Username: "keda-cluster", Password: "secret"}),
	}
	for _, addr := range c.Addrs() {
		scalers["redis-streams at "+addr] = redis.NewClient(&redis.Options{Addr: addr, Username: "keda", Password: "secret"})
	}
	for _, scaler := range scalers {
		defer scaler.Close()
	}

	for _, step := range []struct{ commands, want string }{
		{"PING", "lag=0 pending=NOGROUP length=0"},
		{"XADD orders 1 a b; XADD orders 2 a b; XADD orders 3 a b; XADD mails 1 a b", "lag=3 pending=NOGROUP length=1"},
		{"XGROUP CREATE orders workers 0", "lag=3 pending=0 length=1"},
		{"XREADGROUP GROUP workers alice COUNT 2 STREAMS orders >", "lag=1 pending=2 length=1"},
		{"XACK orders workers 1 2; XDEL mails 1", "lag=1 pending=0 length=0"},
		{"XADD orders 4 a b; XADD orders 5 a b; XDEL orders 4", "lag=-1 pending=0 length=0"}, // go-redis's word for no lag
		{"XREADGROUP GROUP workers alice STREAMS orders >", "lag=0 pending=2 length=0"},
		{"XCFGSET orders COMPACT item; XADD orders 6 item tea; XADD orders 7 item rice; XADD orders 8 item tea", "lag=2 pending=2 length=0"},
	} {
		run(step.commands)
		for name, scaler := range scalers {
			if got := poll(t, scaler); got != step.want {
				t.Errorf("%s after %s: %s, want %s", name, step.commands, got, step.want)
			}
		}
	}
}

// awaitUser waits until the node at addr has heard of a user.
func awaitUser(t *testing.T, addr, user string) {
	t.Helper()
	rdb := redis.NewClient(&redis.Options{Addr: addr, Username: user, Password: "secret"})
	defer rdb.Close()
	for deadline := time.Now().Add(cluster.HealthyTimeout); ; time.Sleep(100 * time.Millisecond) {
		err := rdb.Ping(t.Context()).Err()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

// poll returns the numbers of all triggers in one line.
func poll(t *testing.T, scaler redis.Cmdable) string {
	t.Helper()
	if err := scaler.Ping(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	var numbers []string
	for _, tr := range readTriggers(t) {
		switch n, err := tr.measure(t.Context(), scaler); {
		case redis.HasErrorPrefix(err, "NOGROUP"):
			numbers = append(numbers, tr.Name+"=NOGROUP")
		case err != nil:
			t.Fatalf("%s: %v", tr.Name, err)
		default:
			numbers = append(numbers, fmt.Sprint(tr.Name, "=", n))
		}
	}
	return strings.Join(numbers, " ")
}
