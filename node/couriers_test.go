package node

import (
	"context"
	"slices"
	"testing"
	"time"

	"millrace/admin"
	"millrace/internal/format/intent"
	"millrace/internal/kv"
	"millrace/node/internal/couriers"
	"millrace/node/internal/health"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/replicas"
	"millrace/router/courier"
)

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
	n.services.couriers.Replicas = replicas.New(n.members, n.space) // so that the couriers find no work
	r := runOpened(t, n)
	ctx, cluster := clusterOf(t, n, health.OldIntent+startTimeout)
	key := []byte("s")
	reported := func() (problem, alert bool) {
		for _, f := range scraped(t, n) {
			for _, m := range f.Metric {
				alert = alert || f.GetName() == "millrace_shard_oldest_intent_seconds" && m.GetGauge().GetValue() > health.OldIntent.Seconds()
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
	time.Sleep(health.OldIntent)
	if !leadercall.Await(ctx, func() bool { problem, alert := reported(); return problem && alert }) {
		t.Fatalf("the old intent is not reported: %+v", n.Status(t.Context()))
	}
	if err := courier.Sweep(cluster, 1); err != nil {
		t.Fatal(err)
	}
	if !leadercall.Await(ctx, func() bool { problem, alert := reported(); return !problem && !alert }) {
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
	ctx, cluster := clusterOf(t, n, startTimeout)
	key := []byte("s")
	n.clock.offsetMS.Store(time.Hour.Milliseconds())
	if err := courier.Begin(cluster, &intent.Intent{Parts: []intent.Part{{Slot: kv.Slot(key), Cmds: [][][]byte{{[]byte("DEL"), key}}}}}); err != nil {
		t.Fatal(err)
	}
	n.clock.offsetMS.Store(0)
	if !leadercall.Await(ctx, func() bool { open, _ := n.replicas.Get(1).OpenIntents(); return open == 0 }) {
		t.Error("the intent stays open")
	}
	if err := r.end(t); err != nil {
		t.Error(err)
	}
}

// clusterOf returns the cluster of a running node as a courier sees it, for so long.
func clusterOf(t *testing.T, n *Node, timeout time.Duration) (context.Context, couriers.Cluster) {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	return ctx, couriers.NewCluster(ctx, n.members, n.shards.Caller.Calls)
}
