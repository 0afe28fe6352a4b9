package router

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"millrace/internal/kv"
	"millrace/router/internal/stop"
)

// plannedClosings are the ways in which a node sends all its clients away.
var plannedClosings = map[string]func(*rig){
	"stop": func(g *rig) {
		if err := g.r.Drain(context.Background()); err != nil {
			g.t.Errorf("Drain: %v", err)
		}
	},
	"close-clients": func(g *rig) { g.r.CloseSome(100) },
}

// sendAway begins a planned closing. The function that it returns waits for its end, and returns the time that it took.
func (g *rig) sendAway(closing func(*rig)) (await func() time.Duration) {
	synctest.Wait() // until the router has accepted all clients that have dialled
	began, took := time.Now(), make(chan time.Duration, 1)
	go func() { // the test waits for it
		closing(g)
		took <- time.Since(began)
	}()
	synctest.Wait()
	return func() time.Duration { return <-took }
}

// eval sends a script with the key jobs.
func (c *client) eval(source string) {
	c.raw(fmt.Appendf(nil, "*4\r\n$4\r\nEVAL\r\n$%d\r\n%s\r\n$1\r\n1\r\n$4\r\njobs\r\n", len(source), source))
}

func TestTakingStopsBeforeKeeping(t *testing.T) {
	const popScript = "return redis.call('LPOP', KEYS[1])"
	takes := map[string]func(*client){
		"blocking pop": func(c *client) { c.send("BLPOP jobs 0") },
		"plain pop":    func(c *client) { c.send("LPOP jobs") },
		"script":       func(c *client) { c.eval(popScript) },
		"group":        func(c *client) { c.send("XREADGROUP GROUP g c COUNT 1 STREAMS s >") },
		"script in a transaction": func(c *client) {
			c.want("MULTI", "+OK")
			c.eval(popScript)
			c.recv()
			c.send("EXEC")
		},
		"transaction": func(c *client) {
			c.want("MULTI", "+OK")
			c.want("LRANGE jobs 0 0", "+QUEUED")
			c.want("LTRIM jobs 1 -1", "+QUEUED")
			c.want("INCR {jobs}taken", "+QUEUED")
			c.send("EXEC")
		},
	}
	for way, closing := range plannedClosings {
		for name, take := range takes {
			for _, db := range []string{"0", "1"} {
				runInBubble(t, way+"/"+name+"/db"+db, func(t *testing.T) {
					g, _ := newFeedRig(t, 1, nil)
					worker, subscriber, late := g.dial(), g.dial(), g.dial()
					for _, c := range []*client{worker, subscriber, late} {
						c.want("SELECT "+db, "+OK")
					}
					worker.want("RPUSH jobs 1-1 2-1", ":2")
					worker.want("XGROUP CREATE s g 0 MKSTREAM", "+OK")
					worker.do("XADD s 1-1 k v")
					worker.do("XADD s 2-1 k v")
					subscriber.do("SUBSCRIBE news")
					take(worker)
					if got := worker.recv(); !strings.Contains(got, "1-1") {
						t.Fatalf("the first take gets %s", got)
					}

					await := g.sendAway(closing)
					take(late)
					late.ended()
					time.Sleep(stop.KeepTime * 3 / 4)
					subscriber.want("PING", `["pong", ""]`)
					worker.want("SADD kept 1-1", ":1")
					worker.eval("return redis.call('LPUSH', KEYS[1], 'retry')")
					if got := worker.recv(); !strings.HasPrefix(got, ":") {
						t.Errorf("a script that keeps a job gets %s", got)
					}
					if got := worker.do("LRANGE jobs -1 -1"); got != `["2-1"]` {
						t.Errorf("the second job was taken: %s", got)
					}
					if got := worker.do("XPENDING s g"); strings.Contains(got, "2-1") {
						t.Errorf("the second entry was delivered: %s", got)
					}
					if took := await(); took > stop.KeepTime+stop.StageTime+stop.SilentTime {
						t.Errorf("the closing took %v", took)
					}
					worker.ended()
					subscriber.ended()
				})
			}
		}
	}
}

// A pop that the shard serves while it is being ended has its job, and the time to keep it.
func TestLateTakeIsKept(t *testing.T) { onFakeClock(t, testLateTakeIsKept) }

