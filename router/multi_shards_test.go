package router

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"millrace/internal/format/intent"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/internal/execplan"
)

// transact sends commands as a transaction, and returns the reply to its EXEC.
func (c *client) transact(lines ...string) resp.Value {
	c.t.Helper()
	c.send(slices.Concat([]string{"MULTI"}, lines, []string{"EXEC"})...)
	for range 1 + len(lines) {
		c.recv()
	}
	v, err := c.read()
	if err != nil {
		c.t.Fatal(err)
	}
	return v
}

func (c *client) wantExec(reply string, lines ...string) {
	c.t.Helper()
	if got := show(c.transact(lines...)); got != reply {
		c.t.Errorf("%.200q\n got %s\nwant %s", lines, got, reply)
	}
}

// intentRecords counts the records of the first shards that begin with a command.
func (cl *cluster) intentRecords(name string) (n int) {
	for i := range cl.shards {
		for _, record := range cl.applied(i) {
			if strings.HasPrefix(record, name+" ") {
				n++
			}
		}
	}
	return n
}

func isCommand(c *call.Call, name string) bool { return string(c.Cmds[0][0]) == name }

func TestExecOverShards(t *testing.T) { onFakeClock(t, testExecOverShards) }

func testExecOverShards(t *testing.T) {
	g := newRig(t, 3, nil)
	c := g.dial()
	a, b, str := g.cl.key(0, 0), g.cl.key(1, 0), g.cl.key(2, 0)
	c.want("SET "+str+" v", "+OK")
	c.do("HELLO 3")
	c.wantExec(`["1-1", +PONG, "1-1", -WRONGTYPE Operation against a key holding the wrong kind of value, nil, "2-1", :1, :1, [:-1], :1]`,
		"XADD "+a+" 1-1 f v", "PING", "XADD "+b+" 1-1 f v", "XADD "+str+" * f v", "XADD none NOMKSTREAM * f v", "XADD "+a+" 2-1 f v",
		"XTRIM "+a+" MAXLEN 1", "XDEL "+b+" 1-1", "XACKDEL "+b+" g IDS 1 1-1", "EXPIRE "+str+" 100")
	c.want("XLEN "+a, ":1")
	if written := g.r.clients()[0].written(); len(written) != 3 {
		t.Errorf("WAIT would ask the shards %v", written)
	}
	eventually(t, "the intent ends", func() bool {
		open, _, err := g.cl.shards[0].state.OpenIntents(pebblekv.Reader{R: g.cl.shards[0].db})
		return err == nil && open == 0
	})
	c.wantExec(`["3-1", "1-1"]`, "XADD "+a+" 3-1 f v", "XADD "+g.cl.key(0, 1)+" 1-1 f v")
	if n := g.cl.intentRecords(intent.CmdBegin); n != 1 {
		t.Errorf("%d intents, but the keys of one shard need none", n)
	}
}

func TestExecOverShardsRefusals(t *testing.T) { onFakeClock(t, testExecOverShardsRefusals) }

func testExecOverShardsRefusals(t *testing.T) {
	var active atomic.Uint32
	active.Store(2)
	g := newRig(t, 2, func(cfg *Config) { cfg.Level = func() uint8 { return uint8(active.Load()) } })
	c := g.dial()
	a, b := "XADD "+g.cl.key(0, 0), "XADD "+g.cl.key(1, 0)
	if got := show(c.transact(a+" * f v", b+" * f v")); !strings.HasPrefix(got, "-"+textCrossSlot) || !strings.Contains(got, "needs feature level 3") {
		t.Errorf("at level 2: %s", got)
	}
	active.Store(3)
	if got := show(c.transact(a+" * f v", b+" IFLAST 0-0 * f v")); !strings.HasPrefix(got, "-"+textCrossSlot) || !strings.Contains(got, "needs feature level 7") {
		t.Errorf("with a condition at level 3: %s", got)
	}
	c.wantExec("-"+execplan.TextConfined("XCLAIM")+textUseDatabase, a+" * f v", "XCLAIM "+g.cl.key(1, 0)+" g c 0 1-1")
	c.wantExec("-"+textTooLong, a+" * f v", b+" * f v", "XADD "+strings.Repeat("k", 1<<16)+" * f v")
	c.wantExec("-"+execplan.TextTooLarge, "XDEL "+g.cl.key(1, 0)+strings.Repeat(" 1", execplan.MaxPieceWords), a+" * f v")
	if records := slices.Concat(g.cl.applied(0), g.cl.applied(1)); len(records) > 0 {
		t.Errorf("refused transactions have left %.100q", records)
	}
}

