package streams

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

var probeEntries = flag.Int("probe-entries", 20_000, "length of the stream in TestProbe")

const (
	probeEvery = 5 * time.Millisecond
	// probeStall is the delay that fails the test. It is far above the aim, which is 100 ms on a quiet
	// machine, because the test also runs beside others.
	probeStall = 3 * time.Second
	probeIDs   = 10_000 // that one command names
)

// probeCommands run one after the other on the stream {p}, which has N entries. All of them are
// pending in the groups g0, g1 and g2. "{ids}" stands for IDs all over the stream.
var probeCommands = []string{
	"XLEN {p}", "XINFO STREAM {p} FULL COUNT 0", "XINFO STREAM {p}", "XPENDING {p} g0", "XPENDING {p} g0 - + 100000", "XPENDING {p} g0 IDLE 1 - + 100000",
	"XRANGE {p} - + COUNT 100000", "MEMORY USAGE {p}", "DUMP {p}", "COPY {p} {p}copy",
	"XREADGROUP GROUP g0 c STREAMS {p} 0", "XREADGROUP GROUP g0 d CLAIM 0 STREAMS {p} >", "XAUTOCLAIM {p} g0 e 0 0 COUNT N",
	"XAUTOCLAIM {p} g0 e 99999999 0 COUNT N", "XCLAIM {p} g0 f 0 {ids} JUSTID", "XNACK {p} g0 FAIL IDS 10000 {ids}", "XACK {p} g0 {ids}",
	"XDELEX {p} DELREF IDS 10000 {ids}", "XTRIM {p} MAXLEN 1 ACKED", "XTRIM {p} MAXLEN 1 ACKED",
	"XGROUP DELCONSUMER {p} g1 c", "XAUTOCLAIM {p} g1 d 0 0", "XREADGROUP GROUP g1 d CLAIM 0 STREAMS {p} >", "XGROUP SETID {p} g2 0",
	"XREADGROUP GROUP g2 c STREAMS {p} >", "EXPIRE {p} 100000", "RENAME {p} {p}2", "RENAME {p}2 {p}", "XTRIM {p} MAXLEN N/2 DELREF",
	"XREADGROUP GROUP g2 d CLAIM 0 STREAMS {p} >", "XAUTOCLAIM {p} g2 d 0 0 COUNT N", "XGROUP DESTROY {p} g2", "DEL {p}",
}

// TestProbe runs each command once on a long stream, while a client adds an entry to another stream of the
// same slot every 5 ms. It prints by how much each command has delayed an XADD. `make probe` runs it with a million entries.
func TestProbe(t *testing.T) {
	if testing.Short() {
		t.Skip("it fills a long stream")
	}
	c := cluster.Start(t, cluster.Options{Shards: 1})
	cl := redis.NewClient(&redis.Options{Addr: c.Leader(c.Nodes[0], 1).Addr.Client, MaxRetries: -1, ReadTimeout: 5 * time.Minute})
	defer cl.Close()
	ctx := t.Context()
	fillProbe(t, cl, *probeEntries)
	ids := make([]string, probeIDs)
	for i := range ids {
		ids[i] = fmt.Sprintf("%d-0", 1+i*max(1, *probeEntries/probeIDs))
	}
	p := startProber(ctx, cl.Options().Addr)
	time.Sleep(time.Second)
	t.Logf("%-50s %10s %10s  %s", "command", "took", "XADD", "answer")
	t.Logf("%-50s %10s %10v", "none", "", p.worst().Round(time.Millisecond))
	for _, line := range probeCommands {
		line = strings.ReplaceAll(line, "COUNT N", fmt.Sprint("COUNT ", *probeEntries))
		line = strings.ReplaceAll(line, "N/2", fmt.Sprint(*probeEntries/2))
		var words []any
		for w := range strings.FieldsSeq(line) {
			if w != "{ids}" {
				words = append(words, w)
				continue
			}
			for _, id := range ids {
				words = append(words, id)
			}
		}
		began := time.Now()
		answer, err := cl.Do(ctx, words...).Result()
		took := time.Since(began)
		if err != nil {
			answer = err
		}
		time.Sleep(20 * probeEvery) // a delayed XADD counts for this command
		worst := p.worst()
		t.Logf("%-50s %10v %10v  %.60s", line, took.Round(time.Millisecond), worst.Round(time.Millisecond), fmt.Sprint(answer))
		if worst > probeStall {
			t.Errorf("%s has delayed an XADD by %v", line, worst)
		}
	}
	if err := p.stop(); err != nil {
		t.Error(err)
	}
}