func testLateTakeIsKept(t *testing.T) {
	g := newRig(t, 1, nil)
	worker := g.dial()
	worker.want("RPUSH jobs a", ":1")
	g.cl.hold(0, true)
	worker.send("LPOP jobs")
	g.underWay(1)
	await := g.sendAway(plannedClosings["stop"])
	time.Sleep(stop.KeepTime)
	g.cl.hold(0, false)
	if got := worker.recv(); got != `"a"` {
		t.Fatalf("got %s", got)
	}
	time.Sleep(stop.KeepTime / 2)
	worker.want("SADD kept a", ":1")
	await()
}

func TestNoWaitWithoutTakes(t *testing.T) {
	for way, closing := range plannedClosings {
		runInBubble(t, way, func(t *testing.T) {
			g := newRig(t, 2, nil)
			a, b := g.cl.key(0, 0), g.cl.key(1, 0)
			c := g.dial()
			c.want("RPUSH jobs old", ":1")
			c.want("LPOP jobs", `"old"`)
			time.Sleep(stop.KeepTime)
			c.want("XGROUP CREATE "+a+" g 0 MKSTREAM", "+OK")
			c.want("XGROUP CREATE "+b+" g 0 MKSTREAM", "+OK")
			for _, fruitless := range []string{"LPOP jobs", "XAUTOCLAIM " + a + " g c 0 0", "XREADGROUP GROUP g c STREAMS " + a + " >"} {
				c.do(fruitless)
			}
			var waiting []*client
			for _, line := range []string{
				"BLPOP jobs 0", "XREAD BLOCK 0 STREAMS " + a + " $", "XREADGROUP GROUP g c BLOCK 0 STREAMS " + a + " >",
				"XREADGROUP GROUP g c BLOCK 0 STREAMS " + a + " " + b + " > >",
			} {
				w := g.dial()
				w.send(line)
				waiting = append(waiting, w)
			}
			synctest.Wait()
			if took := g.sendAway(closing)(); took > 2*stop.SilentTime {
				t.Errorf("the closing took %v", took)
			}
			for _, w := range waiting {
				w.ended() // without an error
			}
		})
	}
}

// A busy client is closed with a reply, when it has no command on its way, but neither within a transaction nor after a claim.
func TestBusyClientClosesWithReply(t *testing.T) { onFakeClock(t, testBusyClientClosesWithReply) }

func testBusyClientClosesWithReply(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	c.want("PING", "+PONG")
	await := g.sendAway(plannedClosings["stop"])
	c.want("ZREM due job", ":0")
	c.want("MULTI", "+OK")
	c.want("INCR n", "+QUEUED")
	c.want("EXEC", "[:1]")
	c.ended()
	if took := await(); took >= 2*stop.SilentTime {
		t.Errorf("the closing took %v", took)
	}
}

// A worker that looks before it takes gets a reply to each command, and is closed when it has no job.
func TestPollerFinishesItsRound(t *testing.T) { onFakeClock(t, testPollerFinishesItsRound) }

func testPollerFinishesItsRound(t *testing.T) {
	g := newRig(t, 1, nil)
	c, slow := g.dial(), g.dial()
	c.want("RPUSH jobs a b c d", ":4")
	slow.want("LLEN jobs", ":4")
	slow.want("LPOP jobs", `"a"`)
	time.Sleep(stop.StageTime)
	c.want("LLEN jobs", ":3")
	c.want("LPOP jobs", `"b"`)
	c.want("SADD kept b", ":1")
	c.want("LLEN jobs", ":2")
	await := g.sendAway(plannedClosings["stop"])
	slow.send("LPOP jobs") // long after its look
	slow.ended()
	c.want("LPOP jobs", `"c"`)
	c.want("LLEN jobs", ":1") // it has a job
	c.want("SADD kept c", ":1")
	c.want("LLEN jobs", ":1")
	c.ended()
	if took := await(); took > stop.SilentTime {
		t.Errorf("the closing took %v", took)
	}
}

// Among workers, a scheduler is closed when it begins to sleep, and neither within its commands nor just before it wakes.
func TestSchedulerClosesInItsSleep(t *testing.T) { onFakeClock(t, testSchedulerClosesInItsSleep) }

func testSchedulerClosesInItsSleep(t *testing.T) {
	g := newRig(t, 1, nil)
	worker, scheduler := g.dial(), g.dial()
	worker.want("RPUSH jobs a", ":1")
	worker.want("LPOP jobs", `"a"`)
	await := g.sendAway(plannedClosings["stop"])
	for range 3 { // the last time just after stop.KeepTime
		time.Sleep(stop.KeepTime/3 + 2*dismissTick)
		scheduler.want("ZRANGEBYSCORE due 0 1", "[]")
		scheduler.want("EXPIRE lock 60", ":0")
	}
	asleep := time.Now()
	scheduler.ended()
	if after := time.Since(asleep); after > 2*stop.SilentTime {
		t.Errorf("it was closed after %v", after)
	}
	await()
}

