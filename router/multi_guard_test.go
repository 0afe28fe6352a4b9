package router

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/format/intent"
	"millrace/internal/format/ownerror"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/router/internal/execplan"
)

const textLastIsFirst = "-WRONGLAST The last ID is 1-1. The command was not done."

func (c *client) wantExecError(prefix string, lines ...string) {
	c.t.Helper()
	if got := show(c.transact(lines...)); !strings.HasPrefix(got, "-"+prefix) {
		c.t.Errorf("%q\n got %s\nwant -%s…", lines, got, prefix)
	}
}

// values returns the last value of each entry of a stream.
func (c *client) values(stream string) string {
	c.t.Helper()
	var all []string
	for _, e := range c.transact("XRANGE " + stream + " - +").Elems[0].Elems {
		fields := e.Elems[1].Elems
		all = append(all, string(fields[len(fields)-1].Str))
	}
	return strings.Join(all, " ")
}

func isCommit(c *call.Call) bool { return string(c.Cmds[len(c.Cmds)-1][0]) == intent.CmdBegin }

// The outbox is in the slot of the condition, in its shard, in another shard, and in a numbered database.
func TestConditionGuardsExec(t *testing.T) {
	for _, place := range []string{"slot", "shard", "cluster", "database"} {
		runInBubble(t, place, func(t *testing.T) {
			g := newRig(t, 2, nil)
			c, s, out := g.dial(), g.cl.key(0, 0), g.cl.key(1, 0)
			switch place {
			case "slot":
				out = "{" + s + "}out"
			case "shard":
				out = g.cl.key(0, 1)
			case "database":
				c = g.dialDatabase("3")
			}
			announce := "XADD " + out + " * f lost"
			c.wantExec(`["1-1", "1-1"]`, "XADD "+out+" 1-1 f 1", "XADD "+s+" IFLAST 0-0 1-1 f v")
			stale := "XADD " + s + " IFLAST 0-0 * f v"
			c.wantExec(textLastIsFirst, stale, announce)
			c.wantExec(textLastIsFirst, announce, stale)
			c.wantExec(textLastIsFirst, stale)
			c.wantExec(textLastIsFirst, "CLIENT SETNAME lost", stale)
			c.wantExecError("WRONGLAST The last ID is 2-1", "XADD "+s+" IFLAST 1-1 2-1 f v", announce, "XADD "+s+" IFLAST 1-1 * f v")
			c.wantExecError(ownerror.ExecUndone+"Invalid stream ID", "XADD "+s+" IFLAST x * f v", announce)
			c.wantExecError(ownerror.ExecUndone+"value is not an integer", "XADD "+s+" MAXLEN x IFLAST 1-1 * f v", announce)
			c.wantExecError(ownerror.ExecUndone+"The ID specified", "XADD "+s+" IFLAST 1-1 1-1 f v", announce)
			c.want("CLIENT GETNAME", "nil")

			c.do("HELLO 3")
			c.wantExec(`["2-1", +PONG, "2-1", -ERR The ID specified in XADD must be greater than 0-0, "3-1", "3-1", :1]`,
				"XADD "+s+" IFLAST 1-1 2-1 f v", "PING", "XADD "+out+" 2-1 f 2", "XADD "+out+" 0-0 fence 1", "XADD "+s+" 3-1 f v", "XADD "+out+" 3-1 f 3", "XDEL "+s+" 1-1")
			c.want("XFENCE "+s+" 8", ":8")
			c.wantExecError("FENCED The fence is 8.", "XADD "+s+" FENCE 7 * f v", announce)
			if got := c.values(out); got != "1 2 3" {
				t.Errorf("the outbox has %s", got)
			}
		})
	}
}

func TestConditionBesideWatchAndScripts(t *testing.T) {
	onFakeClock(t, testConditionBesideWatchAndScripts)
}

