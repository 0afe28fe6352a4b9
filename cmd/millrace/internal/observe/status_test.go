package observe

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"millrace/admin"
	"millrace/cmd/millrace/internal/clitest"
	"millrace/resp"
)

// statusServer starts an HTTP server that answers with the results of status, and returns
// its URL.
func statusServer(t *testing.T, status func() (int, admin.Status)) string {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		code, st := status()
		w.WriteHeader(code)
		json.NewEncoder(w).Encode(st)
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func TestStatus(t *testing.T) {
	id := strings.Repeat("ab", 20)
	well := admin.Status{
		NodeID: id, ClusterID: id, Healthy: true,
		Nodes: []admin.NodeStatus{{ID: id, ClientAddr: "127.0.0.1:1", Alive: true, Leads: 1}},
		Shards: []admin.ShardStatus{
			{ID: 0, Leader: id},
			{ID: 1, LastSlot: 16383, Leader: id, Term: 2, Commit: 9, Replicas: []admin.ReplicaStatus{{Node: id, Voter: true, Reached: true, Lag: 3}, {Node: "c"}}},
		},
	}
	ill := well
	ill.Healthy, ill.Problems = false, []admin.Problem{{Code: "no-leader", Severity: admin.Critical, Text: "shard 1: no leader answers", Remedy: "start the others"}}

	code, out, _ := execute(t, "status", "--addr", statusServer(t, func() (int, admin.Status) { return 200, well }))
	for _, want := range []string{", healthy", "abababab", "0-16383", "abababab(3) c(?)*"} {
		if code != 0 || !strings.Contains(out, want) {
			t.Errorf("code %d, %q not in\n%s", code, want, out)
		}
	}
	code, out, _ = execute(t, "status", "--addr", statusServer(t, func() (int, admin.Status) { return 200, ill }))
	if code != 10 || !strings.Contains(out, "NOT healthy") || !strings.Contains(out, "no leader answers; start the others") {
		t.Errorf("code %d\n%s", code, out)
	}
	code, out, _ = execute(t, "status", "-o", "json", "--addr", statusServer(t, func() (int, admin.Status) { return 200, ill }))
	var got admin.Status
	if err := json.Unmarshal([]byte(out), &got); code != 10 || err != nil || got.Problems[0] != ill.Problems[0] {
		t.Errorf("code %d, %v\n%s", code, err, out)
	}
	if code, _, stderr := execute(t, "status", "--addr", statusServer(t, func() (int, admin.Status) { return 503, ill })); code != 10 || !strings.Contains(stderr, "503") {
		t.Errorf("code %d, %s", code, stderr)
	}

	// --wait asks again until the cluster is healthy.
	var asked atomic.Int32
	addr := statusServer(t, func() (int, admin.Status) {
		switch asked.Add(1) {
		case 1:
			return 503, ill
		case 2:
			return 200, ill
		}
		return 200, well
	})
	if code, _, stderr := execute(t, "status", "--wait", "--addr", addr); code != 0 || asked.Load() != 3 {
		t.Errorf("code %d after %d requests: %s", code, asked.Load(), stderr)
	}
	// The client port answers the same.
	b, err := json.Marshal(well)
	if err != nil {
		t.Fatal(err)
	}
	client := clitest.ClientPort(t, "", func(words string) resp.Value {
		return map[string]resp.Value{"MILLRACE STATUS": resp.Bulk(b), "MILLRACE READY": resp.Err("ERR not today")}[words]
	})
	if code, out, stderr := execute(t, "status", "--wait", "--addr", client); code != 0 || !strings.Contains(out, "abababab(3) c(?)*") {
		t.Errorf("code %d, %s%s", code, out, stderr)
	}
	if code, _, stderr := execute(t, "status", "--ready", "--addr", client); code != 10 || !strings.Contains(stderr, "not today") {
		t.Errorf("code %d, %s", code, stderr)
	}
	if code, _, stderr := execute(t, "status", "--addr", strings.TrimPrefix(addr, "http://")); code != 0 {
		t.Errorf("code %d, %s", code, stderr)
	}
	if code, out, _ := execute(t, "status", "--wait", "--timeout", "3s", "--addr", statusServer(t, func() (int, admin.Status) { return 200, ill })); code != 10 || !strings.Contains(out, "NOT healthy") {
		t.Errorf("code %d\n%s", code, out)
	}
}
