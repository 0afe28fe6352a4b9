package node

import (
	"context"
	"testing"
	"time"

	"millrace/admin"
	"millrace/node/internal/leadercall"
)

// TestFewReplicas shows that a cluster of one node is healthy, and that a notice names the missing replicas.
func TestFewReplicas(t *testing.T) {
	r := runNode(t, testConfig(t.TempDir()))
	st := r.Status(context.Background())
	for deadline := time.Now().Add(startTimeout); !st.Healthy && time.Now().Before(deadline); st = r.Status(context.Background()) {
		time.Sleep(time.Millisecond) // the shards elect their leaders
	}
	if err := r.end(t); err != nil {
		t.Error(err)
	}
	if !st.Healthy || len(st.Problems) != 1 || st.Problems[0].Code != "few-replicas" || st.Problems[0].Subject != admin.OfCluster || st.Problems[0].Text != "there are shards with 1 of 3 replicas" {
		t.Errorf("healthy %t: %+v", st.Healthy, st.Problems)
	}
}

// TestCatchesUpUnasked shows that a node notes its catch-up although nobody requests /readyz?caught-up.
func TestCatchesUpUnasked(t *testing.T) {
	r := runNode(t, testConfig(t.TempDir()))
	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	leadercall.Await(ctx, r.services.health.HasCaughtUp)
	if err := r.end(t); err != nil || !r.services.health.HasCaughtUp() {
		t.Errorf("caught up: %t; %v", r.services.health.HasCaughtUp(), err)
	}
}
