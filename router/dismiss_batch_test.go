package router

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"millrace/internal/kv"
	"millrace/resp"
	"millrace/router/internal/stop"
	"millrace/router/room"
)

// busyRig returns a rig with a job in the list jobs and in the stream s, and with a worker that has just taken another one.
// So a planned closing stays in its first stage for stop.KeepTime.
func busyRig(t *testing.T) (g *rig, worker *client) {
	g, _ = newFeedRig(t, 1, nil)
	worker = g.dial()
	worker.want("XGROUP CREATE s g 0 MKSTREAM", "+OK")
	worker.want("XADD s 1-1 k v", `"1-1"`)
	worker.want("RPUSH jobs a b", ":2")
	worker.want("LPOP jobs", `"a"`)
	return g, worker
}

func (c *client) receives(replies ...string) {
	c.t.Helper()
	for i, want := range replies {
		if got := c.recv(); got != want {
			c.t.Errorf("reply %d is %s, want %s", i, got, want)
		}
	}
}

// In a batch, each take gets the reply that it gets from an empty queue.
func TestTakeInBatchIsEmpty(t *testing.T) {
	takes := []string{
		"LPOP k", "RPOP k 2", "SPOP k", "SPOP k 2", "ZPOPMIN k", "ZPOPMAX k 2", "LMPOP 1 k LEFT", "ZMPOP 1 k MIN", "LPOP k x",
		"LMOVE k k LEFT LEFT", "RPOPLPUSH k k", "BLPOP k 0.01", "BRPOP k 0.01", "BZPOPMIN k 0.01", "BZPOPMAX k 0.01", "BLMPOP 0.01 1 k LEFT",
		"BZMPOP 0.01 1 k MIN", "BLMOVE k k LEFT LEFT 0.01", "BRPOPLPUSH k k 0.01", "RPOP k",
		"XREADGROUP GROUP g c STREAMS e >", "XREADGROUP GROUP g c BLOCK 10 STREAMS e >", "XREADGROUP GROUP g c STREAMS e 0",
		"XAUTOCLAIM e g c 0 0", "XCLAIM e g c 0 1-1",
	}
	for _, proto := range []string{"2", "3"} {
		runInBubble(t, "RESP"+proto, func(t *testing.T) {
			g, worker := busyRig(t)
			worker.want("XGROUP CREATE e g 0 MKSTREAM", "+OK")
			run := func(c *client, batch []string) (replies []resp.Value) {
				c.send(batch...)
				for range batch {
					v, err := c.read()
					if err != nil {
						t.Fatalf("%s: %v", batch, err)
					}
					replies = append(replies, v)
				}
				return replies
			}
			var checks []func()
			for _, take := range takes {
				for _, batch := range [][]string{{"SET n 1", take, "SET n 2"}, {"MULTI", take, "EXEC"}} {
					c := g.dial()
					c.do("HELLO " + proto)
					want := fmt.Sprint(run(c, batch))
					checks = append(checks, func() {
						if got := fmt.Sprint(run(c, batch)); got != want {
							t.Errorf("%s\n got %s\nwant %s", batch, got, want)
						}
					})
				}
			}
			time.Sleep(stop.SilentTime)
			for _, c := range g.r.clients() {
				c.pipe.advance(stop.StopsTaking)
			}
			for _, check := range checks {
				check()
			}
			for name, cmd := range g.r.table {
				isListed := strings.Contains(" "+strings.Join(takes, " "), " "+strings.ToUpper(name)+" ")
				if room.HandsOut(cmd) && name[0] != '_' && name != "getdel" && !isListed {
					t.Errorf("%s hands out jobs, and is not tested", name)
				}
			}
		})
	}
}

func TestBatchIsAnsweredWhole(t *testing.T) {
	const take = "XREADGROUP GROUP g c STREAMS s >"
	for name, batch := range map[string]func(*client){
		"one packet": func(c *client) {
			c.send("INCR n", take, "LPOP jobs", "INCR n")
			c.receives(":1", "nilarray", "nil", ":2")
		},
		"transaction": func(c *client) {
			c.send("MULTI", "RPUSH {jobs}done a", "LPOP jobs", "EXEC")
			c.receives("+OK", "+QUEUED", "+QUEUED", "[:1, nil]")
		},
		"late packets": func(c *client) {
			for _, packet := range [][]string{{"INCR n", "INCR n"}, {take}, {"INCR n"}} {
				c.send(packet...)
				time.Sleep(stop.SilentTime / 2)
			}
			c.receives(":1", ":2", "nilarray", ":3")
		},
		"not begun":                func(c *client) { c.send(take, "XADD s * k v") },
		"not begun, with a script": func(c *client) { c.eval("return redis.call('LPOP', KEYS[1])"); c.send("XADD s * k v") },
	} {
		runInBubble(t, name, func(t *testing.T) {
			g, worker := busyRig(t)
			c := g.dial()
			c.want("PING", "+PONG")
			await := g.sendAway(plannedClosings["stop"])
			batch(c)
			c.ended()
			worker.want("LLEN jobs", ":1")
			worker.want("XLEN s", ":1")
			if got := worker.do("XPENDING s g"); strings.Contains(got, "1-1") {
				t.Errorf("the entry was delivered: %s", got)
			}
			await()
		})
	}
}

