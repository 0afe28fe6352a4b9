package node

import (
	"context"
	"slices"
	"testing"
	"time"

	"millrace/admin"
	"millrace/internal/format/intent"
	"millrace/internal/kv"
	"millrace/router/courier"
	"millrace/router/dispatch"
	"millrace/shard"
)

func TestIntentProblems(t *testing.T) {
	for ageMS, want := range map[int64]string{0: "", 29_999: "", 30_000: "shard 1 has 2 open intents, the oldest for 30s"} {
		var problems admin.Problems
		intentProblems(&admin.ShardStatus{ID: 1, OpenIntents: 2, OldestIntentMS: ageMS}, &problems)
		got := ""
		for _, p := range problems {
			got += p.Text
		}
		if got != want {
			t.Errorf("after %d ms: %q, want %q", ageMS, got, want)
		}
	}
}

// TestOldIntentIsReported leaves an intent open until the status has the problem, and the metric of the alert is
// beyond its bound. Both end with the intent.
func TestOldIntentIsReported(t *testing.T) {
	if testing.Short() {
		t.Skip("an intent takes half a minute to become old")
	}
	n, err := Open(testConfig(t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	none := &replicas{members: n.members}
	none.byID.Store(&map[uint32]*shard.Shard{})
	n.services.couriers.replicas = none // so that the couriers find no work
	r := runOpened(t, n)
	cluster, key := clusterOf(t, n, oldIntent+startTimeout), []byte("s")
	ctx := cluster.ctx
	reported := func() (problem, alert bool) {
		for _, f := range scraped(t, n) {
			for _, m := range f.Metric {
				alert = alert || f.GetName() == "millrace_shard_oldest_intent_seconds" && m.GetGauge().GetValue() > oldIntent.Seconds()
			}
		}
		return slices.ContainsFunc(n.Status(ctx).Problems, func(p admin.Problem) bool { return p.Code == "intent-old" }), alert
	}

	if err := courier.Begin(cluster, &intent.Intent{Parts: []intent.Part{{Slot: kv.Slot(key), Cmds: [][][]byte{{[]byte("DEL"), key}}}}}); err != nil {
		t.Fatal(err)
	}
	if problem, alert := reported(); problem || alert {
		t.Errorf("a new intent: problem %v, alert %v", problem, alert)
	}
	time.Sleep(oldIntent)
	if !await(ctx, func() bool { problem, alert := reported(); return problem && alert }) {
		t.Fatalf("the old intent is not reported: %+v", n.Status(t.Context()))
	}
	if err := courier.Sweep(cluster, 1); err != nil {
		t.Fatal(err)
	}
	if !await(ctx, func() bool { problem, alert := reported(); return !problem && !alert }) {
		t.Error("the intent is reported after its end")
	}
	if err := r.end(t); err != nil {
		t.Error(err)
	}
}

// A router dies after the commit, while the shard's time stands still because the clock was set back. The leader finishes the intent.
func TestIntentIsFinishedWhileTimeStandsStill(t *testing.T) {
	n, err := Open(testConfig(t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	r := runOpened(t, n)
	cluster, key := clusterOf(t, n, startTimeout), []byte("s")
	n.clock.offsetMS.Store(time.Hour.Milliseconds())
	if err := courier.Begin(cluster, &intent.Intent{Parts: []intent.Part{{Slot: kv.Slot(key), Cmds: [][][]byte{{[]byte("DEL"), key}}}}}); err != nil {
		t.Fatal(err)
	}
	n.clock.offsetMS.Store(0)
	if !await(cluster.ctx, func() bool { open, _ := n.replicas.get(1).OpenIntents(); return open == 0 }) {
		t.Error("the intent stays open")
	}
	if err := r.end(t); err != nil {
		t.Error(err)
	}
}

// clusterOf returns the cluster of a running node as a courier sees it, for so long.
func clusterOf(t *testing.T, n *Node, timeout time.Duration) nodeCluster {
	shards, start := n.services.couriers.shards, time.Now()
	calls := dispatch.New(dispatch.Config{
		Backend: shards.delivery, Leaders: routerLeaders{shards.leaders}, Informants: shards.nodesToAsk,
		Now: func() int64 { return int64(time.Since(start)) }, RetryTimeout: courierTimeout, OutageTimeout: courierOutageTimeout,
	})
	t.Cleanup(calls.Close)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	return nodeCluster{ctx, shards.members, calls}
}
