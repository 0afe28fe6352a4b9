package backups

import (
	"context"
	"slices"
	"sync"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/format/intent"
	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/node/placement"
)

// A backup cuts all shards at one moment, and needs a record after that moment in each shard. Normally the clocks provide it.
// But a shard keeps the time of clocks that were ahead. If that is an hour, an archive would lack its records for an hour, and
// a backup would wait as long for the other shards.
//
// So from level 4 on, the moments of backups follow the highest cut time of all shards (see package txn), if that is far ahead. The
// marks of such a backup raise each shard's cut time beyond the moment, and leave its clock alone.

const (
	// farAheadMS is the most by which sound clocks differ. A backup waits that long for a shard.
	farAheadMS = 4000
	// cutTimeout limits the reads of the cut times. A shard that misses it is asked again for the next moment.
	cutTimeout = time.Second
)

// momentMS returns the present, as the moment of a backup.
func (b *Service) momentMS(ctx context.Context) int64 {
	if b.Members.Level() < level.BackupsFollowCutTimes {
		return b.NowMS()
	}
	cutMS := b.highestCutMS(ctx, b.Members.Table().Map().Shards...)
	nowMS := b.NowMS()
	if cutMS > nowMS+farAheadMS {
		return cutMS
	}
	return nowMS
}

// markAfter returns the command for a record of s that lies after a moment, as soon as that has passed. It raises the cut time of s only
// beyond a moment that some shard has reached, so that a tool with a wrong moment does no harm.
func (b *Service) markAfter(ctx context.Context, s *placement.Shard, momentMS int64) [][]byte {
	farAhead := b.Members.Level() >= level.BackupsFollowCutTimes && momentMS > b.NowMS()+farAheadMS
	if farAhead && (momentMS <= b.highestCutMS(ctx, *s) || momentMS <= b.momentMS(ctx)) {
		return intent.Command(intent.CmdForget, s.First, momentMS+1, nil) // it forgets nothing
	}
	return op.Mark(0, 0)
}

// highestCutMS returns the highest cut time of those shards that answer, or zero.
func (b *Service) highestCutMS(ctx context.Context, shards ...placement.Shard) int64 {
	ctx, cancel := context.WithTimeout(ctx, cutTimeout)
	defer cancel()
	times := make([]int64, len(shards)+1)
	var wg sync.WaitGroup
	for i, s := range shards {
		wg.Go(func() {
			reply, err := b.Shards.Caller.Do(ctx, s.ID, call.Read, intent.Command(intent.CmdFloors, s.First, 0, nil)...)
			if a, errAnswer := intent.AnswerIn(reply); err == nil && errAnswer == nil {
				times[i] = a.NowMS
			}
		})
	}
	wg.Wait()
	return slices.Max(times)
}
