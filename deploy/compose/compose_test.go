// Package compose tests the docker-compose cluster in containers. The test starts it as `make compose`
// does, logs in with the printed command, writes and consumes entries, kills the container of the
// leader, and checks that nothing is missing.
package compose

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/admin"
)

var withCompose = flag.Bool("compose", false, "run against containers; needs a Docker Engine, docker-compose, redis-cli and the image of `make image`")

const (
	project  = "millrace-compose-test"
	entries  = 2000 // written in each phase
	startsIn = 120 * time.Second
)

// service is one node of docker-compose.yml.
type service struct {
	name, client, http string
}

var services = []service{
	{"node1", "127.0.0.1:17001", "127.0.0.1:19001"},
	{"node2", "127.0.0.1:17002", "127.0.0.1:19002"},
	{"node3", "127.0.0.1:17003", "127.0.0.1:19003"},
}

// compose runs docker-compose on the project of this test.
func compose(args ...string) (string, error) {
	return run(exec.Command("docker-compose", append([]string{"-p", project}, args...)...))
}

// shell runs a command line in the root of the repository, and returns its output.
func shell(t *testing.T, line, input string) string {
	t.Helper()
	cmd := exec.Command("sh", "-c", line)
	cmd.Dir, cmd.Stdin = "../..", strings.NewReader(input)
	out, err := run(cmd)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// run runs cmd with the project and the ports of this test in its environment.
func run(cmd *exec.Cmd) (string, error) {
	cmd.Env = append(cmd.Environ(), "COMPOSE=docker-compose -p "+project)
	for i, s := range services {
		cmd.Env = append(cmd.Env, fmt.Sprintf("MILLRACE_PORT%d=%s", i+1, s.client[len("127.0.0.1:"):]),
			fmt.Sprintf("MILLRACE_HTTP%d=%s", i+1, s.http[len("127.0.0.1:"):]))
	}
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	err := cmd.Run()
	if err != nil {
		err = fmt.Errorf("%v: %w\n%s", cmd, err, out.String())
	}
	return out.String(), err
}

// secret returns a secret that secrets.sh has made, or "" if there is none.
func secret(name string) string {
	b, _ := os.ReadFile(filepath.Join("secrets", name)) // the nodes refuse an empty one
	return string(b)
}

func must(t *testing.T, args ...string) {
	t.Helper()
	if _, err := compose(args...); err != nil {
		t.Fatal(err)
	}
}

// status asks node s for the status of the cluster. It returns an error if the cluster is
// not healthy.
func status(s service) (admin.Status, error) {
	var st admin.Status
	req, err := http.NewRequest(http.MethodGet, "http://"+s.http+"/status", nil)
	if err != nil {
		return st, err
	}
	req.Header.Set("Authorization", "Bearer "+secret("http-token"))
	r, err := (&http.Client{Timeout: 5 * time.Second}).Do(req)
	if err != nil {
		return st, err
	}
	defer r.Body.Close()
	if err := json.NewDecoder(r.Body).Decode(&st); err != nil {
		return st, err
	}
	if !st.Healthy {
		return st, fmt.Errorf("not healthy: %s", st.Why())
	}
	return st, nil
}

// waitHealthy waits until node s reports a healthy cluster.
func waitHealthy(t *testing.T, s service) admin.Status {
	t.Helper()
	for deadline := time.Now().Add(startsIn); ; time.Sleep(200 * time.Millisecond) {
		st, err := status(s)
		if err == nil {
			return st
		}
		if time.Now().After(deadline) {
			logs, _ := compose("logs", "--tail=40")
			t.Fatalf("%s after %v: %v\n%s", s.name, startsIn, err, logs)
		}
	}
}

func connect(s service) *redis.Client {
	return redis.NewClient(&redis.Options{Addr: s.client, Password: secret("password"), MaxRetries: -1, ReadTimeout: 10 * time.Second})
}

// TestSecrets runs secrets.sh twice. Other users cannot reach the secrets, and the second run keeps them.
func TestSecrets(t *testing.T) {
	dir := t.TempDir()
	script, err := os.ReadFile("secrets.sh")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "secrets.sh"), script, 0o700); err != nil {
		t.Fatal(err)
	}
	made := func() map[string]string {
		if out, err := exec.Command("sh", filepath.Join(dir, "secrets.sh")).CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		info, err := os.Stat(filepath.Join(dir, "secrets"))
		if err != nil || info.Mode().Perm() != 0o700 {
			t.Fatalf("the directory: %v, %v", info.Mode(), err)
		}
		all := map[string]string{}
		files, err := os.ReadDir(filepath.Join(dir, "secrets"))
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			b, err := os.ReadFile(filepath.Join(dir, "secrets", f.Name()))
			if err != nil {
				t.Fatal(err)
			}
			all[string(b)] = f.Name() // equal secrets count once
			if len(b) != 48 {
				t.Errorf("%s has %d bytes", f.Name(), len(b))
			}
		}
		return all
	}
	first := made()
	if got := slices.Sorted(maps.Values(first)); !slices.Equal(got, []string{"cluster", "http-token", "password"}) {
		t.Errorf("there are different secrets for %v", got)
	}
	if second := made(); !maps.Equal(first, second) {
		t.Error("the second run has made other secrets")
	}
}

