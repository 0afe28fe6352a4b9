package router

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// poisonedWorker reads streams of 12 entries each. The third entry of the first stream makes it crash.
type poisonedWorker struct {
	*client
	names      []string
	poison     string         // stream and ID
	deliveries map[string]int // by stream and ID
	done       int
}

const poisonedDeliveries = 3

// read returns the IDs of each stream. how is an ID of XREADGROUP, or "claim".
func (w *poisonedWorker) read(options, how string) map[string][]string {
	if how != "claim" {
		return w.readStreams(fmt.Sprint("XREADGROUP GROUP g w ", options, " STREAMS ", strings.Join(w.names, " "), strings.Repeat(" "+how, len(w.names))))
	}
	return w.claim("0")
}

// claim returns the IDs that XAUTOCLAIM finds in the first stream that has any.
func (w *poisonedWorker) claim(minIdleMS string) map[string][]string {
	got := make(map[string][]string)
	for _, name := range w.names {
		w.send("XAUTOCLAIM " + name + " g w " + minIdleMS + " 0")
		v, err := w.client.read()
		if err != nil || v.IsErr() {
			w.t.Fatalf("XAUTOCLAIM: %s, %v", v.Str, err)
		}
		for _, e := range v.Elems[1].Elems {
			got[name] = append(got[name], string(e.Elems[0].Str))
		}
		if len(got) > 0 {
			break
		}
	}
	return got
}

// next is read, but goes on with new entries as a worker does. The entries that a history or a claim has released come there.
func (w *poisonedWorker) next(options, how string) map[string][]string {
	for _, id := range []string{how, ">", how} {
		if batch := w.read(options, id); len(batch) > 0 {
			return batch
		}
	}
	return nil
}

// work acknowledges a batch unless it has the poison. In that case, giveBack lets XNACK stand in for a timeout.
func (w *poisonedWorker) work(batch map[string][]string, giveBack bool) {
	var entries []string
	for name, ids := range batch {
		for _, id := range ids {
			entries = append(entries, name+" "+id)
		}
	}
	for _, e := range entries {
		w.deliveries[e]++
		if w.deliveries[e] == poisonedDeliveries && len(entries) > 1 {
			w.t.Fatalf("the last delivery of %s came in %v", e, batch)
		}
		name, id, _ := strings.Cut(e, " ")
		switch {
		case !slices.Contains(entries, w.poison):
			w.want("XACK "+name+" g "+id, ":1")
			w.done++
		case giveBack:
			w.want("XNACK "+name+" g FAIL IDS 1 "+id, ":1")
		}
	}
}

func TestPoisonTakesNoOtherAlong(t *testing.T) {
	const partitioned = "XPART CREATE a 6 BY k"
	for _, tc := range []struct{ name, first, streams, kind, options string }{
		{"one stream", "PING", "a", "", "COUNT 50"},
		{"ordered", "PING", "a", " ORDERED k", "COUNT 50"},
		{"fair", "PING", "a", " FAIR k", "COUNT 50"},
		{"one shard", "PING", "{a}1 {a}2", "", "COUNT 50"},
		{"numbered database", "SELECT 1", "a b", "", "COUNT 50"},
		{"three shards", "PING", "a b c", "", "COUNT 50"},
		{"three shards, blocked", "HELLO 3", "a b c", "", "BLOCK 10"},
		{"priorities", "PING", "a b c", "", "MAXCOUNT 50"},
		{"partitions", partitioned, "a", "", "COUNT 50"},
		{"ordered partitions", partitioned, "a", " ORDERED k", "COUNT 50"},
		{"partitions first", partitioned, "a b c", "", "COUNT 50"},
		{"partitions last", partitioned, "b c a", "", "BLOCK 10"},
	} {
		for _, how := range []string{">", "0", "claim"} {
			runInBubble(t, tc.name+"/"+how, func(t *testing.T) {
				w := &poisonedWorker{client: newRig(t, 3, nil).dial(), names: strings.Fields(tc.streams), deliveries: map[string]int{}}
				w.do(tc.first)
				for _, name := range w.names {
					w.want("XGROUP CREATE "+name+" g 0 MKSTREAM"+tc.kind, "+OK")
					w.want(fmt.Sprint("XGROUP CFGSET ", name, " g MAX-DELIVERIES ", poisonedDeliveries), "+OK")
					for k := range 12 {
						w.do(fmt.Sprint("XADD ", name, " * k ", k))
					}
				}
				all := w.read(tc.options, ">")
				for range 2 { // a read of partitions takes one shard
					for name, ids := range w.read(tc.options, ">") {
						all[name] = append(all[name], ids...)
					}
				}
				w.poison = w.names[0] + " " + all[w.names[0]][2]
				for batch := all; len(batch) > 0; batch = w.next(tc.options, how) {
					w.work(batch, how == ">")
				}
				if want := 12*len(w.names) - 1; w.done != want || w.deliveries[w.poison] != poisonedDeliveries {
					t.Errorf("%d of %d good entries were done, with the deliveries %v", w.done, want, w.deliveries)
				}
			})
		}
	}
}

