package streams

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

const (
	keyedProducers = 3
	keysOfProducer = 20
	keyedBatch     = 32 // XADDs of one pipeline, so that some keys occur twice in it
	keyedPause     = 10 * time.Millisecond
)

// keyedLoad is a stream whose entries have a key in the field k and a unique name in the field v. Producers add to it, the workers of
// an ordered group read it, and cursors follow it. Each client turns to the next node after an error.
type keyedLoad struct {
	t      *testing.T
	c      *cluster.Cluster
	stream string

	stopProducers, stopReaders func()
	producers, readers         sync.WaitGroup

	mu        sync.Mutex
	added     map[string]string   // the name of each acknowledged ID
	delivered map[string][]string // each key's IDs, in the order of their first deliveries
	finished  map[string]bool     // the IDs whose XACK was sent
	followed  [2][]string         // what the loops of XREAD and XRANGE have got
	deaths    int                 // of workers
}

// startKeyedLoad creates the ordered group, and starts all clients.
func startKeyedLoad(t *testing.T, c *cluster.Cluster, stream string) *keyedLoad {
	cluster.WantReply(t, c.Nodes[0], "XGROUP CREATE "+stream+" g 0 MKSTREAM ORDERED k", "OK")
	l := &keyedLoad{t: t, c: c, stream: stream, added: map[string]string{}, delivered: map[string][]string{}, finished: map[string]bool{}}
	producing, stopProducers := context.WithCancel(t.Context())
	reading, stopReaders := context.WithCancel(t.Context())
	l.stopProducers, l.stopReaders = stopProducers, stopReaders
	for i := range keyedProducers {
		l.producers.Go(func() { l.produce(producing, i) })
		l.readers.Go(func() { l.work(reading, i) })
	}
	for i := range l.followed {
		l.readers.Go(func() { l.follow(reading, i) })
	}
	t.Cleanup(func() { l.producers.Wait(); l.readers.Wait() })
	return l
}

// failOver reports whether there is an error, and then turns r to the next node. Only the errors of a node or a leader that is gone may occur.
func failOver(t *testing.T, r *cluster.Rotating, err error) bool {
	if err == nil || errors.Is(err, redis.Nil) {
		return false
	}
	var network net.Error
	broken := errors.As(err, &network) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
	if !broken && !cluster.NotDone(err) && !strings.HasPrefix(err.Error(), "INDOUBT ") {
		t.Errorf("a client got: %v", err)
	}
	r.Next()
	time.Sleep(5 * keyedPause)
	return true
}

// produce sends pipelines of XADDs with IDMP, and repeats each until all of it is acknowledged.
func (l *keyedLoad) produce(ctx context.Context, producer int) {
	r := cluster.NewRotating(l.c, producer)
	defer r.Next()
	newest := make([]string, keysOfProducer)
	for first := 0; ctx.Err() == nil; first += keyedBatch {
		ids, repeated := l.addBatch(r, producer, first)
		if ids == nil {
			return
		}
		// If an XADD fails and a later one of the pipeline does not, its repeat comes after that one.
		before := slices.Clone(newest)
		l.mu.Lock()
		for i, id := range ids {
			key := (first + i) % keysOfProducer
			if cluster.CompareIDs(id, newest[key]) > 0 {
				newest[key] = id
			} else if !repeated || cluster.CompareIDs(id, before[key]) <= 0 {
				l.t.Errorf("%s: key %d-%d got %s after %s", l.stream, producer, key, id, newest[key])
			}
			if other, taken := l.added[id]; taken {
				l.t.Errorf("%s: %s is also the ID of %s", l.stream, id, other)
			}
			l.added[id] = fmt.Sprint(producer, "-", first+i)
		}
		l.mu.Unlock()
		cluster.Sleep(ctx, 3*keyedPause)
	}
}

// addBatch returns the IDs of one pipeline, or nil if the test has ended.
func (l *keyedLoad) addBatch(r *cluster.Rotating, producer, first int) (ids []string, repeated bool) {
	ids = make([]string, keyedBatch)
	for ; l.t.Context().Err() == nil; repeated = true {
		p := r.Get().Pipeline()
		var adds []*redis.Cmd
		for n := first; n < first+keyedBatch; n++ {
			adds = append(adds, p.Do(context.Background(), "XADD", l.stream, "IDMP", producer, n, "*",
				"k", fmt.Sprint(producer, "-", n%keysOfProducer), "v", fmt.Sprint(producer, "-", n)))
		}
		_, err := p.Exec(context.Background())
		for i, add := range adds {
			if id, err := add.Text(); err == nil {
				if ids[i] != "" && ids[i] != id {
					l.t.Errorf("%s: %v got %s, and its repeat %s", l.stream, add.Args(), ids[i], id)
				}
				ids[i] = id
			}
		}
		if !failOver(l.t, r, err) {
			return ids, repeated
		}
	}
	return nil, repeated
}

// work reads the ordered group. Now and then the worker dies with its entries, and one with another name takes its place.
func (l *keyedLoad) work(ctx context.Context, worker int) {
	r := cluster.NewRotating(l.c, worker)
	defer r.Next()
	for life, turn := 0, 0; ctx.Err() == nil; turn++ {
		got, err := l.take(r.Get(), fmt.Sprint(worker, "-", life), turn%4 == 3)
		if failOver(l.t, r, err) || len(got) == 0 {
			continue
		}
		ids := l.noteDeliveries(got)
		dies := life == 0 || rand.N(50) == 0
		time.Sleep(rand.N(keyedPause / 2)) // a key that is not held back would reach another worker now
		l.mu.Lock()
		if dies {
			l.deaths++
		} else {
			for _, id := range ids {
				l.finished[id] = true
			}
		}
		l.mu.Unlock()
		if dies {
			life++
			r.Next()
			continue
		}
		failOver(l.t, r, r.Get().XAck(context.Background(), l.stream, "g", ids...).Err())
	}
}

