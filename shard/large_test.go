package shard

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"millrace/internal/base/account"
	"millrace/internal/base/replybuf"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/resp"
)

// A large read waits while the clients of the node hold too much, and is refused if that lasts.
// Small reads go on.
func TestLargeReads(t *testing.T) { onFakeClock(t, testLargeReads) }

func testLargeReads(t *testing.T) {
	held := account.New(8 << 20)
	c := newStreamCluster(t, "a")
	tune := c.tune
	c.tune = func(id string, cfg *Config) {
		tune(id, cfg)
		cfg.LargeReads = NewLargeReads(held, account.New(1<<20), new(atomic.Int64))
	}
	c.startAll()
	l := c.leader()
	l.mustDo(t, call.Write, "SET", "small", "value")
	for i := range 6 {
		l.mustDo(t, call.Write, "SET", fmt.Sprint("large", i), strings.Repeat("x", 1<<20))
	}
	if got := l.mustDo(t, call.Read, "MGET", "large0", "large1"); len(got) < 2<<20 {
		t.Errorf("MGET of 2 MiB: %.100q", got)
	}
	if got := l.mustDo(t, call.Read, "MGET", "large0", "large1", "large2", "large3", "large4", "large5"); !strings.HasPrefix(got, "-ERR the reply would take more than 4 MiB") {
		t.Errorf("MGET of 6 MiB: %.100q", got)
	}

	var clients account.Share
	clients.Set(held, 5<<20)
	late, done := newCall(call.Read, l.shard.lead.leads(), "MGET", "large0", "large1")
	late.TimeoutMS = 300
	l.shard.Submit(late)
	if _, err := await(t, done); !errors.Is(err, call.ErrOverloaded) {
		t.Errorf("a large read while clients hold 5 of 8 MiB: %v", err)
	}
	l.mustDo(t, call.Read, "GET", "small")
	clients.Set(held, 0)
	l.mustDo(t, call.Read, "MGET", "large0", "large1")
}

// Blocked reads of a large entry are answered by and by, and wait while too many replies are on
// their way. Those of a small entry are answered at once.
func TestLargeEntriesWake(t *testing.T) { onFakeClock(t, testLargeEntriesWake) }

func testLargeEntriesWake(t *testing.T) {
	sent := account.New(8 << 20)
	c := newStreamCluster(t, "a")
	tune := c.tune
	c.tune = func(id string, cfg *Config) {
		tune(id, cfg)
		cfg.LargeReads = NewLargeReads(account.New(8<<20), sent, new(atomic.Int64))
	}
	c.startAll()
	l := c.leader()
	const readers = 20
	block := func(stream string) (all []<-chan call.Result) {
		for range readers {
			_, done := l.block(0, "XREAD", "BLOCK", "0", "STREAMS", stream, "0")
			all = append(all, done)
		}
		return all
	}
	answered := func(all []<-chan call.Result, size int) {
		t.Helper()
		for _, done := range all {
			if got, err := await(t, done); err != nil || len(got) < size {
				t.Fatalf("%.200q, %v", got, err)
			}
		}
	}
	large := block("large")
	l.waiting(t, readers)
	l.mustDo(t, call.Write, "XADD", "large", "*", "f", strings.Repeat("x", 300<<10))
	answered(large, 300<<10)

	var replies account.Share
	replies.Set(sent, 5<<20)
	large = block("crowd")
	l.waiting(t, readers)
	l.mustDo(t, call.Write, "XADD", "crowd", "*", "f", strings.Repeat("x", 300<<10))
	waitFor(t, "queued calls", func() bool {
		w := l.shard.waits
		w.mu.Lock()
		defer w.mu.Unlock()
		queued := 0
		for _, wt := range w.registry.byCall {
			if wt.state == waiterQueued {
				queued++
			}
		}
		return queued == readers
	})
	_, small := l.block(0, "XREAD", "BLOCK", "0", "STREAMS", "small", "0")
	l.mustDo(t, call.Write, "XADD", "small", "*", "f", "v")
	answered([]<-chan call.Result{small}, 1)
	replies.Set(sent, 0)
	answered(large, 300<<10)
}

// TestFirstLook lets clients ask for large entries with XREAD BLOCK. A reply that exceeds the node's room for pages waits for
// its turn among the large reads, and nothing is read for a client that has left.
func TestFirstLook(t *testing.T) { onFakeClock(t, testFirstLook) }

