package router

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSwitchFallsBetweenBatches(t *testing.T) { onFakeClock(t, testSwitchFallsBetweenBatches) }

func testSwitchFallsBetweenBatches(t *testing.T) {
	g, _ := newFeedRig(t, 1, nil)
	worker, producer, other := g.dial(), g.dial(), g.dial()
	for _, c := range []*client{worker, producer} {
		c.want("CLIENT SETINFO LIB-NAME go-redis(,go1.26)", "+OK")
	}
	other.want("XGROUP CREATE s g 0 MKSTREAM", "+OK")
	worker.raw([]byte("RPUSH results 1\r\nXREADGROUP GROUP g c BLOCK 0 STREAMS s >\r\n"))
	if got := worker.recv(); got != ":1" {
		t.Fatalf("the write gets %s", got)
	}
	answered := make(chan string, 1)
	go func() { answered <- worker.recv() }() // the test waits for it
	synctest.Wait()

	began := time.Now()
	g.r.HoldForSwitch(func() {
		synctest.Wait()
		if len(answered) == 0 || time.Since(began) >= maxHold/2 {
			t.Errorf("the switch comes after %v, and %d waiting reads are answered", time.Since(began), len(answered))
		}
		producer.send("RPUSH results 2")
		synctest.Wait()
		other.want("RPUSH results 3", ":2")
	})
	if got := producer.recv(); got != ":3" {
		t.Errorf("the write that was held back gets %s", got)
	}
}
