package streams

import (
	"flag"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"millrace/test/cluster"
	"millrace/test/cluster/internal/tiertest"
)

var convertEntries = flag.Int("convert-entries", 0, "entries of the long stream in TestConvertPause; 0 skips it")

// convertWriters is the number of clients that write to a stream while TestConvertPause converts it.
const convertWriters = 4

// TestConvertPause converts short streams and a long one, most of which is cold, while clients write to them. It prints the
// slowest write of each. `make convert-pause` runs it.
func TestConvertPause(t *testing.T) {
	if *convertEntries == 0 {
		t.Skip("needs -convert-entries")
	}
	c, _ := tiertest.Start(t, cluster.Options{Shards: 3})
	cluster.WaitReplicas(t, c, 3)
	q := &queueRig{t, c, cluster.NewClient(c.Nodes[0].Addr.Client)}
	defer q.cl.Close()
	for i, entries := range []int{*convertEntries, 1000, 1000, 1000} {
		key := fmt.Sprint("orders", i)
		q.do("XGROUP CREATE " + key + " workers 0 MKSTREAM")
		q.do("XCFGSET " + key + " LOCAL-MAXBYTES 32mb")
		var fillers sync.WaitGroup
		for range 4 {
			fillers.Go(func() { q.repeat(entries/4, "XADD "+key+" * customer #") })
		}
		fillers.Wait()
		q.do("XREADGROUP GROUP workers ann COUNT 100 STREAMS " + key + " >")
		if i == 0 {
			tiertest.AwaitUploads(t, c.Nodes[0], key)
		}
		cold := tiertest.PolicyNumber(c.Nodes[0], key, "cold-entries")
		before, added := slowestWrite(q, key, func() {})
		during, more := slowestWrite(q, key, func() { q.do("XPART CONVERT " + key + " 12 BY customer") })
		t.Logf("%d entries, %d of them cold: the slowest XADD takes %v during CONVERT, and %v before", entries, cold, during, before)
		if want := entries/4*4 + added + more; !q.has(key, want) {
			t.Error("no node knows the length")
		}
	}
}

// slowestWrite lets clients of all nodes write to a stream from half a second before a change until half a second after it.
func slowestWrite(q *queueRig, key string, change func()) (slowest time.Duration, writes int) {
	var writers sync.WaitGroup
	var stop atomic.Bool
	took := make([][]time.Duration, convertWriters)
	for w := range took {
		writers.Go(func() {
			cl := cluster.NewClient(q.c.Nodes[w%len(q.c.Nodes)].Addr.Client)
			defer cl.Close()
			for !stop.Load() {
				began := time.Now()
				if err := cl.Do(q.t.Context(), "XADD", key, "*", "customer", len(took[w])).Err(); err != nil {
					q.t.Errorf("XADD %s: %v", key, err)
					return
				}
				took[w] = append(took[w], time.Since(began))
			}
		})
	}
	func() {
		defer writers.Wait()
		defer stop.Store(true)
		time.Sleep(500 * time.Millisecond)
		change()
		time.Sleep(500 * time.Millisecond)
	}()
	all := slices.Concat(took...)
	return slices.Max(append(all, 0)).Round(time.Millisecond), len(all)
}