// Only the first round waits, and the clients that an operator has left take jobs again.
func TestClosingInRounds(t *testing.T) { onFakeClock(t, testClosingInRounds) }

func testClosingInRounds(t *testing.T) {
	g := newRig(t, 1, nil)
	var clients []*client
	for range 3 {
		c := g.dial()
		c.do("RPUSH jobs a")
		clients = append(clients, c)
	}
	closeOne := func(g *rig) { g.r.CloseSome(1) }
	g.sendAway(closeOne)()
	clients[0].ended()
	g.dial().want("LPOP jobs", `"a"`) // a worker has come back
	if took := g.sendAway(closeOne)(); took >= stop.KeepTime {
		t.Errorf("the second round took %v", took)
	}
	clients[1].ended()
	time.Sleep(abandonTime + time.Second)
	clients[2].want("LPOP jobs", `"a"`)
}

func TestRedirectsOfPlannedClosing(t *testing.T) {
	const goRedis = "CLIENT SETINFO LIB-NAME go-redis(,go1.26)"
	moved := fmt.Sprintf("-MOVED %d 127.0.0.1:7001", kv.Slot([]byte("s")))
	for name, tc := range map[string]struct {
		handshake []string
		leader    int
		want      string // "": as a plain client
	}{
		"plain":                  {[]string{"CLIENT SETINFO LIB-NAME redis-py"}, 1, ""},
		"plain with stale reads": {[]string{"READONLY"}, 1, ""},
		"asked for the slots":    {[]string{"CLUSTER SLOTS"}, 1, moved},
		"the node still leads":   {[]string{"CLUSTER SLOTS"}, 0, ""},
		"numbered database":      {[]string{goRedis, "CLUSTER SLOTS", "SELECT 1"}, 1, ""},
		"go-redis":               {[]string{goRedis}, 1, "-" + redirection{kv.Slot([]byte("s")), "127.0.0.1:7001"}.textRepeat()},
		"scope node":             {[]string{"CONFIG SET keyspace-scope node", goRedis}, 1, moved},
		"a tool with scope node": {[]string{"CONFIG SET keyspace-scope node"}, 1, ""},
	} {
		runInBubble(t, name, func(t *testing.T) {
			g := newRig(t, 1, nil)
			g.cl.move(0, tc.leader)
			producer, consumer := g.dial(), g.dial()
			for _, line := range tc.handshake {
				producer.do(line)
				consumer.do(line)
			}
			producer.want("XGROUP CREATE s g 0 MKSTREAM", "+OK") // a node that serves on redirects nobody
			consumer.send("XREADGROUP GROUP g c BLOCK 0 STREAMS s >")
			g.blocked(0, 1)

			await := g.sendAway(plannedClosings["stop"])
			if tc.want == "" {
				consumer.ended()
			} else if got := consumer.recv(); got != tc.want {
				t.Errorf("the waiting read gets %s, want %s", got, tc.want)
			}
			time.Sleep(2 * dismissTick)
			if tc.want == "" {
				producer.want("XADD s 1-1 k v", `"1-1"`)
			} else {
				producer.want("XADD s 1-1 k v", tc.want)
			}
			producer.ended()
			await()
		})
	}
}

// A transfer of leadership returns when the old leader steps down, which is before it hears of the new one.
func TestRedirectAwaitsNewLeader(t *testing.T) {
	for way, closing := range plannedClosings {
		runInBubble(t, way, func(t *testing.T) {
			g := newRig(t, 1, nil)
			g.cl.move(0, 1)
			consumer := g.dial()
			consumer.do("CLUSTER SLOTS")
			consumer.want("XGROUP CREATE s g 0 MKSTREAM", "+OK")
			consumer.send("XREADGROUP GROUP g c BLOCK 0 STREAMS s >")
			g.blocked(0, 1)
			g.cl.hints.mu.Lock()
			clear(g.cl.hints.known)
			g.cl.hints.mu.Unlock()

			await := g.sendAway(closing)
			if got, want := consumer.recv(), fmt.Sprintf("-MOVED %d 127.0.0.1:7001", kv.Slot([]byte("s"))); got != want {
				t.Errorf("the waiting read gets %s, want %s", got, want)
			}
			await()
		})
	}
}
