package main

import (
	"encoding/json"
	"strings"
	"sync"
	"testing"

	"millrace/internal/bench"
	"millrace/node"
)

// These command lines are written for the first release.
func TestFirstReleaseScripts(t *testing.T) {
	c := node.DefaultConfig()
	c.DataDir, c.Shards, c.BallastBytes, c.RequirePass = t.TempDir(), 1, 0, "secret"
	c.ClientAddr, c.PeerAddr, c.GossipAddr, c.HTTPAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	n, err := node.Open(c)
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { n.Run(t.Context()) })
	t.Cleanup(running.Wait)
	succeed := func(line string) string {
		code, out, stderr := execute(t, strings.Fields(strings.NewReplacer("HTTP", n.Addresses().HTTP, "CLIENT", n.Addresses().Client).Replace(line))...)
		if code != 0 {
			t.Fatalf("%s: exit code %d: %s", line, code, stderr)
		}
		return out
	}
	succeed("status --addr HTTP --wait -o json")
	succeed("status --addr HTTP --ready")
	const load = "bench --addr CLIENT --addr CLIENT --password secret --count 10 --clients 2 --streams 1"
	var r bench.Report
	if out := succeed(load + " -o text"); out == "" || json.Unmarshal([]byte(out), &r) == nil {
		t.Errorf("no text: %s", out)
	}
	if err := json.Unmarshal([]byte(succeed(load+" -o json")), &r); err != nil || len(r.Addrs) != 2 {
		t.Errorf("the addresses are %v: %v", r.Addrs, err)
	}
}