func testConditionBesideWatchAndScripts(t *testing.T) {
	g := newRig(t, 2, nil)
	c := g.dial()
	c.want("XADD s 1-1 f v", `"1-1"`)
	c.wantExec(textLastIsFirst, "EVAL return(redis.call('INCR',KEYS[1])) 1 {s}n", "XADD s IFLAST 0-0 * f v")
	c.want("WATCH {s}n", "+OK")
	c.wantExec(textLastIsFirst, "INCR {s}n", "XADD s IFLAST 0-0 * f v")
	c.wantAll("WATCH {s}n => +OK", "INCR {s}n => :1")
	c.wantExec("nilarray", "XADD s IFLAST 0-0 * f v")

	// The failure of a script is that of one of Redis's commands.
	v := c.transact("EVAL return(redis.call('XADD',KEYS[1],'IFLAST','0-0','*','f','v')) 1 s", "INCR {s}n")
	if len(v.Elems) != 2 || !v.Elems[0].IsErr() || v.Elems[1].Int != 2 {
		t.Errorf("with a condition in a script: %s", show(v))
	}
	c.want("WATCH s", "+OK")
	c.wantExec("-"+execplan.TextConfined("WATCH")+textUseDatabase, "XADD s IFLAST 1-1 * f v", "XADD other * f v")
	c.wantExec("-"+execplan.TextConfined("INCR")+textUseDatabase, "XADD s IFLAST 1-1 * f v", "INCR {s}n", "XADD other * f v")
	for _, other := range []string{g.cl.key(0, 1), g.cl.key(1, 0)} {
		c.wantExec("-"+string(execplan.ErrConditionsApart)+textUseDatabase, "XADD "+g.cl.key(0, 0)+" IFLAST 0-0 * f v", "XADD "+other+" FENCE 1 * f v")
	}
}

func TestConditionThatLosesItsRights(t *testing.T) { onFakeClock(t, testConditionThatLosesItsRights) }

func testConditionThatLosesItsRights(t *testing.T) {
	g := newRig(t, 1, nil)
	admin, c := g.dial(), g.dial()
	admin.want("ACL SETUSER u on >p ~* +@all", "+OK")
	c.wantAll("AUTH u p => +OK", "MULTI => +OK", "XADD {s}out * f v => +QUEUED", "XADD s IFLAST 0-0 * f v => +QUEUED")
	admin.want("ACL SETUSER u resetkeys ~{s}out", "+OK")
	c.wantAll("EXEC => ~-"+ownerror.ExecUndone+"NOPERM", "XLEN {s}out => :0")
}

func TestConditionBelowItsLevel(t *testing.T) { onFakeClock(t, testConditionBelowItsLevel) }

func testConditionBelowItsLevel(t *testing.T) {
	g := newRig(t, 1, func(cfg *Config) { cfg.Level = func() uint8 { return level.ConditionsGuardTransactions - 1 } })
	g.cl.shards[0].state.SetLevel(level.ConditionsGuardTransactions - 1)
	c := g.dial()
	c.want("XADD s 1-1 f v", `"1-1"`)
	c.wantExec("["+textLastIsFirst+`, "1-1"]`, "XADD s IFLAST 0-0 * f v", "XADD {s}out 1-1 f v")
	c.wantExec("["+textLastIsFirst+"]", "XADD s IFLAST 0-0 * f v")
}

func TestConditionAndPartitions(t *testing.T) { onFakeClock(t, testConditionAndPartitions) }