// The write before a waiting read has run when the stop begins.
func TestWaitInBatchIsAnswered(t *testing.T) {
	for way, closing := range plannedClosings {
		for _, wait := range []string{"BLPOP none 0", "XREAD BLOCK 0 STREAMS s $", "XREADGROUP GROUP late c BLOCK 0 STREAMS s >"} {
			runInBubble(t, way+"/"+wait, func(t *testing.T) {
				g, worker := busyRig(t)
				worker.want("XGROUP CREATE s late $", "+OK")
				last, within := g.dial(), g.dial()
				last.send("INCR a", wait)
				within.send("INCR b", wait, "INCR b")
				time.Sleep(time.Minute)
				worker.want("LPOP jobs", `"b"`)
				await := g.sendAway(closing)
				last.receives(":1", "nilarray")
				within.receives(":1", "nilarray", ":2")
				last.ended()
				within.ended()
				await()
			})
		}
	}
}

// A batch whose shard is slow looks silent, and has more commands than the router reads at once.
func TestSlowBatchIsAnswered(t *testing.T) { onFakeClock(t, testSlowBatchIsAnswered) }

func testSlowBatchIsAnswered(t *testing.T) {
	g := newRig(t, 1, func(c *Config) { c.Limits.InFlight = 2 })
	c := g.dial()
	g.cl.hold(0, true)
	c.send("INCR n", "INCR n", "INCR n", "LPOP jobs")
	synctest.Wait()
	await := g.sendAway(plannedClosings["stop"])
	time.Sleep(stop.StageTime + stop.SilentTime)
	g.cl.hold(0, false)
	c.receives(":1", ":2", ":3", "nil")
	c.ended()
	await()
}

// Input that is left unread must not reset the connection, because that would destroy replies.
func TestRepliesOutlastUnreadInput(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	value := strings.Repeat("v", 512<<10)
	c.want("SET k "+value, "+OK")
	p := g.r.clients()[0].pipe
	p.advance(stop.Closing)
	c.send("GET k")
	eventually(t, "the connection closes with this reply", p.isEnding)
	c.send("PING")
	eventually(t, "it has closed, or waits for the client", func() bool { return p.isDead() || p.sock.Writing.Load() })
	if reply, err := io.ReadAll(c.nc); err != nil || len(reply) < len(value) {
		t.Errorf("%d bytes, %v", len(reply), err)
	}
}

func TestReturningClientsStay(t *testing.T) { onFakeClock(t, testReturningClientsStay) }

func testReturningClientsStay(t *testing.T) {
	g := newRig(t, 1, nil)
	first, second := g.dial(), g.dial()
	first.want("RPUSH jobs a", ":1")
	second.want("PING", "+PONG")
	g.r.CloseSome(0)
	newcomer := g.dial()
	newcomer.want("PING", "+PONG")
	for _, want := range []int{1, 0, 0} {
		if left := g.r.CloseSome(1); left != want {
			t.Errorf("%d are left, want %d", left, want)
		}
	}
	first.ended()
	second.ended()
	newcomer.want("LPOP jobs", `"a"`)
	if n := g.r.CloseSome(0); n != 1 {
		t.Errorf("%d have come since, want 1", n)
	}
}

// Only a program that has asked some node for the slots gets MOVED in a transaction, and only once on a connection.
func TestGoRedisTransaction(t *testing.T) { onFakeClock(t, testGoRedisTransaction) }

func testGoRedisTransaction(t *testing.T) {
	dial := func(g *rig, program string) *client {
		c := g.dial()
		c.want("CLIENT SETINFO LIB-NAME go-redis("+program+",go1.26)", "+OK")
		return c
	}
	g, other := newRig(t, 1, nil), newRig(t, 1, nil)
	g.cl.move(0, 1)
	dial(other, "cluster").do("CLUSTER SHARDS")
	g.r.ShareSlotAskers(other.r.ShareSlotAskers(nil))
	plain, cluster := dial(g, "plain"), dial(g, "cluster")
	plain.want("INCR n", ":1")
	await := g.sendAway(plannedClosings["stop"])
	plain.send("MULTI", "INCR n", "EXEC")
	plain.receives("+OK", "+QUEUED", "[:2]")
	plain.ended()
	cluster.send("MULTI", "INCR n", "EXEC", "MULTI", "INCR n", "EXEC")
	cluster.receives("+OK", fmt.Sprintf("-MOVED %d 127.0.0.1:7001", kv.Slot([]byte("n"))), "-EXECABORT Transaction discarded because of previous errors.")
	cluster.receives("+OK", "+QUEUED", "[:3]")
	cluster.ended()
	await()
}
