package health

import (
	"fmt"
	"time"

	"millrace/admin"
	"millrace/internal/format/timereset"
	"millrace/node/placement"
)

// timeProblems adds that the time of some shards stands still. The meta group has no timers.
func timeProblems(shards []admin.ShardStatus, to *admin.Problems) {
	var ids []string
	var mostMS int64
	for _, s := range shards {
		if s.ID != placement.MetaShard && s.AheadMS >= timereset.ProblemMS {
			ids, mostMS = append(ids, fmt.Sprint(s.ID)), max(mostMS, s.AheadMS)
		}
	}
	switch ahead := roundedSeconds(mostMS); {
	case len(ids) == 1:
		to.Add(admin.TimeStandsStill, admin.OfCluster, "the time of shard %s is %v ahead of the clocks, so its timers stand still", ids[0], ahead)
	case len(ids) > 1:
		to.Add(admin.TimeStandsStill, admin.OfCluster, "the time of %d shards is up to %v ahead of the clocks, so their timers stand still", len(ids), ahead)
	}
}

func roundedSeconds(ms int64) time.Duration {
	return (time.Duration(ms) * time.Millisecond).Round(time.Second)
}
