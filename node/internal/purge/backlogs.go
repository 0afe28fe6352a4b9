package purge

import (
	"context"
	"errors"
	"maps"

	"millrace/internal/format/remains"
)

// stuck says for each kind of backlog why it may not end, and what to do then.
var stuck = map[remains.Kind]string{
	remains.Intents: "a transaction over several shards is not complete, and keeps its commands; " +
		"repeat the vacuum when millrace status shows no problem",
	remains.Receipts: "the replies of transactions over several shards must stay until these are complete in all shards; " +
		"repeat the vacuum when millrace status shows no problem",
	remains.Leases: "a blocking pop keeps its element until its reply is confirmed; repeat the vacuum when the time of pop-lease has passed",
}

// await waits until the records of a kind that the shard had at the start have ended. Later ones may stay, so a busy shard does not
// hold it up.
func (p *purge) await(ctx context.Context, kind remains.Kind) error {
	ends := make(map[remains.Queue]uint64)
	for _, b := range p.start.Backlogs {
		if b.Kind == kind {
			ends[b.Queue] = b.End
		}
	}
	if len(ends) == 0 {
		return nil
	}
	var still stall
	var last map[remains.Queue]uint64
	for {
		now, err := p.status(ctx)
		if err != nil {
			return err
		}
		firsts := make(map[remains.Queue]uint64) // of the queues that have such records
		for _, b := range now.Backlogs {
			if b.First < ends[b.Queue] {
				firsts[b.Queue] = b.First
			}
		}
		if len(firsts) == 0 {
			return nil
		}
		if still.lasts(p.Clock.Now(), !maps.Equal(firsts, last)) {
			return errors.New(stuck[kind])
		}
		last = firsts
		if err := p.sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
}
