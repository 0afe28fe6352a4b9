package keeper

import (
	"context"
	"slices"
	"time"

	"millrace/internal/base/tick"
)

// rulesInterval is the time between two reads of the bucket's lifecycle rules. A rule takes a day to act.
const rulesInterval = time.Minute

// watchRules reads the lifecycle rules again and again until ctx ends, while the bucket is reachable.
func (k *Keeper) watchRules(ctx context.Context) {
	for wait := pollInterval; tick.Sleep(ctx, tick.Until(wait)); {
		if wait = pollInterval; k.stats.reachable() {
			k.checkRules(ctx)
			wait = rulesInterval
		}
	}
}

// checkRules notes the lifecycle rules that would delete or archive the cluster's objects, and logs the new ones.
func (k *Keeper) checkRules(ctx context.Context) {
	cluster := k.cfg.Cluster()
	harms := k.cfg.Bucket.HarmfulRules(ctx, cluster.ID, cluster.Marker)
	var before []string
	k.stats.update(func(s *stats) { before, s.counts.HarmfulRules = s.counts.HarmfulRules, harms })
	for _, harm := range harms {
		if !slices.Contains(before, harm) {
			k.cfg.Logger.Warn("a lifecycle rule endangers the only copy of cold entries", "rule", harm)
		}
	}
}
