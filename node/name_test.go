package node

import (
	"testing"

	"millrace/admin"
	"millrace/node/internal/fitness"
)

// make kube-test has the real caches of DNS.
func TestOldAddressHoldsANodeBack(t *testing.T) {
	for addr, held := range map[string]bool{"millrace-0.nodes:7947": true, "10.0.0.1:7947": false, "[::1]:7947": false, "localhost:7947": false} {
		ms := onlyMe()
		ms.space = new(space)
		ms.oldAddress.Store(hasName(addr))
		reason := newFitnessWatch(nil, ms, func() bool { return false }, flushesWork).reason()
		err := new(catchUp).check(ms, func() []admin.ShardStatus { return []admin.ShardStatus{{ID: 1, Leader: "a"}} })
		if reason.TakesFrom(fitness.Fit) == held || !reason.TakesFrom(fitness.Stopping) || (err != nil) != held {
			t.Errorf("%s: the reason is %q, and caught up: %v", addr, reason, err)
		}
	}
}