func testConditionAndPartitions(t *testing.T) {
	g := newPartRig(t, nil)
	c := g.dial()
	for n := range 32 { // the keys meet all partitions, and the router learns the layout after the first
		c.wantExecError(ownerror.ExecUndone+"IFLAST is not supported", fmt.Sprint("XADD orders IFLAST 0-0 * k c", n), "XADD {orders}out * f v")
		c.wantExecError(ownerror.ExecUndone+"FENCE is not supported", "XADD {orders}out * f v", fmt.Sprint("XADD orders FENCE 1 * k c", n))
		c.wantExecError(ownerror.ExecUndone+"a partitioned stream takes only", fmt.Sprint("XADD orders FENCE 1 5-1 k c", n), "XADD {orders}out * f v")
	}
	c.want("XLEN {orders}out", ":0")
	for n := range 64 {
		if n == 32 {
			g.admin.want("XPART SCALE orders 8", "+OK")
		}
		if v := c.transact(fmt.Sprintf("XADD c%d FENCE 1 * f v", n%16), adds(n, n+1, false)[0]); len(v.Elems) != 2 || v.Elems[1].IsErr() {
			t.Fatalf("event %d: %s", n, show(v))
		}
	}
	c.wantInOrder(0, 64)
}

// The reply to the first commit is lost, so nobody delivers it. The second transaction needs no other shard.
func TestExecOnOneShardDoesNotOvertake(t *testing.T) {
	onFakeClock(t, testExecOnOneShardDoesNotOvertake)
}

func testExecOnOneShardDoesNotOvertake(t *testing.T) {
	g := newRig(t, 2, nil)
	c, s, near, far := g.dial(), g.cl.key(0, 0), g.cl.key(0, 1), g.cl.key(1, 0)
	var lost atomic.Bool
	g.cl.setFault(func(_ string, c *call.Call) fault {
		if isCommit(c) && !lost.Swap(true) {
			return fault{err: call.ErrInDoubt, done: true}
		}
		return fault{}
	})
	first := []string{"XADD " + s + " IFLAST 0-0 1-1 f v", "XADD " + near + " * n 1", "XADD " + far + " * n 1"}
	c.wantExec("-"+textInDoubt, first...)
	c.wantExec(textLastIsFirst, first...)
	c.transact("XADD "+s+" IFLAST 1-1 * f v", "XADD "+near+" * n 2")
	if got := c.values(near) + ", " + c.values(far); got != "1 2, 1" {
		t.Errorf("the streams have %s", got)
	}
}

func TestConditionalExecOverASplit(t *testing.T) {
	for _, at := range []string{intent.CmdSettled, "XADD", intent.CmdDeliver} {
		runInBubble(t, at, func(t *testing.T) {
			g := newRig(t, 2, nil)
			keys := []string{keysOf(4096, 8191, 1)[0], keysOf(0, 4095, 1)[0]}
			lines := []string{"XADD " + keys[0] + " IFLAST 0-0 1-1 f v", "XADD " + keys[1] + " 1-1 f v"}
			if at != intent.CmdSettled {
				lines = append(lines, "XADD "+g.cl.key(1, 0)+" 1-1 f v")
			}
			var split atomic.Bool
			g.cl.setFault(func(_ string, c *call.Call) fault {
				if c.Shard == g.cl.shards[0].id && isCommand(c, at) && !split.Swap(true) {
					g.cl.split(c.Shard, kv.Slots/4, 10)()
				}
				return fault{}
			})
			c := g.dial()
			c.wantExec("["+strings.Repeat(`"1-1", `, len(lines)-1)+`"1-1"]`, lines...)
			c.wantAll("XLEN "+keys[0]+" => :1", "XLEN "+keys[1]+" => :1")
			if !split.Load() {
				t.Error("there was no split")
			}
		})
	}
}

func TestTransactionsShareACheckForAMoment(t *testing.T) {
	onFakeClock(t, testTransactionsShareACheckForAMoment)
}

func testTransactionsShareACheckForAMoment(t *testing.T) {
	g := newRig(t, 2, nil)
	var checks atomic.Int32
	var full atomic.Bool
	g.cl.setFault(func(_ string, c *call.Call) fault {
		if c.Shard != g.cl.shards[1].id || !isCommand(c, intent.CmdRoom) {
			return fault{}
		}
		if checks.Add(1); full.Load() {
			return fault{err: call.ErrNoSpace}
		}
		return fault{}
	})
	c, s := g.dial(), g.cl.key(0, 0)
	lines := []string{"XADD " + s + " FENCE 1 * f v", "XADD " + g.cl.key(1, 0) + " * f v"}
	for range 5 {
		c.transact(lines...)
	}
	if checks.Load() != 1 {
		t.Errorf("%d checks", checks.Load())
	}
	full.Store(true)
	time.Sleep(time.Second)
	c.wantExec("-"+textNoSpace, lines...)
	c.wantExec("-"+textNoSpace, lines...)
	c.want("XLEN "+s, ":5")
}

