package released_test

import (
	"bytes"
	"log/slog"
	"net"
	"testing"
	"time"

	"millrace/admin"
	"millrace/millracetest"
	"millrace/node"
	"millrace/resp"
	"millrace/stream/rdb"
)

// This file is a program for release 1.2.0. If it stops compiling, mend the package that has changed, and not this file.

// The names of docs/how-to/go-tests.md, of examples/gotest and of the list of changes in the manual of 1.2.0.
var (
	_ func(testing.TB, ...millracetest.Option) string                = millracetest.Start
	_ func(testing.TB, ...millracetest.Option) *millracetest.Cluster = millracetest.StartCluster
	_ interface {
		Addr() string
		Addrs() []string
		KillLeader(key string) string
		Restart()
	} = (*millracetest.Cluster)(nil)

	_ = &node.Version
	_ = node.Config{Shards: node.DefaultShards}
	_ = admin.Status{Problems: []admin.Problem{{Text: ""}}}
	_ = func(r *resp.Reader) (int, error) { return r.Fill(resp.FillLimit) }
)

// An option of millracetest may change any setting.
var _ millracetest.Option = func(c *node.Config) {
	_ = []*string{
		&c.DataDir, &c.ClientAddr, &c.ClientTLSAddr, &c.PeerAddr, &c.GossipAddr, &c.HTTPAddr, &c.Advertise, &c.AdvertiseClient,
		&c.RequirePass, &c.SecondPass, &c.KeyspaceScope, &c.Locality, &c.SentinelAddr, &c.StreamPolicies, &c.Tier,
		&c.TierIdentityFile, &c.MirrorPasswordFile, &c.Console, &c.HTTPToken, &c.Tracing.Endpoint,
	}
	_ = []*bool{
		&c.ShardsGiven, &c.ReplicasGiven, &c.Embedded, &c.AutoReplace, &c.StreamPoliciesGiven, &c.EnableShutdown, &c.EnableDebug,
		&c.EnableFlush, &c.MetricsAuth, &c.Pprof, &c.ClientTLS.Plain,
	}
	_ = []*int{&c.BootstrapExpect, &c.Shards, &c.Replicas, &c.LogRecords, &c.DefaultDB, &c.MetricsTop}
	_ = []*int64{&c.MemoryBytes, &c.LargeRate, &c.BallastBytes, &c.TierCacheBytes}
	_ = []*time.Duration{&c.LeaderTimeout, &c.DeadAfter}
	_ = []*[]string{&c.Join, &c.SentinelNames, &c.MetricsStreams, &c.HTTPHosts}
	_ = []*[]byte{&c.Secret, &c.SecondSecret}
	_ = []*node.TLS{&c.ClientTLS, &c.HTTPTLS, &c.PeerTLS}
	c.ReadSecrets = func() (first, second []byte, err error) { return nil, nil, nil }
	c.Audit, c.Logger, c.LogLevel = slog.Default(), slog.Default(), new(slog.LevelVar)
}

// TestManual uses each promised package for the purpose that docs/reference/compatibility.md gives it.
func TestManual(t *testing.T) {
	addr := millracetest.Start(t, func(c *node.Config) { c.RequirePass = "a-long-password" })
	nc, err := new(net.Dialer).DialContext(t.Context(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	c := admin.NewConn(t.Context(), nc, 0)
	defer c.Close()
	do := func(words ...string) resp.Value {
		t.Helper()
		v, err := c.Do(words...)
		if err != nil {
			t.Fatalf("%s: %v", words[0], err)
		}
		return v
	}
	do("AUTH", "a-long-password")

	var status admin.Status
	if err := c.Operate(&status, "STATUS"); err != nil || len(status.Nodes) != 1 {
		t.Errorf("the status has %d nodes: %v", len(status.Nodes), err)
	}

	do("XADD", "orders", "5-7", "item", "tea")
	value, err := rdb.Decode(do("DUMP", "orders").Str, rdb.Budget{Left: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	if entry := value.Stream.Chunks[0].Entries[0]; entry.ID != (rdb.ID{MS: 5, Seq: 7}) || string(entry.Words[1]) != "tea" {
		t.Errorf("the payload begins with %v %q", entry.ID, entry.Words)
	}
	do("RESTORE", "copy", "0", string(rdb.EncodeStream(value.Stream)))
	if entries, err := c.Range("copy", "-", "+", 10); err != nil || len(entries) != 1 || entries[0].ID != "5-7" {
		t.Errorf("the copy has %v: %v", entries, err)
	}

	request := resp.AppendCommand(nil, []byte("XLEN"), []byte("orders"))
	if argv, err := resp.NewReader(bytes.NewReader(request), resp.DefaultLimits).ReadCommand(); err != nil || len(argv) != 2 {
		t.Errorf("the command is read as %q: %v", argv, err)
	}
	if v, _, err := resp.ParseValue(resp.Encode(do("XLEN", "orders"), 2)); err != nil || v.Kind != resp.KindInt || v.Int != 1 {
		t.Errorf("the reply is read as %s: %v", resp.Print(v, 2), err)
	}
}
