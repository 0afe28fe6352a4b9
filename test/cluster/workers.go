package cluster

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// The load of TestKillNodes and TestSplitUnderLoad.
const (
	WorkerStreams = 12
	Producers     = 12
	Consumers     = 6
	// ResumeWithin bounds the time from the kill of one node until writes to every shard succeed again.
	// It is twice the p99 that the chaos run demands, because it applies to each kill.
	ResumeWithin = 1800 * time.Millisecond
)

// WorkerGroup is the consumer group that CreateGroups makes.
const WorkerGroup = "workers"

// claimAfter is the min-idle of XAUTOCLAIM, which takes over entries whose delivery was lost with a node.
const claimAfter = 2 * time.Second

// drainTimeout bounds the time for which consumers or replicas may make no progress.
const drainTimeout = 60 * time.Second

// CreateGroups creates the streams, each with the group WorkerGroup.
func CreateGroups(t *testing.T, c *Cluster, streams []string) {
	t.Helper()
	cl := NewClient(c.Nodes[0].Addr.Client)
	defer cl.Close()
	for _, s := range streams {
		if err := cl.XGroupCreateMkStream(context.Background(), s, WorkerGroup, "0").Err(); err != nil {
			t.Fatal(err)
		}
	}
}

// Produce adds entries to one stream after another until ctx ends. It sends each payload
// once.
func Produce(ctx context.Context, c *Cluster, l *Ledger, writer int, streams []string) {
	r := NewRotating(c, writer)
	defer r.Next()
	for n := 0; ctx.Err() == nil; n++ {
		stream, payload := streams[(writer+n)%len(streams)], fmt.Sprintf("w%d-%d", writer, n)
		floor := l.Floor(stream)
		// The call does not use ctx, so that a started write is waited for.
		id, err := r.Get().XAdd(context.Background(), &redis.XAddArgs{Stream: stream, Values: []string{"p", payload}}).Result()
		switch {
		case err == nil:
			l.Added(stream, id, payload, floor)
			continue
		case NotDone(err):
			l.Refused(stream, payload)
		default:
			l.Unknown(stream, payload)
		}
		r.Next()
		Sleep(ctx, 20*time.Millisecond)
	}
}

// Consume reads, claims and acknowledges entries until ctx ends.
func Consume(ctx context.Context, c *Cluster, l *Ledger, name string, streams []string) {
	r := NewRotating(c, int(name[len(name)-1]))
	defer r.Next()
	args := append(append([]string(nil), streams...), strings.Split(strings.Repeat(">", len(streams)), "")...)
	for round := 0; ctx.Err() == nil; round++ {
		cl, began := r.Get(), time.Now()
		var got []redis.XStream
		var err error
		if round%4 == 3 {
			s := streams[round/4%len(streams)]
			var ms []redis.XMessage
			ms, _, err = cl.XAutoClaim(context.Background(), &redis.XAutoClaimArgs{Stream: s, Group: WorkerGroup, Consumer: name, MinIdle: claimAfter, Start: "0", Count: 50}).Result()
			got = []redis.XStream{{Stream: s, Messages: ms}}
		} else {
			got, err = cl.XReadGroup(context.Background(), &redis.XReadGroupArgs{Group: WorkerGroup, Consumer: name, Streams: args, Count: 20, Block: 300 * time.Millisecond}).Result()
		}
		if err != nil && !errors.Is(err, redis.Nil) {
			r.Next()
			Sleep(ctx, 20*time.Millisecond)
			continue
		}
		for _, s := range got {
			var ids []string
			for _, m := range s.Messages {
				payload, _ := m.Values["p"].(string)
				l.Delivered(s.Stream, m.ID, payload, name, began)
				ids = append(ids, m.ID)
			}
			if len(ids) == 0 {
				continue
			}
			n, err := cl.XAck(context.Background(), s.Stream, WorkerGroup, ids...).Result()
			if err != nil || n != int64(len(ids)) {
				continue // it is unknown which entries this XACK acknowledged
			}
			for _, id := range ids {
				l.Finished(s.Stream, id, name)
			}
		}
	}
}

// AwaitDrained waits until every group has no entries left to deliver or to acknowledge. Consumers
// may be far behind, but they must make progress within drainTimeout.
func AwaitDrained(t *testing.T, c *Cluster, streams []string) {
	t.Helper()
	cl := NewClient(c.Nodes[0].Addr.Client)
	defer cl.Close()
	for _, s := range streams {
		least := int64(math.MaxInt64)
		for deadline := time.Now().Add(drainTimeout); ; time.Sleep(5 * Poll) {
			gs, err := cl.XInfoGroups(context.Background(), s).Result()
			if err == nil && len(gs) == 1 {
				left := gs[0].Pending + gs[0].Lag
				if left == 0 {
					break
				}
				if left < least {
					least, deadline = left, time.Now().Add(drainTimeout)
				}
			}
			if time.Now().After(deadline) {
				t.Fatalf("%s is not drained and has made no progress for %v: %+v %v", s, drainTimeout, gs, err)
			}
		}
	}
}
