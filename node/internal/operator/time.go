package operator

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
	"millrace/node/internal/gather"
	"millrace/node/internal/subcommand"
	"millrace/resp"
)

// clockPart answers this node's clock.
func (o *Service) clockPart(context.Context, []string) resp.Value {
	return subcommand.Reply(o.NowMS(), nil)
}

// MILLRACE CLUSTER RESET-TIME [DRYRUN]: answers a timereset.Report. Each shard is reset by one record, and only if it is ahead
// (see shard/reset.go). So the command keeps no state, and may be interrupted and repeated.
func (o *Service) resetTime(ctx context.Context, argv []string) resp.Value {
	has, refusal := subcommand.Switches(argv, "dryrun")
	if refusal == nil {
		refusal = o.resetRefusal(ctx)
	}
	if refusal != nil {
		return *refusal
	}
	shards := o.Members.Table().Shards()
	found, errs := make([]*timereset.Shard, len(shards)), make([]error, len(shards))
	var wg sync.WaitGroup
	for i, s := range shards {
		wg.Go(func() { found[i], errs[i] = o.resetShard(ctx, s.ID, has["dryrun"]) })
	}
	wg.Wait()
	r := timereset.Report{ClockMS: o.NowMS(), Shards: []timereset.Shard{}, Failed: []timereset.Failure{}, Done: !has["dryrun"]}
	for i, s := range shards {
		switch {
		case errs[i] != nil:
			r.Failed = append(r.Failed, timereset.Failure{ID: s.ID, Error: strings.TrimPrefix(errs[i].Error(), "ERR ")})
		case found[i] != nil:
			r.Shards = append(r.Shards, *found[i])
		}
	}
	return subcommand.Reply(r, nil)
}

// resetRefusal returns why no shard may be reset now, or nil. The clock of a node that is down does not count, because it stamps no record.
func (o *Service) resetRefusal(ctx context.Context) *resp.Value {
	var clocks map[string]int64
	fromMS := o.NowMS()
	reply := gather.All(ctx, o.Gatherer, []string{"clock"}, func(parts map[string]int64, _ []string) any {
		clocks = parts
		return true
	})
	if reply.IsErr() {
		return &reply
	}
	if active := o.Members.Level(); active < level.TimeResets {
		return new(subcommand.Reply(nil, fmt.Errorf("%w: a reset of the time needs feature level %d, and the cluster has %d; upgrade all nodes, and run millrace cluster upgrade finalize",
			admin.ErrUnsafe, level.TimeResets, active)))
	}
	if node, aheadMS := timereset.Disagreeing(clocks, fromMS, o.NowMS()); node != "" {
		return new(subcommand.Reply(nil, fmt.Errorf("%w: the clocks of the nodes %.8s and %.8s are %v apart; set all clocks right first",
			admin.ErrUnsafe, node, o.Members.ID, (time.Duration(aheadMS)*time.Millisecond).Round(time.Second).Abs())))
	}
	return nil
}

// resetShard sets the time of a shard back, unless this is a dry run. It returns nil if the shard is not ahead.
func (o *Service) resetShard(ctx context.Context, id uint32, dryRun bool) (*timereset.Shard, error) {
	// The read comes first, because a leader serves it only when it has applied all records, and so knows the shard's time.
	late, err := o.Shards.Caller.Do(ctx, id, call.Read, []byte("_LATE"))
	if err != nil {
		return nil, err
	}
	st, err := o.Shards.ShardStatus(ctx, id)
	aheadMS := st.ClockMS - o.NowMS() // the leader's own figure rests on readings of the clocks that may be a second old
	if err != nil || aheadMS < timereset.ProblemMS {
		return nil, err
	}
	s := &timereset.Shard{ID: id, AheadMS: aheadMS}
	if err := json.Unmarshal(late.Str, &s.Late); err != nil {
		return nil, fmt.Errorf("deadlines of shard %d: %w", id, err)
	}
	if !dryRun {
		_, err = o.Shards.Caller.Do(ctx, id, call.Admin, []byte("RESETTIME"))
	}
	return s, err
}
