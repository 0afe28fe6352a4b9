package census

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"millrace/admin"
	"millrace/internal/format/changes"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/router/fanout/fanouttest"
)

// rig is three shards with real state machines, all of which one node leads.
type rig struct {
	*fanouttest.Cluster
	t    *testing.T
	logs [3]*changes.Log

	mu      sync.Mutex // one goroutine uses the cluster at a time; it guards all below
	led     []uint32
	down    map[uint32]bool
	delay   map[uint32]time.Duration // of each read
	waiting map[string]changes.Workers
	calls   map[string]int // by command
}

func newRig(t *testing.T) *rig {
	r := &rig{
		Cluster: fanouttest.New(t, 3, 1_800_000_000_000), t: t, led: []uint32{0, 1, 2},
		down: map[uint32]bool{}, delay: map[uint32]time.Duration{}, calls: map[string]int{},
	}
	for i, s := range r.Shards {
		r.logs[i] = changes.NewLog()
		s.State.LogChanges(r.logs[i])
	}
	return r
}

func (r *rig) locked(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

// do runs a command, which must succeed.
func (r *rig) do(format string, args ...any) (v resp.Value) {
	r.t.Helper()
	if r.locked(func() { v = r.Run(fmt.Sprintf(format, args...)) }); v.IsErr() {
		r.t.Fatalf(format+": %v", append(args, v)...)
	}
	return v
}

// wait lets time pass, also for the shards.
func (r *rig) wait(d time.Duration) {
	for ; d > 0; d -= time.Second {
		time.Sleep(time.Second - time.Millisecond)
		r.locked(func() { r.Sleep(time.Second) })
		time.Sleep(time.Millisecond)
		synctest.Wait()
	}
}

// took returns the calls of a command since it was last asked for them.
func (r *rig) took(command string) (n int) {
	r.locked(func() { n, r.calls[command] = r.calls[command], 0 })
	return n
}

func (r *rig) shardOf(key []byte) (uint32, bool) { return r.ShardOf(kv.Slot(key)) }

func (r *rig) read(ctx context.Context, shard uint32, words ...string) (resp.Value, error) {
	var delay time.Duration
	if r.locked(func() { delay = r.delay[shard] }); delay > 0 {
		select {
		case <-time.After(delay):
		case <-ctx.Done():
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.down[shard] {
		return resp.Value{}, errors.New("no leader")
	}
	r.calls[words[0]]++
	var argv [][]byte
	for _, w := range words {
		argv = append(argv, []byte(w))
	}
	return fanout.Decode(r.Do([]fanout.Call{{Shard: shard, Kind: call.Read, Cmds: [][][]byte{argv}, Proto: 3}})[0])
}

func (r *rig) config(bytes int) Config {
	return Config{
		Bytes: bytes, Read: r.read, Ask: r.read, ShardOf: r.shardOf, Stamped: func() bool { return true },
		Changes: func(shard uint32) *changes.Log { return r.logs[shard] },
		Led: func() (led []uint32) {
			r.locked(func() { led = r.led })
			return led
		},
		Waiting: func(shard uint32) (waiting map[string]changes.Workers) {
			r.locked(func() { waiting = maps.Clone(r.waiting) })
			maps.DeleteFunc(waiting, func(key string, _ changes.Workers) bool {
				of, _ := r.shardOf([]byte(key))
				return of != shard
			})
			return waiting
		},
	}
}

// running returns a census that has run for a second, and goes on until the test ends. The test must be in a bubble.
func (r *rig) running(bytes int) *Census {
	c := New(r.config(bytes))
	var running sync.WaitGroup
	running.Go(func() { _ = c.Run(r.t.Context()) })
	r.t.Cleanup(running.Wait)
	r.wait(time.Second)
	return c
}

// walked returns a census that has walked all shards once, without their logs.
func (r *rig) walked(bytes int) *Census {
	cfg := r.config(bytes)
	cfg.Changes = nil
	c, counters := New(cfg), map[uint32]*counter{}
	for _, id := range cfg.Led() {
		k := newCounter(c, id)
		for !r.down[id] && !k.step(r.t.Context()) {
			time.Sleep(time.Until(k.walk.next))
		}
		k.count(r.t.Context())
		counters[id] = k
	}
	c.counters.Store(&counters)
	return c
}

// figures are all rows and totals of a census.
type figures struct {
	streams []admin.Stream
	groups  []admin.Group
	queues  []admin.Queue
	sum     Totals
}

func (r *rig) figures(c *Census) figures {
	q, tables := admin.Query{Match: "*", Count: 1000}, c.Tables()
	streams, _ := Streams.Part(r.t.Context(), tables, q, all)
	groups, _ := Groups.Part(r.t.Context(), tables, q, all)
	queues, _ := Queues.Part(r.t.Context(), tables, q, all)
	return figures{streams.Rows, groups.Rows, queues.Rows, Sum(tables)}
}

// queue returns the row of a queue, or the zero row.
func (r *rig) queue(c *Census, name admin.Text) admin.Queue {
	l, _ := Queues.Part(r.t.Context(), c.Tables(), admin.Query{Match: string(name), Count: 1}, all)
	return append(l.Rows, admin.Queue{})[0]
}
