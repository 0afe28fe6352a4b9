package offline_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/node"
	"millrace/node/datadir"
	"millrace/node/offline"
)

func testID(c byte) string { return strings.Repeat(string(c), 40) }

// withNode runs a node with one shard on dir, calls use once the node serves, and stops it again. use may be nil.
func withNode(t *testing.T, dir string, use func(*redis.Client)) {
	t.Helper()
	c := node.DefaultConfig()
	c.DataDir, c.Shards, c.MemoryBytes = dir, 1, node.MinMemoryBytes
	c.ClientAddr, c.PeerAddr, c.GossipAddr, c.HTTPAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", ""
	n, err := node.Open(c)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	defer func() {
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}()
	for deadline := time.Now().Add(time.Minute); n.Ready() != nil; time.Sleep(5 * time.Millisecond) {
		if len(done) > 0 || time.Now().After(deadline) {
			t.Fatalf("the node does not serve: %v", n.Ready())
		}
	}
	if use != nil {
		client := redis.NewClient(&redis.Options{Addr: n.Addresses().Client, ReadTimeout: time.Minute})
		defer client.Close()
		use(client)
	}
}

// do sends a command that must succeed, and returns the reply as text.
func do(t *testing.T, c *redis.Client, args ...any) string {
	t.Helper()
	v, err := c.Do(t.Context(), args...).Result()
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(v)
}

// stopped returns the data directory of a node that has written data and was stopped.
func stopped(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	withNode(t, dir, func(c *redis.Client) {
		for range 50 {
			do(t, c, "XADD", "s", "*", "f", "v")
		}
		do(t, c, "XGROUP", "CREATE", "s", "g", "0")
	})
	return dir
}

