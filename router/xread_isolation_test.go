package router

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// ackAll acknowledges the entries of a reply for the group g.
func (c *client) ackAll(batch map[string][]string) {
	for name, ids := range batch {
		c.want("XACK "+name+" g "+strings.Join(ids, " "), fmt.Sprint(":", len(ids)))
	}
}

// poolRig has streams with an ACK-TIMEOUT of a minute. Six entries of the last one wait for their last delivery.
type poolRig struct {
	*client
	g     *rig
	names []string
	keys  int // that were used so far
}

// eachPoolRig runs f for each way to spread a read over shards.
func eachPoolRig(t *testing.T, f func(*testing.T, *poolRig)) {
	for _, tc := range []struct{ name, first, streams, kind string }{
		{"one stream", "PING", "a", ""},
		{"ordered", "PING", "a", " ORDERED k"},
		{"one shard", "PING", "{a}1 {a}2", ""},
		{"three shards", "PING", "a b c", ""},
		{"partitions", "XPART CREATE a 6 BY k", "a", ""},
		{"fair partitions", "XPART CREATE a 6 BY k", "a", " FAIR k"},
		{"partitions first", "XPART CREATE a 6 BY k", "a b", ""},
		{"partitions last", "XPART CREATE a 6 BY k", "b a", ""},
	} {
		runInBubble(t, tc.name, func(t *testing.T) {
			g := newRig(t, 3, nil)
			p := &poolRig{client: g.dial(), g: g, names: strings.Fields(tc.streams)}
			p.do(tc.first)
			for _, name := range p.names {
				p.want("XGROUP CREATE "+name+" g 0 MKSTREAM"+tc.kind, "+OK")
				p.want("XGROUP CFGSET "+name+" g MAX-DELIVERIES 2 ACK-TIMEOUT 60s", "+OK")
			}
			last := p.names[len(p.names)-1]
			for range 6 {
				p.add(last)
				p.do("XREADGROUP GROUP g dead STREAMS " + last + " >")
			}
			p.want("XGROUP DELCONSUMER "+last+" g dead", ":6")
			f(t, p)
		})
	}
}

func (p *poolRig) add(name string) {
	p.keys++
	p.do(fmt.Sprint("XADD ", name, " * k ", p.keys))
}

// pass moves the clocks of all shards on.
func (p *poolRig) pass(ms int64) {
	for _, s := range p.g.cl.shards {
		s.mu.Lock()
		s.nowMS += ms
		s.mu.Unlock()
	}
}

func (p *poolRig) command(options string) string {
	return fmt.Sprint("XREADGROUP GROUP g w COUNT 1 ", options, " STREAMS ", strings.Join(p.names, " "), strings.Repeat(" >", len(p.names)))
}

// holdings returns how many entries w owns, and how many of them are in their last delivery.
func (p *poolRig) holdings() (all, lasts int) {
	for _, name := range p.names {
		p.send("XPENDING " + name + " g - + 100 w")
		v, err := p.read()
		if err != nil || v.IsErr() {
			p.t.Fatalf("XPENDING: %s, %v", v.Str, err)
		}
		for _, row := range v.Elems {
			all++
			lasts += int(row.Elems[3].Int) - 1
		}
	}
	return all, lasts
}

// A worker reads its next job before it finishes the present one, and new jobs never run out.
func TestLastDeliveryIsAllThatAPoolHolds(t *testing.T) {
	for _, how := range []string{"read", "blocked read", "claim"} {
		t.Run(how, func(t *testing.T) {
			eachPoolRig(t, func(t *testing.T, p *poolRig) {
				if how == "claim" && len(p.names) > 1 {
					t.Skip("a claim knows only its own stream")
				}
				var inHand map[string][]string
				done, fresh := 0, 0
				for step := 0; done < 6 && step < 100; step++ {
					p.add(p.names[step%len(p.names)])
					p.pass(200)
					var next map[string][]string
					switch {
					case how == "claim" && step%3 != 0:
						next = (&poisonedWorker{client: p.client, names: p.names}).claim("30000")
					case how == "blocked read":
						next = p.readStreams(p.command("BLOCK 50"))
					default:
						next = p.readStreams(p.command(""))
					}
					all, lasts := p.holdings()
					if lasts > 0 && all > 1 {
						t.Fatalf("step %d: the worker holds %d entries, and %d are last deliveries", step, all, lasts)
					}
					if len(next) > 0 {
						done += lasts
						fresh += 1 - lasts
					}
					p.ackAll(inHand)
					inHand = next
				}
				if done < 6 || fresh == 0 && how != "claim" {
					t.Errorf("the worker got %d of 6 last deliveries, and %d other replies", done, fresh)
				}
			})
		})
	}
}

