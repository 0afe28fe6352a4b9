package workload

import (
	"context"
	"fmt"
	"time"

	"millrace/test/chaos/keyed"
)

const (
	// abandonAfter is the time after which the entries of a dead worker are claimed or retried.
	abandonAfter = time.Second
	// workTime is how long a worker holds its entries. Meanwhile no other worker may get their keys in an ordered group.
	workTime = 40 * time.Millisecond
	// A worker dies with one of dieEvery batches, and one of claimEvery calls is a claim.
	dieEvery   = 40
	claimEvery = 8
	workCount  = "30"
)

// work is a worker of a team. When it dies, it abandons its entries and its connection, and goes on under a new name.
func (k *keyedLoad) work(ctx context.Context, id uint64, t *team) {
	s := k.env.session(id, int(id))
	defer s.drop()
	for life := 0; ctx.Err() == nil; {
		if t.resting.Load() {
			sleep(ctx, workTime)
			continue
		}
		began := k.env.Book.Now()
		entries, fresh := t.fetch(ctx, s, fmt.Sprintf("w%d-%d", id, life))
		writes := t.Delivered(entries, began, fresh)
		if len(writes) == 0 {
			continue
		}
		sleep(ctx, workTime)
		if s.rng.IntN(dieEvery) == 0 {
			life++
			s.fail(ctx)
		} else if !k.acknowledge(ctx, s, t, entries, writes) {
			s.fail(ctx)
		}
	}
}

// fetch reads or claims entries for a consumer. fresh says that it has read them.
func (t *team) fetch(ctx context.Context, s *session, consumer string) (entries []keyed.Entry, fresh bool) {
	if !t.retries && s.rng.IntN(claimEvery) == 0 {
		r, _ := s.try(ctx, "XAUTOCLAIM", t.Stream.Name, t.Name, consumer, millis(abandonAfter), "0", "COUNT", workCount)
		return r.at(1).keyedEntries(), false
	}
	r, _ := s.try(ctx, "XREADGROUP", "GROUP", t.Name, consumer, "COUNT", workCount, "BLOCK", millis(consumerBlock), "STREAMS", t.Stream.Name, ">")
	return r.at(0).at(1).keyedEntries(), true
}

// xack returns the XACK of entries.
func (t *team) xack(entries []keyed.Entry) []string { return xackOf(t.Stream.Name, t.Name, entries) }

func xackOf(stream, group string, entries []keyed.Entry) []string {
	words := []string{"XACK", stream, group}
	for _, e := range entries {
		words = append(words, e.ID.String())
	}
	return words
}

// acknowledge sends the XACK of entries once, with a receipt if the team has a ledger. It reports whether it was done.
func (k *keyedLoad) acknowledge(ctx context.Context, s *session, t *team, entries []keyed.Entry, writes []*keyed.Write) (done bool) {
	c := s.get(ctx)
	if c == nil {
		return false
	}
	t.Acking(writes)
	if t.ledger == nil {
		_, done = s.try(ctx, t.xack(entries)...)
	} else {
		// XACK comes first, so that the shard of the group coordinates. Otherwise, while the shards' clocks differ, a backup
		// could hold the transaction but not the delivery that it acknowledges.
		receipt := &keyed.Transaction{Writes: []*keyed.Write{t.ledger.Begin("receipt")}, Acks: writes}
		done = k.transact(s, c, receipt, t.xack(entries))
	}
	if done {
		t.Acked(writes)
	}
	return done
}