// fillProbe makes {p} a stream of n entries, all of them pending in three groups.
func fillProbe(t *testing.T, cl *redis.Client, n int) {
	t.Helper()
	ctx := t.Context()
	const step = 1000
	for from := 1; from <= n; from += step {
		p := cl.Pipeline()
		for i := range step {
			p.Do(ctx, "XADD", "{p}", fmt.Sprintf("%d-0", from+i), "field", "the value of an entry")
		}
		if _, err := p.Exec(ctx); err != nil {
			t.Fatal(err)
		}
	}
	for g := range 3 {
		group := fmt.Sprint("g", g)
		if err := cl.XGroupCreate(ctx, "{p}", group, "0").Err(); err != nil {
			t.Fatal(err)
		}
		for {
			err := cl.XReadGroup(ctx, &redis.XReadGroupArgs{Group: group, Consumer: "c", Streams: []string{"{p}", ">"}, Count: step, Block: -1}).Err()
			if err == redis.Nil {
				break
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
}

// prober adds an entry every probeEvery, each on its own, so that a slow one delays no other.
type prober struct {
	cl     *redis.Client
	cancel context.CancelFunc
	done   chan struct{}

	mu    sync.Mutex
	began map[int]time.Time // of the XADDs under way
	max   time.Duration     // since the last call of worst
	err   error             // the first
}

// probeConns is the number of connections of a prober. With fewer than there are XADDs under way, it would
// measure how long they wait for a connection.
const probeConns = 2000

func startProber(ctx context.Context, addr string) *prober {
	ctx, cancel := context.WithCancel(ctx)
	cl := redis.NewClient(&redis.Options{Addr: addr, MaxRetries: -1, ReadTimeout: time.Minute, PoolSize: probeConns})
	p := &prober{cl: cl, cancel: cancel, done: make(chan struct{}), began: map[int]time.Time{}}
	go func() { // ends with cancel, and waits for its XADDs
		defer close(p.done)
		var adds sync.WaitGroup
		defer adds.Wait()
		tick := time.NewTicker(probeEvery)
		defer tick.Stop()
		for n := 0; ; n++ {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			adds.Go(func() { p.add(n) })
		}
	}()
	return p
}

func (p *prober) add(n int) {
	began := time.Now()
	p.mu.Lock()
	p.began[n] = began
	p.mu.Unlock()
	err := p.cl.Do(context.Background(), "XADD", "{p}probe", "MAXLEN", "~", "1000", "*", "f", "v").Err()
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.began, n)
	p.max = max(p.max, time.Since(began))
	if p.err == nil {
		p.err = err
	}
}

// worst returns the longest delay of an XADD since the last call. It waits for those under way.
func (p *prober) worst() time.Duration {
	asked := time.Now()
	for {
		p.mu.Lock()
		old := false
		for _, began := range p.began {
			old = old || began.Before(asked)
		}
		if !old {
			defer p.mu.Unlock()
			defer func() { p.max = 0 }()
			return p.max
		}
		p.mu.Unlock()
		time.Sleep(time.Millisecond)
	}
}

func (p *prober) stop() error {
	p.cancel()
	<-p.done
	return errors.Join(p.err, p.cl.Close())
}
