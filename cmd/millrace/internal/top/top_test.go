package top

import (
	"strings"
	"testing"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"
	"github.com/cockroachdb/datadriven"

	"millrace/admin"
	"millrace/internal/format/points"
)

// TestFrames presses keys, and compares the screen with testdata/frames. -rewrite rewrites it.
func TestFrames(t *testing.T) {
	s := Sample{
		Status: admin.Status{
			ClusterID: "c1c1c1c1c1", Problems: []admin.Problem{{Code: "node-unreachable", Text: "node bbbbbbbb: gossip does not reach it"}},
			Nodes:  []admin.NodeStatus{{ID: "aaaaaaaa", ClientAddr: "10.0.0.1:6379", State: "active", Leads: 2}, {ID: "bbbbbbbb", ClientAddr: "10.0.0.2:6379"}},
			Shards: []admin.ShardStatus{{}, {ID: 1, LastSlot: 8191, Leader: "aaaaaaaa", Replicas: []admin.ReplicaStatus{{Reached: true}, {}}}, {ID: 2, FirstSlot: 8192, LastSlot: 16383, Bytes: 5 << 30}},
		},
		History: admin.History{Nodes: map[string]map[string][]float32{"aaaaaaaa": {
			"writes": {0, 2000, points.Unknown(), 9000, 4100}, "reads": {7, points.Unknown()}, "p99": {0.001, 0.004}, "memory": {1 << 27}, "clients": {3}, "cpu": {points.Unknown()},
		}}},
		Queues: []admin.Queue{
			{DB: 2, Name: "dead", Type: admin.SortedQueue, Depth: 9000, Leases: admin.Unknown, InRate: admin.Unknown, OutRate: admin.Unknown, OldestMS: admin.Unknown},
			{DB: 1, Name: "celery", Type: admin.ListQueue, Depth: 1500, InRate: 2.5, OldestMS: 600_000},
			{Name: "\033[2J", Type: admin.ListQueue, Waiting: 4}, {Name: "d", Type: admin.ListQueue}, {Name: "e", Type: admin.ListQueue},
		},
		Streams: []admin.Stream{{Name: "注文", Entries: 1200, Rate: 3.5}, {Name: admin.Text("\033[2J" + strings.Repeat("x", 99)), RateUnknown: true}},
		Groups:  []admin.Group{{Stream: "orders", Name: "billing", State: "held", HeldBy: "rate", Lag: 4711, LagMS: new(int64(300_000)), OldestPendingMS: 90_000}},
		Clients: []admin.Client{
			{ID: 1, Name: "queue", User: "ann", CommandRate: 4100, InRate: 1 << 20, OutRate: 900},
			admin.ParseClient("id=2 name=web user=bob node=bbbbbbbb"),
		},
		Users: []admin.UserTraffic{{User: "ann", Clients: 1, Partial: true,
			Commands: 90_000, BytesIn: 20 << 20, BytesOut: 18_000, CommandRate: 4100, InRate: 1 << 20, OutRate: 900}},
	}
	datadriven.RunTest(t, "testdata/frames", func(t *testing.T, d *datadriven.TestData) string {
		var size tea.WindowSizeMsg
		d.ScanArgs(t, "size", &size.Width, &size.Height)
		m := &model{Choice: Choice{View: Views[0]}, sample: s}
		m.Update(size)
		for _, key := range d.Input {
			m.Update(tea.KeyPressMsg{Code: key, Text: string(key)})
		}
		return "|" + strings.ReplaceAll(ansi.Strip(m.frame()), "\n", "\n|")
	})
}

func TestHealthyBesideAStuckQueue(t *testing.T) {
	s := Sample{Status: admin.Status{Healthy: true}, Queues: []admin.Queue{{Name: "jobs", Type: admin.ListQueue, Depth: 2, OldestMS: 600_000}}}
	if frame := Plain(Choice{View: "overview"}, s); !strings.Contains(frame, "healthy, but 1 stuck queue") || !strings.Contains(frame, "queue-stuck jobs in database 0") {
		t.Error(frame)
	}
}

func TestCurvesAfterARestart(t *testing.T) {
	h := admin.History{StepSeconds: 1, Nodes: map[string]map[string][]float32{"old": {"writes": {0, 0, 0, 0, 0}}, "young": {"writes": {0, 6}}}}
	if frame := Plain(Choice{View: "overview"}, Sample{History: h}); !strings.Contains(frame, " ···▁▇") || !strings.Contains(frame, "Node young has figures only") {
		t.Error(frame)
	}
}