// take reads new entries, or claims those of the dead.
func (l *keyedLoad) take(cl *redis.Client, consumer string, claim bool) ([]redis.XMessage, error) {
	if claim {
		got, _, err := cl.XAutoClaim(context.Background(), &redis.XAutoClaimArgs{
			Stream: l.stream, Group: "g", Consumer: consumer, MinIdle: 100 * time.Millisecond, Start: "0", Count: 100,
		}).Result()
		return got, err
	}
	return onlyStream(cl.XReadGroup(context.Background(), &redis.XReadGroupArgs{
		Group: "g", Consumer: consumer, Streams: []string{l.stream, ">"}, Count: 50, Block: 3 * keyedPause,
	}))
}

func onlyStream(read *redis.XStreamSliceCmd) ([]redis.XMessage, error) {
	streams, err := read.Result()
	if len(streams) == 0 {
		return nil, err
	}
	return streams[0].Messages, err
}

// noteDeliveries checks that the previous entry of each key is finished, and returns the IDs.
func (l *keyedLoad) noteDeliveries(got []redis.XMessage) (ids []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range got {
		ids = append(ids, m.ID)
		key := fmt.Sprint(m.Values["k"])
		earlier := l.delivered[key]
		if slices.Contains(earlier, m.ID) {
			continue
		}
		if n := len(earlier); n > 0 && !l.finished[earlier[n-1]] {
			l.t.Errorf("%s: key %s: %s is delivered while %s is pending", l.stream, key, m.ID, earlier[n-1])
		}
		l.delivered[key] = append(earlier, m.ID)
	}
	return ids
}

// follow reads on from the last ID that it has seen: loop 0 with XREAD, and loop 1 with XRANGE.
func (l *keyedLoad) follow(ctx context.Context, loop int) {
	r := cluster.NewRotating(l.c, loop)
	defer r.Next()
	for cursor := "0-0"; ctx.Err() == nil; cluster.Sleep(ctx, keyedPause) {
		var got []redis.XMessage
		var err error
		if loop == 0 {
			got, err = onlyStream(r.Get().XRead(context.Background(), &redis.XReadArgs{Streams: []string{l.stream, cursor}, Count: 200, Block: 10 * keyedPause}))
		} else {
			got, err = r.Get().XRangeN(context.Background(), l.stream, "("+cursor, "+", 200).Result()
		}
		failOver(l.t, r, err)
		l.mu.Lock()
		for _, m := range got {
			l.followed[loop], cursor = append(l.followed[loop], m.ID), m.ID
		}
		l.mu.Unlock()
	}
}

// goesOn waits until the producers have added, and the workers have finished, some more entries.
func (l *keyedLoad) goesOn() {
	l.t.Helper()
	counts := func() (added, finished int) {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.added), len(l.finished)
	}
	added, finished := counts()
	cluster.Eventually(l.t, l.stream+" is written and read", func() bool {
		a, f := counts()
		return a > added+10*keyedBatch && f > finished+keyedBatch
	})
}

// end lets the readers catch up, and compares what all clients have seen with the stream. It returns the stream's IDs.
func (l *keyedLoad) end() (ids []string) {
	l.t.Helper()
	l.stopProducers()
	l.producers.Wait()
	byKey := make(map[string][]string)
	for _, m := range readAll(l.t, l.c.Nodes[0], l.stream) {
		if m.Values["v"] != l.added[m.ID] {
			l.t.Errorf("%s: %s holds %v, and was given to %q", l.stream, m.ID, m.Values, l.added[m.ID])
		}
		key := fmt.Sprint(m.Values["k"])
		ids, byKey[key] = append(ids, m.ID), append(byKey[key], m.ID)
	}
	if len(ids) != len(l.added) || !slices.IsSortedFunc(ids, cluster.CompareIDs) {
		l.t.Fatalf("%s has %d of %d entries, or their IDs do not rise", l.stream, len(ids), len(l.added))
	}
	cluster.Eventually(l.t, "the readers of "+l.stream+" reach its end", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		last := ids[len(ids)-1]
		return len(l.finished) >= len(ids) && slices.Contains(l.followed[0], last) && slices.Contains(l.followed[1], last)
	})
	l.stopReaders()
	l.readers.Wait()
	for loop, got := range l.followed {
		if !slices.Equal(got, ids) {
			l.t.Errorf("%s: loop %d got %d of %d IDs, or another order", l.stream, loop, len(got), len(ids))
		}
	}
	for key, want := range byKey {
		if !slices.Equal(l.delivered[key], want) {
			l.t.Errorf("%s: key %s was delivered as %v, want %v", l.stream, key, l.delivered[key], want)
		}
	}
	l.t.Logf("%s: %d entries; %d workers died", l.stream, len(ids), l.deaths)
	return ids
}

// readAll returns a stream's entries.
func readAll(t *testing.T, n *cluster.Node, stream string) (all []redis.XMessage) {
	t.Helper()
	cl := cluster.NewClient(n.Addr.Client)
	defer cl.Close()
	for from := "-"; ; from = "(" + all[len(all)-1].ID {
		page, err := cl.XRangeN(t.Context(), stream, from, "+", 1000).Result()
		if err != nil {
			t.Fatalf("XRANGE %s %s: %v", stream, from, err)
		}
		if len(page) == 0 {
			return all
		}
		all = append(all, page...)
	}
}
