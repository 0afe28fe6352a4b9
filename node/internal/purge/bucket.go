package purge

import (
	"context"
	"fmt"
	"time"
)

// readGrace takes the place of the setting tier-grace. It lets the reads and loads end that have found a segment in the manifest, and
// lets the followers learn that it is gone. Backups and restored clusters do not depend on it, because they have holds.
const readGrace = 5 * time.Second

// bucket deletes the garbage of the shard, and then the cold blocks that it has loaded. It deletes these also if garbage must stay.
func (p *purge) bucket(ctx context.Context) error {
	status, err := p.status(ctx)
	if err != nil {
		return err
	}
	var kept error
	if status.GarbageMS != 0 {
		kept = p.collect(ctx, status.NowMS, status.GarbageMS)
	}
	if err := p.tidy(ctx); err != nil { // again, because a write may have loaded a block of an old segment meanwhile
		return err
	}
	if kept != nil {
		return fmt.Errorf("%w: %w", ErrKept, kept)
	}
	return nil
}

// collect deletes the objects that have become garbage up to lastMS. nowMS is the shard's time.
func (p *purge) collect(ctx context.Context, nowMS, lastMS int64) error {
	var clock stall
	for nowMS < lastMS+readGrace.Milliseconds() {
		left := time.Duration(lastMS-nowMS)*time.Millisecond + readGrace
		if left > stallTimeout || clock.lasts(p.Clock.Now(), false) {
			return fmt.Errorf("a clock was set back, so they count as in use until %s; repeat the vacuum then",
				time.UnixMilli(lastMS).UTC().Format(time.RFC3339))
		}
		if err := p.sleep(ctx, left); err != nil {
			return err
		}
		status, err := p.status(ctx)
		if err != nil {
			return err
		}
		nowMS = status.NowMS
	}
	return p.Bucket.CollectNow(ctx, p.shard, readGrace)
}
