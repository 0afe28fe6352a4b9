package health

import (
	"testing"

	"millrace/admin"
	"millrace/node/internal/fitness"
	"millrace/node/internal/space"
)

// make kube-test has the real caches of DNS.
func TestOldAddressHoldsANodeBack(t *testing.T) {
	for addr, held := range map[string]bool{"millrace-0.nodes:7947": true, "10.0.0.1:7947": false, "[::1]:7947": false, "localhost:7947": false} {
		ms := onlyMe()
		ms.Space = new(space.Disk)
		ms.OldAddress.Store(fitness.HasName(addr))
		reason := fitness.NewWatch(nil, ms, func() bool { return false }, flushesWork).Reason()
		err := new(catchUp).check(ms, func() []admin.ShardStatus { return []admin.ShardStatus{{ID: 1, Leader: "a"}} })
		if reason.TakesFrom(fitness.Fit) == held || !reason.TakesFrom(fitness.Stopping) || (err != nil) != held {
			t.Errorf("%s: the reason is %q, and caught up: %v", addr, reason, err)
		}
	}
}