func TestExecOverShardsFaults(t *testing.T) {
	for _, tc := range []struct {
		name, at string
		fault    fault
		times    int32
		reply    string
		length   string // of the stream on the failing shard
	}{
		{"no room", intent.CmdRoom, fault{err: call.ErrNoSpace}, 1 << 20, "-" + textNoSpace, ":0"},
		{"the check gets no answer", "_XLAYOUT", fault{err: call.ErrInDoubt}, 1 << 20, "-" + textNoLeader, ":0"},
		{"the commit gets no answer", intent.CmdBegin, fault{err: call.ErrInDoubt, done: true}, 1, "-" + textInDoubt, ":0"},
		{"the reply to a part is lost", intent.CmdDeliver, fault{err: call.ErrInDoubt, done: true}, 2, `["1-1", "1-1"]`, ":1"},
		{"a part is refused for long", intent.CmdDeliver, fault{err: call.ErrStopping}, 1 << 20, "-" + textUnfinished, ":0"},
		{"the end gets no answer", intent.CmdEnd, fault{silent: true}, 1, `["1-1", "1-1"]`, ":1"},
	} {
		runInBubble(t, tc.name, func(t *testing.T) {
			g := newRig(t, 2, nil)
			var met atomic.Int32
			g.cl.setFault(func(_ string, c *call.Call) fault {
				if c.Shard == g.cl.shards[0].id && isCommand(c, tc.at) && met.Add(1) <= tc.times {
					return tc.fault
				}
				return fault{}
			})
			c := g.dial()
			c.wantExec(tc.reply, "XADD "+g.cl.key(0, 0)+" 1-1 f v", "XADD "+g.cl.key(1, 0)+" 1-1 f v")
			eventually(t, "the fault is met", func() bool { return met.Load() > 0 })
			g.dial().want("XLEN "+g.cl.key(0, 0), tc.length)
		})
	}
}

// A shard is split at each step of a transaction. At first it has both keys.
func TestExecOverASplit(t *testing.T) {
	for _, at := range []string{"XADD", "_XLAYOUT", intent.CmdRoom, intent.CmdBegin, intent.CmdDeliver} {
		runInBubble(t, at, func(t *testing.T) {
			g := newRig(t, 2, nil)
			lines := []string{"XADD " + keysOf(0, 4095, 1)[0] + " 1-1 f v", "XADD " + keysOf(4096, 8191, 1)[0] + " 1-1 f v"}
			if at != "XADD" {
				lines = append(lines, "XADD "+g.cl.key(1, 0)+" 1-1 f v")
			}
			var split atomic.Bool
			g.cl.setFault(func(_ string, c *call.Call) fault {
				if c.Shard == g.cl.shards[0].id && isCommand(c, at) && !split.Swap(true) {
					g.cl.split(c.Shard, kv.Slots/4, 10)()
				}
				return fault{}
			})
			g.dial().wantExec("["+strings.Repeat(`"1-1", `, len(lines)-1)+`"1-1"]`, lines...)
			if !split.Load() {
				t.Error("there was no split")
			}
		})
	}
}

func orderLines(option string, n int) (lines []string) {
	for i := range n {
		lines = append(lines, fmt.Sprintf("XADD orders %s * customer c%d", strings.ReplaceAll(option, "#", fmt.Sprint(i)), i))
	}
	return lines
}

func TestExecOnPartitions(t *testing.T) { onFakeClock(t, testExecOnPartitions) }

