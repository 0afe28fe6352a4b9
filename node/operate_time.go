package node

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"time"

	"millrace/admin"
	"millrace/internal/base/level"
	"millrace/internal/format/timereset"
	"millrace/internal/protocol/call"
	"millrace/node/placement"
	"millrace/resp"
	"millrace/shard"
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

// timeAhead returns how far the time of a data shard is ahead, if st is of its leader. Only there it holds up timers.
func timeAhead(st *shard.Status) time.Duration {
	if !st.Ready || st.Shard == placement.MetaShard {
		return 0
	}
	return time.Duration(st.AheadMS) * time.Millisecond
}

func roundedSeconds(ms int64) time.Duration {
	return (time.Duration(ms) * time.Millisecond).Round(time.Second)
}

// timeResets runs MILLRACE CLUSTER RESET-TIME. Each shard is reset by one record, and only if it is ahead (see shard/reset.go). So
// the command keeps no state, and may be interrupted and repeated.
type timeResets struct {
	members  *members
	shards   *shardClient
	gatherer *gatherer
	clock    *clock
}

// part answers this node's clock.
func (t *timeResets) part(context.Context, []string) resp.Value {
	return operated(t.clock.nowMS(), nil)
}

// RESET-TIME [DRYRUN]: answers a timereset.Report.
func (t *timeResets) run(ctx context.Context, argv []string) resp.Value {
	has, refusal := switches(argv, "dryrun")
	if refusal == nil {
		refusal = t.refusal(ctx)
	}
	if refusal != nil {
		return *refusal
	}
	shards := t.members.maps.Table().Shards()
	found, errs := make([]*timereset.Shard, len(shards)), make([]error, len(shards))
	var wg sync.WaitGroup
	for i, s := range shards {
		wg.Go(func() { found[i], errs[i] = t.reset(ctx, s.ID, has["dryrun"]) })
	}
	wg.Wait()
	r := timereset.Report{ClockMS: t.clock.nowMS(), Shards: []timereset.Shard{}, Failed: []timereset.Failure{}, Done: !has["dryrun"]}
	for i, s := range shards {
		switch {
		case errs[i] != nil:
			r.Failed = append(r.Failed, timereset.Failure{ID: s.ID, Error: strings.TrimPrefix(errs[i].Error(), "ERR ")})
		case found[i] != nil:
			r.Shards = append(r.Shards, *found[i])
		}
	}
	return operated(r, nil)
}

// refusal returns why no shard may be reset now, or nil. The clock of a node that is down does not count, because it stamps no record.
func (t *timeResets) refusal(ctx context.Context) *resp.Value {
	var clocks map[string]int64
	fromMS := t.clock.nowMS()
	reply := gather(ctx, t.gatherer, []string{"clock"}, func(parts map[string]int64, _ []string) any {
		clocks = parts
		return true
	})
	if reply.IsErr() {
		return &reply
	}
	if active := t.members.level(); active < level.TimeResets {
		return new(operated(nil, fmt.Errorf("%w: a reset of the time needs feature level %d, and the cluster has %d; upgrade all nodes, and run millrace cluster upgrade finalize",
			ErrUnsafe, level.TimeResets, active)))
	}
	if node, aheadMS := timereset.Disagreeing(clocks, fromMS, t.clock.nowMS()); node != "" {
		return new(operated(nil, fmt.Errorf("%w: the clocks of the nodes %.8s and %.8s are %v apart; set all clocks right first",
			ErrUnsafe, node, t.members.id, roundedSeconds(aheadMS).Abs())))
	}
	return nil
}

// reset sets the time of a shard back, unless this is a dry run. It returns nil if the shard is not ahead.
func (t *timeResets) reset(ctx context.Context, id uint32, dryRun bool) (*timereset.Shard, error) {
	// The read comes first, because a leader serves it only when it has applied all records, and so knows the shard's time.
	late, err := t.shards.caller.do(ctx, id, call.Read, []byte("_LATE"))
	if err != nil {
		return nil, err
	}
	st, err := t.shards.shardStatus(ctx, id)
	aheadMS := st.ClockMS - t.clock.nowMS() // the leader's own figure rests on readings of the clocks that may be a second old
	if err != nil || aheadMS < timereset.ProblemMS {
		return nil, err
	}
	s := &timereset.Shard{ID: id, AheadMS: aheadMS}
	if err := json.Unmarshal(late.Str, &s.Late); err != nil {
		return nil, fmt.Errorf("deadlines of shard %d: %w", id, err)
	}
	if !dryRun {
		_, err = t.shards.caller.do(ctx, id, call.Admin, []byte("RESETTIME"))
	}
	return s, err
}