// TestApplyRefuses applies plans that do not fit the directory. None of them changes it.
func TestApplyRefuses(t *testing.T) {
	dir := stopped(t)
	s, err := offline.MakeSurvey(dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := offline.PlanRecovery([]offline.Survey{s}, false); !errors.Is(err, offline.ErrNoNeed) {
		t.Errorf("a single healthy node: %v", err)
	}
	good := offline.RecoveryPlan{Format: s.Format, OldCluster: s.ClusterID, NewCluster: testID('f'), Survivors: []string{s.NodeID}}
	for _, r := range s.Replicas {
		good.Keep = append(good.Keep, offline.SeenReplica{Shard: r.Shard, Node: s.NodeID, LastTerm: r.LastTerm, LastIndex: r.LastIndex})
	}
	for name, change := range map[string]func(p *offline.RecoveryPlan){
		"another cluster":  func(p *offline.RecoveryPlan) { p.OldCluster = testID('d') },
		"the same cluster": func(p *offline.RecoveryPlan) { p.NewCluster = p.OldCluster },
		"another format":   func(p *offline.RecoveryPlan) { p.Format++ },
		"not surveyed":     func(p *offline.RecoveryPlan) { p.Survivors = []string{testID('a')}; p.Keep[0].Node = testID('a') },
		"no map":           func(p *offline.RecoveryPlan) { p.Keep = p.Keep[1:] },
		"it ran since":     func(p *offline.RecoveryPlan) { p.Keep[1].LastIndex-- },
		"it ran since, and its replica goes": func(p *offline.RecoveryPlan) {
			moved := p.Keep[1]
			moved.LastIndex--
			p.Drop, p.Keep[1].Node = []offline.SeenReplica{moved}, testID('a')
		},
		"a shard it has not": func(p *offline.RecoveryPlan) {
			p.Keep = append(p.Keep, offline.SeenReplica{Shard: 9, Node: s.NodeID})
		},
		"a plan of other nodes": func(p *offline.RecoveryPlan) { p.Survivors = nil },
	} {
		p := good
		p.Keep = append([]offline.SeenReplica(nil), good.Keep...)
		change(&p)
		if err := offline.ApplyRecovery(dir, p, slog.New(slog.DiscardHandler)); !errors.Is(err, offline.ErrPlan) {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := os.Stat(filepath.Join(dir, datadir.RecoveryFile)); err == nil {
			t.Fatalf("%s: something was begun", name)
		}
	}
	// The node still starts, because nothing was changed.
	withNode(t, dir, nil)
}

// TestDiagnose shows the checkup of a directory that is healthy, and that of one in use.
func TestDiagnose(t *testing.T) {
	dir := stopped(t)
	up, err := offline.Diagnose(dir, nil)
	if err != nil || !up.Healthy || len(up.Checks) != 5 || len(up.Replicas) != 2 {
		t.Fatalf("%+v, %v", up, err)
	}
	if again, err := offline.Diagnose(dir, nil); err != nil || !again.Healthy {
		t.Errorf("the second time: %+v, %v", again, err)
	}
	if _, err := offline.Diagnose(filepath.Join(dir, "nothing"), nil); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("no directory: %v", err)
	}
	withNode(t, dir, func(*redis.Client) {
		if _, err := offline.Diagnose(dir, nil); !errors.Is(err, datadir.ErrInUse) {
			t.Errorf("a running node: %v", err)
		}
	})
}

// TestDiagnoseDamage damages a directory in several ways. want is the first check that finds
// a problem.
func TestDiagnoseDamage(t *testing.T) {
	dir := stopped(t)
	other := testID('9')
	for name, tc := range map[string]struct {
		damage func(dir string) error
		want   string
	}{
		"identity":      {replaceIn(datadir.IdentityFile, "format", "fromat"), "identity"},
		"other cluster": {alterIdentity(func(id *datadir.Identity) { id.ClusterID = other }), "placement"},
		"other node":    {alterIdentity(func(id *datadir.Identity) { id.NodeID = other }), "placement"},
		"cut recovery":  {func(dir string) error { return os.WriteFile(filepath.Join(dir, datadir.RecoveryFile), nil, 0o600) }, "identity"},
		"empty mark":    {func(dir string) error { return os.WriteFile(filepath.Join(dir, datadir.RetirePrefix+"1"), nil, 0o600) }, "identity"},
		"no raft logs":  {func(dir string) error { return os.RemoveAll(filepath.Join(dir, datadir.RaftlogDir)) }, "raft logs"},
		"older logs":    {func(dir string) error { return swapLogs(t, dir) }, "replicas"},
		"flipped bit":   {flipTable, "state"},
	} {
		t.Run(name, func(t *testing.T) {
			broken := filepath.Join(t.TempDir(), "data")
			if err := os.CopyFS(broken, os.DirFS(dir)); err != nil {
				t.Fatal(err)
			}
			if err := tc.damage(broken); err != nil {
				t.Fatal(err)
			}
			up, err := offline.Diagnose(broken, nil)
			if err != nil {
				t.Fatal(err)
			}
			var bad []string
			for _, c := range up.Checks {
				if len(c.Problems) > 0 {
					bad = append(bad, c.Name)
				}
			}
			if up.Healthy || len(bad) == 0 || bad[0] != tc.want {
				t.Errorf("problems in %q, want %s: %+v", bad, tc.want, up.Checks)
			}
		})
	}
}

// replaceIn returns a function that replaces the first from in a file with to.
func replaceIn(name, from, to string) func(dir string) error {
	return func(dir string) error {
		path := filepath.Join(dir, name)
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(path, []byte(strings.Replace(string(b), from, to, 1)), 0o600)
	}
}

// alterIdentity returns a function that changes the identity, and keeps its sum correct.
func alterIdentity(f func(id *datadir.Identity)) func(dir string) error {
	return func(dir string) error {
		id, err := datadir.ReadIdentity(dir)
		if err != nil {
			return err
		}
		f(&id)
		return id.Save(dir)
	}
}

// swapLogs replaces a node's logs with those of a node that has written less.
func swapLogs(t *testing.T, dir string) error {
	other := filepath.Join(t.TempDir(), "data")
	withNode(t, other, nil)
	if err := os.RemoveAll(filepath.Join(dir, datadir.RaftlogDir)); err != nil {
		return err
	}
	return os.CopyFS(filepath.Join(dir, datadir.RaftlogDir), os.DirFS(filepath.Join(other, datadir.RaftlogDir)))
}

// flipTable flips a bit in a table of the state.
func flipTable(dir string) error {
	paths, err := filepath.Glob(filepath.Join(dir, datadir.StateDir, "*.sst"))
	if err != nil || len(paths) == 0 {
		return fmt.Errorf("no tables: %w", err)
	}
	b, err := os.ReadFile(paths[0])
	if err != nil {
		return err
	}
	b[20] ^= 1
	return os.WriteFile(paths[0], b, 0o600)
}