func testExecOnPartitions(t *testing.T) {
	g := newRig(t, 3, nil)
	admin := g.dial()
	admin.want("XPART CREATE orders 6 BY customer", "+OK")
	admin.want("XGROUP CREATE orders g 0", "+OK")
	c := startRig(t, g.cl, 1, nil).dial() // its node has to learn the layout from a redirect
	var ids []string
	for _, v := range c.transact(orderLines("", 12)...).Elems {
		ids = append(ids, string(v.Str))
	}
	if len(ids) != 12 || g.cl.intentRecords(intent.CmdBegin) != 1 {
		t.Fatalf("IDs %q, and %d intents", ids, g.cl.intentRecords(intent.CmdBegin))
	}
	for c.do("XREADGROUP GROUP g c STREAMS orders >") != "nilarray" {
	}
	c.wantExec(`[:4, [:1, :-1, :1], "1-1", :3, :7]`,
		"XACK orders g "+strings.Join(ids[:4], " "), "XACKDEL orders g IDS 3 "+ids[4]+" 1-2 "+ids[5], "XADD invoices 1-1 f v",
		"XDEL orders "+strings.Join(ids[6:9], " "), "XTRIM orders MAXLEN 0")
	c.wantExec("-"+execplan.TextOnPartitions("XLEN"), "XLEN orders")
	c.wantExec("[+stream]", "TYPE orders")
	c.wantExec("-"+execplan.TextConfined("GET")+textUseDatabase, "XADD orders * customer c1", "GET k")

	// Other commands may share the slot of one partition.
	l := g.r.layouts.newest.Load().of([]byte("orders")).layout
	sibling := string(l.NameOf(l.OfKey([]byte("c1")))) + ":count"
	c.want("WATCH "+sibling, "+OK")
	if v := c.transact("INCR "+sibling, "XADD orders * customer c1"); len(v.Elems) != 2 || v.Elems[0].Int != 1 || v.Elems[1].IsErr() {
		t.Errorf("in one partition's slot: %s", show(v))
	}
	c.wantExec("-"+execplan.TextConfinedByPartitions("INCR"), "INCR {p9.9}other", "XADD orders * customer c1")
	c.wantExec("-"+execplan.TextConfinedByPartitions("GET"), "XADD orders * customer c1", "GET {orders}:count")

	// A refusal must not follow from an old layout.
	admin.want("DEL orders", ":1")
	c.wantExec("[:0]", "XLEN orders")
}

func TestExecOverAScale(t *testing.T) { onFakeClock(t, testExecOverAScale) }

func testExecOverAScale(t *testing.T) {
	g := newRig(t, 3, nil)
	admin := g.dial()
	admin.want("XPART CREATE orders 3 BY customer", "+OK")
	c := startRig(t, g.cl, 1, nil).dial()
	first := show(c.transact(orderLines("IDMP p i#", 20)...))
	admin.want("XPART SCALE orders 6", "+OK")
	c.wantExec(first, orderLines("IDMP p i#", 20)...)
	c.want("XLEN orders", ":20")
}

// A CONVERT between the commit and the delivery has the effect of one before the EXEC.
func TestExplicitIDOverAConvert(t *testing.T) {
	for _, order := range []string{"before", "between"} {
		runInBubble(t, order, func(t *testing.T) {
			g := newRig(t, 2, nil)
			c, admin, other, s := g.dial(), g.dial(), g.cl.key(0, 0), g.cl.key(1, 0)
			admin.want("XADD "+s+" 1-1 k a", `"1-1"`)
			var converted atomic.Bool
			convert := func() {
				admin.want("XPART CONVERT "+s+" 2 BY k", "+OK")
				converted.Store(true)
			}
			if order == "before" {
				convert()
			}
			g.cl.setFault(func(_ string, c *call.Call) fault {
				isHeld := isCommand(c, intent.CmdDeliver) && strings.Contains(fmt.Sprintf("%s", c.Cmds), "late") && !converted.Load()
				if isHeld {
					return fault{err: call.ErrOverloaded}
				}
				return fault{}
			})
			c.send("MULTI", "XADD "+other+" 1-1 f v", "XADD "+s+" 2-1 k late", "EXEC")
			if order == "between" {
				eventually(t, "the commit", func() bool { return g.cl.intentRecords(intent.CmdBegin) == 1 })
				convert()
			}
			for _, want := range []string{"+OK", "+QUEUED", "+QUEUED", `["1-1", -ERR a partitioned stream takes only * as ID]`} {
				if got := c.recv(); got != want {
					t.Errorf("got %s, want %s", got, want)
				}
			}
			admin.want("XLEN "+s, ":1")
		})
	}
}