func testFirstLook(t *testing.T) {
	c := newStreamCluster(t, "a")
	tune := c.tune
	large := NewLargeReads(account.New(8<<20), account.New(1<<20), new(atomic.Int64))
	machine := &countedReads{}
	c.tune = func(id string, cfg *Config) {
		tune(id, cfg)
		machine.streamMachine = cfg.Machine.(streamMachine)
		cfg.Machine, cfg.LargeReads = machine, large
	}
	c.startAll()
	l := c.leader()
	l.mustDo(t, call.Write, "XADD", "large", "*", "f", strings.Repeat("x", 8<<20/pageShare))
	l.mustDo(t, call.Write, "XADD", "page", "*", "f", strings.Repeat("x", 300<<10))
	l.mustDo(t, call.Write, "XADD", "small", "*", "f", "v")
	release := make(chan struct{})
	large.pool.run(func() { <-release })
	_, waits := l.block(0, "XREAD", "BLOCK", "0", "STREAMS", "large", "0")
	_, done := l.block(0, "XREAD", "BLOCK", "0", "STREAMS", "small", "0")
	if got, err := await(t, done); err != nil || !strings.Contains(got, "small") {
		t.Errorf("a small reply: %.100q, %v", got, err)
	}
	_, done = l.block(0, "XREAD", "BLOCK", "0", "STREAMS", "page", "0")
	if got, err := await(t, done); err != nil || len(got) < 300<<10 {
		t.Errorf("a page: %.100q, %v", got, err)
	}
	select {
	case res := <-waits:
		t.Errorf("a large reply did not wait for its turn: %.100q, %v", res.Reply, res.Err)
	default:
	}
	close(release)
	if got, err := await(t, waits); err != nil || len(got) < 8<<20/pageShare {
		t.Errorf("a large reply: %.100q, %v", got, err)
	}

	views := l.shard.waits.views
	release = make(chan struct{})
	for range views.cfg.Limits.Readers {
		views.run(func() { <-release })
	}
	left, done := l.block(0, "XREAD", "BLOCK", "0", "STREAMS", "small", "0")
	waitFor(t, "a first look", func() bool {
		w := l.shard.waits
		w.mu.Lock()
		defer w.mu.Unlock()
		wt := w.registry.byCall[left]
		return wt != nil && wt.state == waiterIdle
	})
	before := machine.reads.Load()
	l.shard.Cancel(left)
	if _, err := await(t, done); !errors.Is(err, call.ErrCanceled) {
		t.Errorf("a canceled call: %v", err)
	}
	close(release)
	views.pool.wait()
	if n := machine.reads.Load() - before; n > 0 {
		t.Errorf("%d reads for a client that has left", n)
	}
}

// A blocking read that finds a page at once gives its Buffer to the call.
func TestFirstLookGivesBuffer(t *testing.T) { onFakeClock(t, testFirstLookGivesBuffer) }

func testFirstLookGivesBuffer(t *testing.T) {
	c := newStreamCluster(t, "a")
	c.startAll()
	l := c.leader()
	for range 10 {
		l.mustDo(t, call.Write, "XADD", "s", "*", "f", strings.Repeat("x", 10<<10))
	}
	read, done := newCall(call.Block, l.shard.lead.leads(), "XREAD", "BLOCK", "0", "STREAMS", "s", "0")
	var memory replyMemory
	read.Tag = &memory
	l.shard.Submit(read)
	res := <-done
	if res.Err != nil || memory.buf == nil {
		t.Fatalf("the call has got no buffer: %v", res.Err)
	}
	if _, ok := memory.buf.Widen(res.Reply, replybuf.FrameBytes); !ok {
		t.Error("the reply is not in the buffer")
	}
}

// countedReads is a state that counts its reads.
type countedReads struct {
	streamMachine
	reads atomic.Int64
}

func (m *countedReads) ReadWithin(v kv.Reader, nowMS int64, cmds [][][]byte, within int, lists *replybuf.Builder) ([]resp.Value, *resp.Value, int, error) {
	m.reads.Add(1)
	return m.streamMachine.ReadWithin(v, nowMS, cmds, within, lists)
}

// Once large replies have used up their rate, large reads are refused, and small ones go on. A short reply about a long
// string counts as large.
func TestLargeRate(t *testing.T) { onFakeClock(t, testLargeRate) }

func testLargeRate(t *testing.T) {
	rate := new(atomic.Int64)
	rate.Store(1)
	c := newStreamCluster(t, "a")
	tune := c.tune
	c.tune = func(id string, cfg *Config) {
		tune(id, cfg)
		cfg.LargeReads = NewLargeReads(account.New(64<<20), account.New(8<<20), rate)
	}
	c.startAll()
	l := c.leader()
	l.mustDo(t, call.Write, "SET", "small", strings.Repeat("x", 1000))
	l.mustDo(t, call.Write, "SET", "large", strings.Repeat("x", 1<<20))
	l.mustDo(t, call.Read, "GET", "large")
	_, woken := l.block(0, "XREAD", "BLOCK", "0", "STREAMS", "s", "0")
	l.waiting(t, 1)
	l.mustDo(t, call.Write, "XADD", "s", "*", "f", strings.Repeat("x", 300<<10))
	if _, err := await(t, woken); !errors.Is(err, call.ErrOverloaded) {
		t.Errorf("a blocked read of a large entry: %v", err)
	}
	_, brief := l.block(50, "XREAD", "BLOCK", "50", "STREAMS", "s", "0")
	if _, err := await(t, brief); !errors.Is(err, call.ErrOverloaded) {
		t.Errorf("a read of a large entry whose BLOCK time ends: %v", err)
	}
	large := [][]string{{"GET", "large"}, {"XRANGE", "s", "-", "+"}, {"DIGEST", "large"}, {"GETRANGE", "large", "0", "0"}, {"LCS", "small", "small", "LEN"}}
	for _, words := range large {
		late, done := newCall(call.Read, l.shard.lead.leads(), words...)
		late.TimeoutMS = 100
		l.shard.Submit(late)
		if _, err := await(t, done); !errors.Is(err, call.ErrOverloaded) && !errors.Is(err, call.ErrTimeout) {
			t.Errorf("%s: %v", words[0], err)
		}
	}
	l.mustDo(t, call.Read, "GET", "small")
	rate.Store(0)
	for _, words := range large {
		l.mustDo(t, call.Read, words...)
	}
}
