package faults

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"millrace/test/cluster"
	"millrace/test/cluster/internal/tiertest"
)

const (
	powerWriters   = 6
	powerConsumers = 3
	bulkBatch      = 32 // entries of one transaction of the bulk writer
)

// powerLoad is the clients of TestPowerCuts. Producers and consumers of small entries report to a ledger. A bulk writer
// fills memtables and log segments with transactions; it has a new stream in each round.
type powerLoad struct {
	t       *testing.T
	c       *cluster.Cluster
	ledger  *cluster.Ledger
	streams []string

	round   int
	suspend func() // stops the writers, and waits for them

	bulkAcked   int // entries in this round's stream; the bulk writer owns it until suspend
	bulkEarlier int // acknowledged entries of earlier rounds
}

// startPowerLoad starts the consumers, which run until the test ends.
func startPowerLoad(t *testing.T, c *cluster.Cluster) *powerLoad {
	l := &powerLoad{t: t, c: c, ledger: cluster.NewLedger(), streams: []string{"a", "b", "c", "d"}}
	cluster.CreateGroups(t, c, l.streams)
	var consumers sync.WaitGroup
	t.Cleanup(consumers.Wait)
	for k := range powerConsumers {
		consumers.Go(func() { cluster.Consume(t.Context(), c, l.ledger, fmt.Sprint("consumer-", k), l.streams) })
	}
	return l
}

func bulkStream(round int) string { return fmt.Sprint("bulk-", round) }

// resume deletes the bulk stream of the last round, and starts the writers of the next.
func (l *powerLoad) resume() {
	cluster.Eventually(l.t, "the bulk stream is deleted", func() bool { return cluster.Reply(l.c.Nodes[0], "DEL "+bulkStream(l.round)) == "0" })
	l.round, l.bulkEarlier, l.bulkAcked = l.round+1, l.bulkEarlier+l.bulkAcked, 0
	ctx, cancel := context.WithCancel(l.t.Context())
	var writers sync.WaitGroup
	for w := range powerWriters {
		writers.Go(func() { cluster.Produce(ctx, l.c, l.ledger, l.round*powerWriters+w, l.streams) })
	}
	writers.Go(func() { l.writeBulk(ctx) })
	l.suspend = func() { cancel(); writers.Wait() }
	l.t.Cleanup(l.suspend)
}

// writeBulk continues the bulk stream from its present length until ctx ends.
func (l *powerLoad) writeBulk(ctx context.Context) {
	r, key := cluster.NewRotating(l.c, 0), bulkStream(l.round)
	defer r.Next()
	for ; ctx.Err() == nil; cluster.Sleep(ctx, 20*time.Millisecond) {
		length, err := r.Get().XLen(ctx, key).Result()
		if err != nil {
			r.Next()
			continue
		}
		if int(length) < l.bulkAcked {
			return // new entries would hide the loss from check
		}
		tx, last := r.Get().TxPipeline(), int(length)+bulkBatch
		for i := int(length) + 1; i <= last; i++ {
			tx.Do(ctx, "XADD", key, tiertest.ID(i), "v", tiertest.Value(i))
		}
		if _, err := tx.Exec(context.Background()); err == nil {
			l.bulkAcked = last
		}
	}
}

// check compares the running nodes with all replies. The writers must be suspended, and the first node must run.
func (l *powerLoad) check() {
	t, first := l.t, l.c.Nodes[0]
	t.Helper()
	var length int
	cluster.Eventually(t, "the bulk stream can be read", func() bool {
		_, err := fmt.Sscan(cluster.Reply(first, "XLEN "+bulkStream(l.round)), &length)
		return err == nil
	})
	if length < l.bulkAcked || length%bulkBatch != 0 {
		t.Errorf("the bulk stream has %d entries, but %d were acknowledged, in transactions of %d", length, l.bulkAcked, bulkBatch)
	}
	cluster.AwaitDrained(t, l.c, l.streams)
	tiertest.WantEntries(t, first, bulkStream(l.round), 1, length)
	cluster.WantReply(t, first, "EXISTS "+bulkStream(l.round-1), "0")
	for _, n := range l.c.Nodes {
		if n.Running() {
			cluster.CheckReplica(t, l.ledger, fmt.Sprint("node ", n.Index+1), n, l.streams)
		}
	}
	for _, p := range l.ledger.Problems() {
		t.Error(p)
	}
}

// acked returns the number of small entries that were acknowledged.
func (l *powerLoad) acked() int {
	acked, _, _, _ := l.ledger.Counts()
	return acked
}

func (l *powerLoad) String() string {
	acked, _, _, finished := l.ledger.Counts()
	return fmt.Sprintf("%d small entries, %d large ones and %d XACKs were acknowledged", acked, l.bulkEarlier+l.bulkAcked, finished)
}
