package node

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"millrace/internal/protocol/call"
)

// A transfer must not report success while another node than its target leads.
func TestAwaitLeader(t *testing.T) {
	n := runNode(t, testConfig(filepath.Join(t.TempDir(), "data")))
	if err := n.shards.AwaitLeader(t.Context(), 1, n.members.ID); err != nil {
		t.Errorf("the leader: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := n.shards.AwaitLeader(ctx, 1, "another"); !errors.Is(err, call.ErrInDoubt) {
		t.Errorf("another node: %v, want ErrInDoubt", err)
	}
	if err := n.end(t); err != nil {
		t.Fatal(err)
	}
}
