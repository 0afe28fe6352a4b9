package node

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"millrace/admin"
	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/policies"
	"millrace/resp"
)

// TestPoliciesAtStart shows that the setting reaches all shards of a real node, and that a restart changes it.
func TestPoliciesAtStart(t *testing.T) {
	c := testConfig(filepath.Join(t.TempDir(), "data"))
	c.Shards, c.BallastBytes, c.StreamPoliciesGiven = 2, 0, true
	for _, c.StreamPolicies = range []string{"log:* TRIM-MAXAGE 30d", "log:* TRIM-MAXLEN 5"} {
		n := runNode(t, c)
		ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
		set := leadercall.Await(ctx, func() bool {
			v, err := n.shards.AskShards(ctx, call.Read, op.Settings())
			kept, _ := os.ReadFile(filepath.Join(c.DataDir, "stream-policies"))
			has := func(settings resp.Value) bool {
				return string(admin.Field(settings, policies.Name).Str) == c.StreamPolicies
			}
			return err == nil && has(v[0]) && has(v[1]) && string(kept) == c.StreamPolicies
		})
		cancel()
		if err := n.end(t); !set || err != nil {
			t.Fatalf("%s: set %t, %v", c.StreamPolicies, set, err)
		}
	}
}