func TestResendWithAToken(t *testing.T) { onFakeClock(t, testResendWithAToken) }

func testResendWithAToken(t *testing.T) {
	g := newRig(t, 2, nil)
	c, s := g.dial(), g.cl.key(0, 0)
	for i, out := range []string{"{" + s + "}out", g.cl.key(0, 1), g.cl.key(1, 0)} {
		add := fmt.Sprintf("XADD %s IDMP p %d FENCE 1 * f v", s, i)
		lines := []string{add, "XADD " + out + " * n 1"}
		id := string(c.transact(lines...).Elems[0].Str)
		c.wantExecError("ALREADYDONE The ID of the entry is "+id+".", lines...)
		c.wantExec(`["`+id+`"]`, add)
		c.want("WATCH "+s, "+OK")
		c.wantExec(`["`+id+`"]`, add)
		if got := c.values(out); got != "1" {
			t.Errorf("%s has %s", out, got)
		}
	}
}

// A condition that is lost behind a write costs an undo.
func TestConditionRunsFirstOnItsShard(t *testing.T) { onFakeClock(t, testConditionRunsFirstOnItsShard) }

func testConditionRunsFirstOnItsShard(t *testing.T) {
	g := newRig(t, 2, nil)
	c, s, out := g.dial(), g.cl.key(0, 0), g.cl.key(0, 1)
	var first atomic.Bool
	g.cl.setFault(func(_ string, c *call.Call) fault {
		if isCommand(c, intent.CmdSettled) {
			first.Store(string(c.Cmds[1][1]) == s)
		}
		return fault{}
	})
	c.wantExec(`["1-1", "2-1", "3-1"]`, "XADD "+out+" 1-1 f v", "XADD "+s+" IFLAST 0-0 2-1 f v", "XADD "+out+" 3-1 f v")
	if !first.Load() {
		t.Error("the copy ran before the condition")
	}
}

// Nobody has delivered the earlier transactions of a key. The next client loads all of them before it delivers the first.
func TestPredecessorsCountAsMemory(t *testing.T) { onFakeClock(t, testPredecessorsCountAsMemory) }

func testPredecessorsCountAsMemory(t *testing.T) {
	g := newRig(t, 2, nil)
	c, s, far := g.dial(), g.cl.key(0, 0), g.cl.key(1, 0)
	const n, size = 8, 100 << 10
	lines := func(value string) []string {
		return []string{"XADD " + s + " FENCE 1 * f v", "XADD " + far + " * n " + value}
	}
	g.cl.setFault(func(_ string, c *call.Call) fault {
		if isCommit(c) {
			return fault{err: call.ErrInDoubt, done: true}
		}
		return fault{}
	})
	for range n {
		c.wantExec("-"+textInDoubt, lines(strings.Repeat("x", size))...)
	}
	var used atomic.Int64 // at the first delivery
	g.cl.setFault(func(_ string, c *call.Call) fault {
		if isCommand(c, intent.CmdDeliver) {
			used.CompareAndSwap(0, 1+g.r.budget.account.Used())
		}
		return fault{}
	})
	c.transact(lines("last")...)
	c.want("XLEN "+far, fmt.Sprint(":", n+1))
	if got := used.Load(); got < (n-1)*size || got > (n+1)*size {
		t.Errorf("the account has %d bytes for %d intents of %d", got, n, size)
	}
	eventually(t, "all is given back", func() bool { return g.r.budget.account.Used() < size })
}