func TestHolderOfLastDeliveryHoldsUpOnlyItself(t *testing.T) {
	eachPoolRig(t, func(t *testing.T, p *poolRig) {
		held, waiter := p.readStreams(p.command("")), p.g.dial()
		waiter.send(p.command("BLOCK 0"))
		waiter.unanswered("the second read of the holder", time.Second)
		other := strings.Replace(p.command("BLOCK 5000"), " w ", " other ", 1)
		for range 5 {
			p.ackAll(p.readStreams(other))
		}
		idle := p.g.dial()
		idle.send(other)
		idle.unanswered("the read of another consumer", time.Second)
		p.add(p.names[0])
		if got := idle.streamsRead(); len(got) != 1 {
			t.Fatalf("another consumer gets %v", got)
		}
		p.add(p.names[0])
		waiter.unanswered("the second read of the holder", time.Second)
		p.ackAll(held)
		if got := waiter.streamsRead(); len(got) != 1 {
			t.Errorf("after its XACK, the holder gets %v", got)
		}
	})
}

// The worker leaves its last deliveries without an answer.
func TestUnansweredLastDeliveryStallsBriefly(t *testing.T) {
	eachPoolRig(t, func(t *testing.T, p *poolRig) {
		p.readStreams(p.command(""))
		p.add(p.names[0])
		p.pass(10_000)
		fresh := p.readStreams(p.command(""))
		if len(fresh) != 1 {
			t.Fatalf("after the hold, the worker gets %v", fresh)
		}
		p.ackAll(fresh)
		if got := p.readStreams(p.command("")); len(got) > 0 {
			t.Fatalf("a second last delivery joins the first: %v", got)
		}
		p.pass(50_000)
		for range 4 {
			p.add(p.names[0])
			got := p.readStreams(p.command(""))
			if all, lasts := p.holdings(); all != lasts+1 {
				t.Fatalf("while a new entry waits, the worker gets %v", got)
			}
			p.ackAll(got)
		}
		if got := p.readStreams(p.command("")); len(got) != 1 {
			t.Errorf("while only last deliveries wait, the worker gets %v", got)
		}
	})
}

// Workers run one job at a time, and leave every tenth one without an answer. It succeeds in its last delivery.
func TestWorkerThatLeavesJobsSeldomDrains(t *testing.T) {
	const steps, stepMS = 1600, 200
	for _, tc := range []struct {
		name, first, streams, policy string
		workers                      int
	}{
		{"one stream", "PING", "a", "12s", 1},
		{"two workers", "PING", "a", "4s", 2},
		{"MAX-PENDING", "PING", "a", "4s MAX-PENDING 1000", 1},
		{"one shard", "PING", "{a}1 {a}2", "4s", 1},
		{"partitions", "XPART CREATE a 3 BY k", "a", "12s", 1},
		{"two workers on partitions", "XPART CREATE a 3 BY k", "a", "4s", 2},
	} {
		runInBubble(t, tc.name, func(t *testing.T) {
			g := newRig(t, 3, nil)
			p := &poolRig{client: g.dial(), g: g, names: strings.Fields(tc.streams)}
			p.do(tc.first)
			for _, name := range p.names {
				p.want("XGROUP CREATE "+name+" g 0 MKSTREAM", "+OK")
				p.want("XGROUP CFGSET "+name+" g MAX-DELIVERIES 2 ACK-TIMEOUT "+tc.policy, "+OK")
			}
			failedAt, fresh, waits := map[string]int{}, make([]int, tc.workers), make([]int, tc.workers)
			for step := range steps {
				p.pass(stepMS)
				for w := range tc.workers {
					p.add(p.names[step%len(p.names)])
					got := p.readStreams(strings.Replace(p.command(""), " w ", fmt.Sprint(" w", w, " "), 1))
					if len(got) == 0 {
						waits[w]++
					}
					for name, ids := range got {
						job := name + " " + ids[0]
						if _, isLast := failedAt[job]; isLast {
							delete(failedAt, job)
						} else if fresh[w]++; fresh[w]%10 == 0 {
							failedAt[job] = step
							delete(got, name)
						}
					}
					p.ackAll(got)
				}
			}
			t.Logf("of %d steps, the workers got new jobs in %v, and waited in %v", steps, fresh, waits)
			if slices.Max(waits) > steps/5 || slices.Min(fresh) < steps*7/10 {
				t.Error("the workers got too few jobs")
			}
			for job, step := range failedAt {
				if waitedMS := (steps - step) * stepMS; waitedMS > 120_000 {
					t.Fatalf("%s has waited for its last delivery for %d ms", job, waitedMS)
				}
			}
		})
	}
}