func TestLastDeliveriesStarveNoOtherShard(t *testing.T) {
	runInBubble(t, "two shards", func(t *testing.T) {
		c := newRig(t, 3, nil).dial()
		c.want("XGROUP CREATE a g 0 MKSTREAM", "+OK")
		c.want("XGROUP CREATE b g 0 MKSTREAM", "+OK")
		c.want("XGROUP CFGSET a g MAX-DELIVERIES 2", "+OK")
		for range 20 {
			c.do("XADD a * k v")
			c.do("XADD b * k v")
		}
		c.do("XREADGROUP GROUP g dead STREAMS a >")
		c.want("XGROUP DELCONSUMER a g dead", ":20")
		served := make(map[string]int)
		for range 10 {
			for name, ids := range c.readStreams("XREADGROUP GROUP g w COUNT 1 STREAMS a b > >") {
				served[name]++
				c.want("XACK "+name+" g "+ids[0], ":1")
			}
		}
		if served["a"] < 3 || served["b"] < 3 {
			t.Errorf("ten reads served %v", served)
		}
		c.want("XREADGROUP GROUP g w _JOINED STREAMS a >", "-ERR syntax error")
		c.want("XREADGROUP GROUP g w _SHARE 3 STREAMS a >", "-ERR syntax error")
	})
}

// takeOnce creates the groups of some streams. It leaves the entry 1-0 of the last one pending, with one delivery left.
func (c *client) takeOnce(names ...string) {
	for _, name := range names {
		c.want("XGROUP CREATE "+name+" g 0 MKSTREAM", "+OK")
	}
	last := names[len(names)-1]
	c.want("XGROUP CFGSET "+last+" g MAX-DELIVERIES 2", "+OK")
	c.do("XADD " + last + " 1-0 k v")
	c.do("XREADGROUP GROUP g dead STREAMS " + last + " >")
}

func TestLastDeliveryWakesReadOfTwoShards(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		g := newRig(t, 3, nil)
		c, waiter := g.dial(), g.dial()
		c.takeOnce("a", "b")
		waiter.send("XREADGROUP GROUP g w BLOCK 5000 STREAMS a b > >")
		waiter.unanswered("the read", time.Second)
		c.want("XNACK b g FAIL IDS 1 1-0", ":1")
		if got := waiter.streamsRead(); len(got["b"]) != 1 {
			t.Errorf("the read answers %v", got)
		}
	})
}

func TestPartitionsStarveNoLastDelivery(t *testing.T) {
	const partitions = 6
	for _, partitioned := range []string{"a", "b", "a b"} {
		for _, options := range []string{"MAXCOUNT 10", "MAXCOUNT 10 BLOCK 10"} {
			runInBubble(t, partitioned+"/"+options, func(t *testing.T) {
				c := newRig(t, 3, nil).dial()
				for name := range strings.FieldsSeq(partitioned) {
					c.do(fmt.Sprint("XPART CREATE ", name, " ", partitions, " BY k"))
				}
				c.want("XGROUP CREATE a g 0 MKSTREAM", "+OK")
				c.want("XGROUP CREATE b g 0 MKSTREAM", "+OK")
				c.want("XGROUP CFGSET b g MAX-DELIVERIES 2", "+OK")
				for k := range partitions { // so that the last delivery lies on each shard
					c.do(fmt.Sprint("XADD b * k ", k))
					id := c.readStreams("XREADGROUP GROUP g dead STREAMS b >")["b"][0]
					c.want("XNACK b g FAIL IDS 1 "+id, ":1")
					var got map[string][]string
					for reads := 0; got["b"] == nil && reads <= partitions; reads++ {
						c.do("XADD a * k v")
						got = c.readStreams("XREADGROUP GROUP g w " + options + " STREAMS a b > >")
						c.ackAll(got)
					}
					if len(got) != 1 || got["b"] == nil {
						t.Fatalf("key %d: the read answers %v, want only b", k, got)
					}
				}
			})
		}
	}
}

func TestOtherStreamsStarveNoLastDelivery(t *testing.T) {
	for _, names := range [][]string{{"{j}1", "{j}2"}, {"a", "b"}} {
		runInBubble(t, names[0], func(t *testing.T) {
			c := newRig(t, 3, nil).dial()
			c.takeOnce(names...)
			c.want("XNACK "+names[1]+" g FAIL IDS 1 1-0", ":1")
			lasts := 0
			for range 4 {
				c.do("XADD " + names[0] + " * k v")
				got := c.readStreams("XREADGROUP GROUP g w MAXCOUNT 10 STREAMS " + strings.Join(names, " ") + " > >")
				if len(got) != 1 {
					t.Fatalf("the read answers %v, want one stream", got)
				}
				lasts += len(got[names[1]])
				c.ackAll(got)
			}
			if lasts != 1 {
				t.Errorf("four reads have left out the last delivery")
			}
		})
	}
}