func TestCompose(t *testing.T) {
	if !*withCompose {
		t.Skip("only with -compose: make compose-test")
	}
	compose("down", "-v", "--remove-orphans") // remove the remains of an interrupted run
	t.Cleanup(func() { must(t, "down", "-v", "--remove-orphans") })
	checkInstructions(t, shell(t, "deploy/compose/up.sh", ""))
	ctx := context.Background()
	rdb := connect(services[0])
	defer rdb.Close()
	if err := rdb.XGroupCreateMkStream(ctx, "orders", "workers", "0").Err(); err != nil {
		t.Fatal(err)
	}
	acked := map[string]string{}
	checkClusterClient(t, rdb)
	write(t, rdb, acked, "before")
	consumed := map[string]bool{}
	consume(t, rdb, consumed, entries/2)

	leader := leaderOf(t, rdb, "orders")
	t.Logf("killing %s, which leads the shard of \"orders\"", leader.name)
	must(t, "kill", "-s", "SIGKILL", leader.name)
	killed := time.Now()
	survivor := services[0]
	if survivor == leader {
		survivor = services[1]
	}
	rdb2 := connect(survivor)
	defer rdb2.Close()
	for {
		id, err := rdb2.XAdd(ctx, &redis.XAddArgs{Stream: "orders", Values: []string{"n", "first-after-kill"}}).Result()
		if err == nil {
			acked[id] = "first-after-kill"
			break
		}
		if time.Since(killed) > 10*time.Second {
			t.Fatal("no write succeeded within 10 s of the kill:", err)
		}
	}
	t.Logf("writes resumed %v after the kill", time.Since(killed).Round(time.Millisecond))
	write(t, rdb2, acked, "after")
	must(t, "up", "-d", "--no-recreate")
	for _, s := range services {
		waitHealthy(t, s)
	}
	consume(t, rdb2, consumed, len(acked)-len(consumed))

	for _, s := range services {
		checkAll(t, s, acked)
	}
	for id := range acked {
		if !consumed[id] {
			t.Errorf("%s was never delivered to a consumer", id)
		}
	}
}

// checkInstructions checks the output of up.sh. It does not wait, because up.sh must have waited.
func checkInstructions(t *testing.T, printed string) {
	t.Helper()
	if strings.Contains(printed, secret("password")) {
		t.Fatal("up.sh prints the password")
	}
	for _, s := range services {
		for _, want := range []string{s.client, "http://" + s.http + "/ui/"} {
			if !strings.Contains(printed, want) {
				t.Errorf("up.sh does not print %s:\n%s", want, printed)
			}
		}
	}
	_, rest, found := strings.Cut(printed, "Log in:\n")
	if !found {
		t.Fatalf("up.sh does not say how to log in:\n%s", printed)
	}
	login, _, _ := strings.Cut(rest, "\n")
	if out := shell(t, login, "XADD greetings 1-1 text hello\n"); !strings.HasSuffix(out, "1-1\n") {
		t.Errorf("XADD after %s: %s", login, out)
	}
}

