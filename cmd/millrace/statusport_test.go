package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/pflag"

	"millrace/admin"
	"millrace/internal/bench"
	"millrace/node"
	"millrace/resp"
)

// Without --addr, the HTTP pages stand in for a client port that is closed or wants a password.
func TestStatusOfDefaultPorts(t *testing.T) {
	pages := strings.TrimPrefix(statusServer(t, func() (int, admin.Status) { return 200, admin.Status{Healthy: true} }), "http://")
	refusing := func(text string) string {
		return clientPort(t, "", func(string) resp.Value { return resp.Err(text) })
	}
	guarded := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) }))
	defer guarded.Close()
	for _, c := range []struct{ client, http, wantErr string }{
		{deadAddr, pages, ""},
		{refusing("NOAUTH x"), pages, ""},
		{refusing("NOAUTH x"), guarded.Listener.Addr().String(), "NOAUTH"},
		{refusing("NOAUTH x"), deadAddr, "NOAUTH"},
		{refusing("ERR not today"), pages, "not today"},
	} {
		flags := pflag.NewFlagSet("status", pflag.ContinueOnError)
		flags.String("token-file", "", "")
		st, err := eitherPort{&operator{addr: c.client, user: "default"}, flags, c.http}.status(t.Context())
		if st.Healthy != (c.wantErr == "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("%v: %v", c, err)
		}
	}
}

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
