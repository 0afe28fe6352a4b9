package cluster

import (
	"strings"
	"sync/atomic"
	"testing"

	"millrace/cmd/millrace/internal/clitest"
	"millrace/resp"
)

// TestShard shows the words that each subcommand sends, and the table of shards.
func TestShard(t *testing.T) {
	busy := `{"id":2,"first_slot":0,"last_slot":8191,"leader":"abcdabcdabcd","bytes":2048,"pinned":true,"cut":64,"unsettled":"%s","replicas":[],` +
		`"load":{"seconds":300,"busy":0.07,"calls":6142,"bytes":1024,"hot_slot":6093,"hot_share":0.99}}`
	var moves atomic.Int32
	addr := clitest.ClientPort(t, "", func(words string) resp.Value {
		unsettled := ""
		switch words {
		case "MILLRACE SHARD MOVE 2 a b":
			moves.Add(1)
			unsettled = "waits until node b has its copy"
		case "MILLRACE SHARD LIST", "MILLRACE SHARD PIN 2", "MILLRACE SHARD UNPIN 2", "MILLRACE SHARD UNSPLIT 2", "MILLRACE SHARD TRANSFER 2 a":
		default:
			return resp.Err("ERR unexpected: " + words)
		}
		return resp.BulkString(`[{"id":1,"leader":"","replicas":[]},` + strings.Replace(busy, "%s", unsettled, 1) + `]`)
	})
	for _, tc := range []struct {
		args string
		code int
		want string
	}{
		{"list", 0, "2      0-8191  2.0 KiB  7 %   6142     1.0 KiB  6093: 99 %  abcdabcd            split at 64, pinned"},
		{"list", 0, "1      0-0     0 B      -     -        -        -           -"},
		{"pin 2", 0, "pinned"},
		{"unpin 2", 0, "pinned"},
		{"unsplit 2", 0, "pinned"},
		{"transfer 2 a", 0, "pinned"},
		{"transfer 2", 2, "takes 2 arguments"},
		{"move 2 a", 2, "takes 3 arguments"},
		{"move 2 a b", 0, "pinned"},
		{"move 2 a b --wait", 0, "pinned"},
	} {
		args := append([]string{"shard"}, strings.Fields(tc.args)...)
		code, stdout, stderr := execute(t, append(args, "--addr", addr)...)
		if code != tc.code || !strings.Contains(stdout+stderr, tc.want) {
			t.Errorf("%s: code %d, %q, %q; want %d and %s", tc.args, code, stdout, stderr, tc.code, tc.want)
		}
	}
	if n := moves.Load(); n != 2 {
		t.Errorf("the replica was moved %d times, want once for each command", n)
	}
}
