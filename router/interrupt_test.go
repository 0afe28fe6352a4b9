package router

import (
	"strings"
	"sync"
	"testing"

	"millrace/internal/protocol/call"
)

// slowCancels is a Backend whose cancellations are under way until the test delivers them.
type slowCancels struct {
	call.Nodes
	sent chan func()
}

func (b slowCancels) Cancel(node string, c *call.Call) {
	b.sent <- sync.OnceFunc(func() { b.Nodes.Cancel(node, c) })
}

// waitingWorker returns a rig with slow cancellations, in which client 1, of the user app, is blocked in a command.
// awaitCancel waits for a cancellation, and returns the function that delivers it.
func waitingWorker(t *testing.T, command string) (g *rig, worker, admin *client, awaitCancel func() func()) {
	sent := make(chan func(), 1)
	g = newRig(t, 1, func(cfg *Config) { cfg.Backend = slowCancels{cfg.Backend, sent} })
	worker = g.dial()
	worker.want("CLIENT ID", ":1")
	admin = g.dial()
	admin.want("ACL SETUSER app on >secret ~* +@all", "+OK")
	admin.want("XGROUP CREATE {q}s g $ MKSTREAM", "+OK")
	worker.want("AUTH app secret", "+OK")
	worker.send(command)
	g.blocked(0, 1)
	return g, worker, admin, func() func() {
		eventually(t, "the call is canceled", func() bool { return len(sent) > 0 })
		return <-sent
	}
}

// A job that is added behind the command that ends a wait stays where it is, however late the shard hears of the end.
func TestEndedWaitTakesNothing(t *testing.T) {
	const groupRead = "XREADGROUP GROUP g c BLOCK 0 STREAMS {q}s >"
	for _, tc := range []struct{ wait, end, reply, add, left string }{
		{"BRPOP q 0", "CLIENT KILL ID 1", ":1", "RPUSH q job", "LLEN q"},
		{"BLMOVE q {q}busy LEFT LEFT 0", "CLIENT KILL {addr}", "+OK", "RPUSH q job", "LLEN q"},
		{"BZPOPMIN q 0", "CLIENT KILL USER app", ":1", "ZADD q 1 job", "ZCARD q"},
		{"BLMPOP 0 1 q LEFT", "MULTI;CLIENT KILL TYPE normal;EXEC", "+OK +QUEUED [:1]", "RPUSH q job", "LLEN q"},
		{"BLPOP q 0", "WATCH q;MULTI;CLIENT UNBLOCK 1;EXEC", "+OK +OK +QUEUED [:1]", "RPUSH q job", "LLEN q"},
		{"BRPOPLPUSH q {q}busy 0", "CLIENT UNBLOCK 1 ERROR", ":1", "RPUSH q job", "LLEN q"},
		{"BLPOP q 0", "ACL DELUSER app", ":1", "RPUSH q job", "LLEN q"},
		{"BLPOP q 0", "ACL SETUSER app -blpop", "+OK", "RPUSH q job", "LLEN q"},
		{groupRead, "CLIENT KILL ID 1", ":1", "XADD {q}s 1-1 k v", ""},
		{groupRead, "CLIENT UNBLOCK 1", ":1", "XADD {q}s 1-1 k v", ""},
	} {
		runInBubble(t, tc.wait+", "+tc.end, func(t *testing.T) {
			g, worker, admin, awaitCancel := waitingWorker(t, tc.wait)
			end := strings.Split(strings.Replace(tc.end, "{addr}", worker.nc.LocalAddr().String(), 1), ";")
			admin.sendWhole(append(end, tc.add)...)
			deliver := awaitCancel()
			other := g.dial()
			for range 5 { // others are served meanwhile, and a push that did not wait would be done by now
				other.want("DEL other", ":0")
			}
			deliver()
			admin.recvAll(strings.Fields(tc.reply)...)
			admin.recv()
			if tc.wait == groupRead {
				admin.want("XREADGROUP GROUP g other STREAMS {q}s >", `[["{q}s", [["1-1", ["k", "v"]]]]]`)
			} else {
				admin.want(tc.left, ":1")
			}
		})
	}
}

func TestUnblockAfterJobAnswersZero(t *testing.T) { onFakeClock(t, testUnblockAfterJobAnswersZero) }

func testUnblockAfterJobAnswersZero(t *testing.T) {
	g, worker, admin, awaitCancel := waitingWorker(t, "BLPOP q 0")
	admin.send("CLIENT UNBLOCK 1")
	awaitCancel()
	g.dial().want("RPUSH q job", ":1")
	admin.recvAll(":0")
	worker.recvAll(`["q", "job"]`)
}

func TestUnconfirmedEndIsInDoubt(t *testing.T) {
	for _, end := range []string{"CLIENT KILL ID 1", "CLIENT UNBLOCK 1"} {
		runInBubble(t, end, func(t *testing.T) {
			_, _, admin, _ := waitingWorker(t, "BLPOP q 0")
			admin.want(end, "-"+string(errWaitInDoubt))
		})
	}
}
