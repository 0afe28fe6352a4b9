package shard

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-metrics"

	"millrace/internal/protocol/call"
)

// dispatchPause is a sink for Raft's metrics that stops a leader's main loop once. Raft reports the time of a dispatch
// after it has woken the goroutines that send the record, and before it acts on a new configuration.
type dispatchPause struct {
	metrics.BlackholeSink
	due    func() bool
	used   atomic.Bool
	resume <-chan struct{}
}

func (p *dispatchPause) AddSampleWithLabels(key []string, _ float32, _ []metrics.Label) {
	if slices.Contains(key, "dispatchLog") && p.due() && !p.used.Swap(true) {
		<-p.resume
	}
}

// pauseDispatch stops the leader n when it has dispatched the record at index, until resume is called.
// The sink is global, so the test must not be parallel.
func pauseDispatch(t *testing.T, n *testNode, index uint64) (resume func()) {
	t.Helper()
	install := func(conf metrics.Config, sink metrics.MetricSink) {
		if _, err := metrics.NewGlobal(&conf, sink); err != nil {
			t.Fatal(err)
		}
	}
	ctx, resume := context.WithCancel(t.Context())
	r := n.shard.current.Load().raft
	p := &dispatchPause{due: func() bool { return r.LastIndex() >= index }, resume: ctx.Done()}
	install(metrics.Config{FilterDefault: true}, p)
	t.Cleanup(func() {
		install(metrics.Config{}, &metrics.BlackholeSink{})
		if !p.used.Load() {
			t.Error("Raft has not reported the dispatch")
		}
	})
	return resume
}

// A replica takes the place of a dead voter, and acknowledges its promotion before Raft counts it as a voter. The
// promotion is committed all the same, and so is a write that was under way.
func TestPromotionAcknowledgedEarly(t *testing.T) {
	for _, writes := range []bool{false, true} {
		runOnFakeClock(t, fmt.Sprint("a write is under way: ", writes), func(t *testing.T) {
			c := newTestCluster(t, "a", "b", "c", "new")
			c.founders = []string{"a", "b", "c"}
			c.startAll()
			n, ctx := c.leader(), background(t)
			if err := n.shard.AddNonvoter(ctx, "new", 0); err != nil {
				t.Fatal(err)
			}
			c.converge()
			followers := slices.DeleteFunc(slices.Clone(c.founders), func(id string) bool { return id == n.id })
			dead, slow := followers[0], followers[1]
			c.stop(dead)
			c.net.setCut(n.id, slow, true)
			last := n.shard.Status().LastIndex
			stored := func() bool { return n.shard.Status().Stored["new"] >= last }
			write, written := newCall(call.Write, n.shard.lead.leads(), "APPEND", "k", "v")
			if writes {
				last++
				n.shard.Submit(write)
				c.eventually("the new replica has the write", stored)
			}

			last++
			resume := pauseDispatch(t, n, last)
			promoted := make(chan error, 1)
			go func() { promoted <- n.shard.AddVoter(ctx, "new", 0) }()
			c.eventually("the new replica has its promotion", stored)
			time.Sleep(20 * time.Millisecond) // nothing shows when Raft has dropped the acknowledgement
			resume()
			c.eventually("Raft has four voters", func() bool { return len(votersOf(n.shard.current.Load().raft)) == 4 })
			c.net.setCut(n.id, slow, false)

			if err := <-promoted; err != nil {
				t.Errorf("the promotion: %v", err)
			}
			if !writes {
				n.shard.Submit(write)
			}
			if got, err := await(t, written); got != ":1\r\n" || err != nil {
				t.Errorf("the write: %q, %v", got, err)
			}
		})
	}
}