// checkClusterClient shows that a cluster-aware client on this machine reaches every node at
// the address that CLUSTER SHARDS names.
func checkClusterClient(t *testing.T, rdb *redis.Client) {
	t.Helper()
	ctx := context.Background()
	shards, err := rdb.ClusterShards(ctx).Result()
	if err != nil {
		t.Fatal(err)
	}
	named := map[string]bool{}
	for _, s := range shards {
		for _, n := range s.Nodes {
			named[net.JoinHostPort(n.Endpoint, fmt.Sprint(n.Port))] = true
		}
	}
	for _, s := range services {
		if !named[s.client] || len(named) != len(services) {
			t.Fatalf("CLUSTER SHARDS names %v, not %s", slices.Sorted(maps.Keys(named)), s.client)
		}
	}
	c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{services[0].client}, Password: secret("password")})
	defer c.Close()
	for i := range 50 { // on all shards
		if err := c.XAdd(ctx, &redis.XAddArgs{Stream: fmt.Sprint("c", i), Values: []string{"n", "1"}}).Err(); err != nil {
			t.Fatal(err)
		}
	}
}

// write adds entries, all of which must be acknowledged, and adds their IDs and payloads to
// acked.
func write(t *testing.T, rdb *redis.Client, acked map[string]string, phase string) {
	t.Helper()
	for n := 0; n < entries; {
		pipe := rdb.Pipeline()
		first := n
		var cmds []*redis.StringCmd
		for ; n < entries && n < first+100; n++ {
			cmds = append(cmds, pipe.XAdd(context.Background(), &redis.XAddArgs{Stream: "orders", Values: []string{"n", fmt.Sprintf("%s-%d", phase, n)}}))
		}
		if _, err := pipe.Exec(context.Background()); err != nil {
			t.Fatalf("%s the kill: %v", phase, err)
		}
		for i, c := range cmds {
			acked[c.Val()] = fmt.Sprintf("%s-%d", phase, first+i)
		}
	}
}

// consume reads and acknowledges n entries, and adds their IDs to consumed.
func consume(t *testing.T, rdb *redis.Client, consumed map[string]bool, n int) {
	t.Helper()
	ctx := context.Background()
	for n > 0 {
		res, err := rdb.XReadGroup(ctx, &redis.XReadGroupArgs{Group: "workers", Consumer: "c", Streams: []string{"orders", ">"}, Count: int64(min(n, 500)), Block: 5 * time.Second}).Result()
		if err != nil {
			t.Fatalf("%d entries were not delivered: %v", n, err)
		}
		var ids []string
		for _, m := range res[0].Messages {
			if consumed[m.ID] {
				t.Errorf("%s was delivered twice", m.ID)
			}
			consumed[m.ID] = true
			ids = append(ids, m.ID)
		}
		if got, err := rdb.XAck(ctx, "orders", "workers", ids...).Result(); err != nil || got != int64(len(ids)) {
			t.Fatalf("XACK of %d entries: %d, %v", len(ids), got, err)
		}
		n -= len(ids)
	}
}

// leaderOf returns the node that leads the shard of key.
func leaderOf(t *testing.T, rdb *redis.Client, key string) service {
	t.Helper()
	slot, err := rdb.ClusterKeySlot(context.Background(), key).Result()
	if err != nil {
		t.Fatal(err)
	}
	for _, sh := range waitHealthy(t, services[0]).Shards {
		if sh.ID == 0 || int(slot) < sh.FirstSlot || int(slot) > sh.LastSlot {
			continue
		}
		for _, s := range services {
			if waitHealthy(t, s).NodeID == sh.Leader {
				return s
			}
		}
	}
	t.Fatalf("no node leads slot %d", slot)
	return service{}
}

// checkAll checks that node s's own replica holds every acknowledged entry.
func checkAll(t *testing.T, s service, acked map[string]string) {
	t.Helper()
	ctx := context.Background()
	rdb := connect(s)
	defer rdb.Close()
	conn := rdb.Conn()
	defer conn.Close()
	if err := conn.ReadOnly(ctx).Err(); err != nil {
		t.Fatal(err)
	}
	var got map[string]string
	for deadline := time.Now().Add(startsIn); ; time.Sleep(200 * time.Millisecond) {
		ms, err := conn.XRange(ctx, "orders", "-", "+").Result()
		if err != nil {
			t.Fatalf("%s: %v", s.name, err)
		}
		got = map[string]string{}
		for _, m := range ms {
			got[m.ID] = m.Values["n"].(string)
		}
		if len(got) >= len(acked) || time.Now().After(deadline) {
			break
		}
	}
	for id, payload := range acked {
		if got[id] != payload {
			t.Errorf("%s: %s is %q, acknowledged as %q", s.name, id, got[id], payload)
		}
	}
	t.Logf("%s holds %d entries, all %d acknowledged ones among them", s.name, len(got), len(acked))
}
