package router

import (
	"bufio"
	"fmt"
	"net/netip"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"millrace/internal/format/partition"
	"millrace/internal/protocol/call"
	"millrace/resp"
)

// tap is a Backend that counts the commands for a cluster, and may answer a call in its place.
type tap struct {
	*cluster
	guard  sync.Mutex
	calls  map[string]int           // by the first command's name
	answer func(line string) []byte // gets the first command without its envelope; nil lets the call pass
}

func (p *tap) Submit(node string, calls ...*call.Call) {
	for _, c := range calls {
		if reply := p.intercept(c); reply != nil {
			c.Done(call.Result{Reply: reply})
		} else {
			p.cluster.Submit(node, c)
		}
	}
}

func (p *tap) intercept(c *call.Call) []byte {
	p.guard.Lock()
	defer p.guard.Unlock()
	if len(c.Cmds) == 0 || c.Term == 0 && c.Kind != call.ReadStale {
		return nil
	}
	argv := partition.Inner(c.Cmds[0])
	if p.calls[string(argv[0])]++; p.answer == nil {
		return nil
	}
	return p.answer(strings.Trim(fmt.Sprintf("%s", argv), "[]"))
}

func (p *tap) count(name string) int {
	p.guard.Lock()
	defer p.guard.Unlock()
	return p.calls[name]
}

// answerFor answers the next n commands that begin with prefix.
func (p *tap) answerFor(prefix string, n int, reply []byte) {
	p.guard.Lock()
	defer p.guard.Unlock()
	p.answer = func(line string) []byte {
		if n == 0 || !strings.HasPrefix(line, prefix) {
			return nil
		}
		n--
		return reply
	}
}

// partRig has the stream orders with four partitions by the field k. admin is a client of another node, so
// the rig's own router has yet to learn the layout.
type partRig struct {
	*rig
	tap   *tap
	admin *client
	nowMS atomic.Int64 // of all shards, because a step of a change waits for the time of the step before
}

func newPartRig(t *testing.T, change func(*Config)) *partRig {
	t.Helper()
	cl := newCluster(t, 3)
	for _, s := range cl.shards {
		cl.hints.Learn(s.id, nodeID(0), 1)
	}
	g := &partRig{tap: &tap{cluster: cl, calls: make(map[string]int)}, admin: startRig(t, cl, 1, nil).dial()}
	g.rig = startRig(t, cl, 0, func(c *Config) {
		if c.Backend = g.tap; change != nil {
			change(c)
		}
	})
	g.nowMS.Store(cl.shards[0].nowMS)
	cl.setFault(func(_ string, c *call.Call) fault {
		s := cl.shard(c.Shard)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.nowMS = g.nowMS.Add(1)
		return fault{}
	})
	g.admin.want("XPART CREATE orders 4 BY k", "+OK")
	return g
}

// adds returns XADDs with the numbers from to to-1, over 16 keys.
func adds(from, to int, idempotent bool) (lines []string) {
	for n := from; n < to; n++ {
		option := ""
		if idempotent {
			option = fmt.Sprintf("IDMP me %d", n)
		}
		lines = append(lines, fmt.Sprintf("XADD orders %s * k c%d n %d", option, n%16, n))
	}
	return lines
}

// ids sends XADDs as one pipeline, and returns their IDs.
func (c *client) ids(lines []string) (ids []string) {
	c.t.Helper()
	c.send(lines...)
	for _, line := range lines {
		reply := c.recv()
		if reply[0] != '"' {
			c.t.Fatalf("%s: %s", line, reply)
		}
		ids = append(ids, strings.Trim(reply, `"`))
	}
	return ids
}

// wantInOrder checks that orders has the numbers from to to-1 once, and those of each key in order.
func (c *client) wantInOrder(from, to int) {
	c.t.Helper()
	c.send("XRANGE orders - +")
	v, err := c.read()
	if err != nil || len(v.Elems) != to-from {
		c.t.Fatalf("%d entries, want %d: %.200s, %v", len(v.Elems), to-from, show(v), err)
	}
	next := make(map[string]int)
	for _, entry := range v.Elems {
		key := string(entry.Elems[1].Elems[1].Str)
		n, _ := strconv.Atoi(string(entry.Elems[1].Elems[3].Str))
		if n < max(from, next[key]) || n >= to {
			c.t.Fatalf("key %s has %d after %d", key, n, next[key]-1)
		}
		next[key] = n + 1
	}
}

// wantAll sends commands as one pipeline, and checks how their replies begin. Commands and replies alternate.
func (g *partRig) wantAll(c *client, pairs ...string) {
	g.t.Helper()
	var lines []string
	for pair := range slices.Chunk(pairs, 2) {
		lines = append(lines, pair[0])
	}
	c.send(lines...)
	for pair := range slices.Chunk(pairs, 2) {
		if got := c.recv(); !strings.HasPrefix(got, pair[1]) {
			g.t.Errorf("%s\n got %s\nwant %s", pair[0], got, pair[1])
		}
	}
}

func TestXPart(t *testing.T) { onFakeClock(t, testXPart) }

func testXPart(t *testing.T) {
	g := newPartRig(t, nil)
	g.wantAll(g.dial(),
		"xpart create orders 4 by k", "+OK",
		"XPART CREATE orders 8 BY k", "-BUSYKEY",
		"XPART CREATE other 0 BY k", "-"+textPartitions,
		"XPART CREATE other 257 BY k", "-"+textPartitions,
		"XPART CREATE other many BY k", "-"+textPartitions,
		"XPART CREATE other 2 WITH k", "-"+textSyntax,
		"XPART SCALE orders 6", "-ERR SCALE needs a multiple",
		"XPART SCALE orders 2", "-ERR SCALE needs a multiple",
		"XPART SCALE orders 8", "+OK",
		"XPART SCALE orders 8", "+OK",
		"XPART SCALE other 8", "-"+textNotPartitioned,
		"XSCHED LIST orders FUL", "-"+textSyntax+`: unexpected "FUL"`,
		"XPART INFO other", "-"+textNotPartitioned,
		"XPART INFO orders", `["field", "k", "version", :2,`,
		"XPART HELP", "[+XPART <subcommand>",
		"COMMAND GETKEYS XPART SCALE orders 8", `["orders"]`,
		"XADD orders 1-1 k a", "-ERR a partitioned stream takes only *",
		"XGROUP CREATE orders g 0", "+OK",
		"XGROUP CREATE orders g 0", "-BUSYGROUP",
		"XCLAIM orders g me 0 1-1 LASTID 5-0", "-ERR LASTID is not supported",
		"XCFGSET orders IDMP-DURATION 50", "+OK",
		"TYPE orders", "+stream",
		"MULTI", "+OK",
		"XPART SCALE orders 16", "-"+textNotInMulti,
		"DISCARD", "+OK",
		"ACL SETUSER joe on nopass ~orders +@read +xadd", "+OK",
		"AUTH joe x", "+OK",
		"XADD orders * k a", `"`,
		"XPART INFO orders", `["field"`,
		"XPART INFO other", "-NOPERM",
		"XPART SCALE orders 16", "-NOPERM",
	)
	old := newRig(t, 1, func(c *Config) { c.Level = func() uint8 { return 2 } }).dial()
	old.want("XPART CREATE orders 4 BY k", "-ERR 'xpart|create' needs feature level 3, and the cluster is at 2: see millrace cluster upgrade")
}

// A pipeline that meets a new layout is done again as a whole, after one question to the root.
func TestPipelineAcrossLayouts(t *testing.T) { onFakeClock(t, testPipelineAcrossLayouts) }

func testPipelineAcrossLayouts(t *testing.T) {
	g := newPartRig(t, nil)
	c := g.dial()
	for i, id := range c.ids(adds(0, 100, false)) {
		seq, _ := strconv.Atoi(id[strings.IndexByte(id, '-')+1:])
		if want := partition.OfKey(fmt.Appendf(nil, "c%d", i%16), 4); seq%1000 != want {
			t.Fatalf("entry %d has the ID %s, want partition %d", i, id, want)
		}
	}
	g.admin.want("XPART SCALE orders 12", "+OK")
	c.ids(adds(100, 200, false))
	if n := g.tap.count("_XLAYOUT"); n != 2 {
		t.Errorf("the root was asked %d times", n)
	}
	g.cl.split(2, g.cl.shards[1].slots.First+2048, 10)()
	c.ids(adds(200, 300, false))
	c.wantInOrder(0, 300)

	g.wantAll(g.admin, "DEL orders", ":1", "XPART CREATE orders 3 BY k", "+OK")
	c.ids(adds(300, 400, false))
	c.wantInOrder(300, 400)

	g.admin.want("UNLINK orders", ":1")
	c.ids(adds(400, 500, false))
	c.wantInOrder(400, 500)
	c.want("XPART INFO orders", "-"+textNotPartitioned+`: key "orders"`)
}

// Writers that never pause keep the order of their keys, and their repeats add nothing, while the stream grows.
func TestWritersAcrossScales(t *testing.T) { onFakeClock(t, testWritersAcrossScales) }

func testWritersAcrossScales(t *testing.T) {
	for _, idempotent := range []bool{false, true} {
		g := newPartRig(t, nil)
		g.admin.want("XCFGSET orders IDMP-MAXSIZE 10000", "+OK")
		c, lines := g.dial(), adds(0, 1500, idempotent)
		var wg sync.WaitGroup
		wg.Go(func() {
			for batch := range slices.Chunk(lines, 50) {
				c.send(batch...)
			}
		})
		var ids []string
		for n := range lines {
			if ids = append(ids, strings.Trim(c.recv(), `"`)); n == 10 || n == 400 {
				g.admin.send("XPART SCALE orders " + map[int]string{10: "8", 400: "24"}[n])
			}
		}
		wg.Wait()
		if a, b := g.admin.recv(), g.admin.recv(); a != "+OK" || b != "+OK" {
			t.Fatal(a, b)
		}
		if idempotent && !slices.Equal(c.ids(lines[:600]), ids[:600]) {
			t.Error("the repeats have got other IDs")
		}
		c.wantInOrder(0, len(lines))
	}
}

func TestIdempotentIDsAfterScale(t *testing.T) { onFakeClock(t, testIdempotentIDsAfterScale) }

func testIdempotentIDsAfterScale(t *testing.T) {
	g := newPartRig(t, nil)
	c := g.dial()
	first := c.ids(adds(0, 64, true))
	g.wantAll(g.admin, "XPART SCALE orders 8", "+OK", "XPART SCALE orders 16", "+OK")
	if again := c.ids(adds(0, 64, true)); !slices.Equal(again, first) {
		t.Errorf("got %v, want %v", again, first)
	}
	before := g.tap.count("_XKNOWN")
	c.send(slices.Concat(adds(64, 128, true), adds(128, 160, false), []string{"XLEN orders"})...)
	for range 96 {
		c.recv()
	}
	if got, asked := c.recv(), g.tap.count("_XKNOWN")-before; got != ":160" || asked == 0 || asked > 24 {
		t.Errorf("XLEN is %s after %d calls to ancestors", got, asked)
	}
	g.nowMS.Add(time.Hour.Milliseconds())
	c.ids(adds(160, 176, true))
	before = g.tap.count("_XKNOWN")
	if c.ids(adds(176, 192, true)); g.tap.count("_XKNOWN") != before {
		t.Error("the ancestors are asked after IDMP-DURATION")
	}
	c.wantInOrder(0, 192)
}

// Commands by ID answer as on an ordinary stream with the same entries, as one job for each partition and in steps.
func TestCommandsByID(t *testing.T) { onFakeClock(t, testCommandsByID) }

func testCommandsByID(t *testing.T) {
	for _, stepIDs := range []int{0, 2} {
		g := newPartRig(t, func(c *Config) { c.Limits.StepIDs = stepIDs })
		c := g.dial()
		ids := g.admin.ids(adds(0, 32, false))
		g.admin.send("XRANGE orders - +")
		all, _ := g.admin.read()
		for _, e := range all.Elems {
			c.do(fmt.Sprintf("XADD plain %s k %s n %s", e.Elems[0].Str, e.Elems[1].Elems[1].Str, e.Elems[1].Elems[3].Str))
		}
		for _, name := range []string{"plain", "orders"} {
			g.admin.want("XGROUP CREATE "+name+" IDS 0", "+OK")
			g.admin.do("XCLAIM " + name + " IDS ann 0 " + strings.Join(ids, " ") + " FORCE")
		}
		var names []string
		for i, id := range ids {
			names = append(names, fmt.Sprintf("<%d>", i), id)
		}
		for _, line := range []string{
			"XACK $ IDS <0> <5> <1> <4> 7-999 7-6", "XACK $ IDS <0>", "XACK $ IDS <2> bad <6>", "XACK $ none <2> <6>",
			"XCLAIM $ IDS bob 0 <9> <0> <4> <13> <2> 1-1 <7> <9>", "XCLAIM $ IDS bob 0 <15> <3> <0> <14> JUSTID",
			"XCLAIM $ IDS bob 0 <15> <3> WHAT", "XCLAIM $ none bob 0 <15> <3> <2>", "XCLAIM $ IDS bob 0 JUSTID",
			"XNACK $ IDS FAIL IDS 3 <16> <0> <21> RETRYCOUNT 3", "XNACK $ IDS FAIL IDS 3 <16> <0>",
			"XACKDEL $ IDS IDS 5 <7> <0> <2> <7> 7-999 ACKED", "XACKDEL $ IDS IDS 2 <8> bad", "XACKDEL $ IDS IDS 2 <8> <12> WHAT",
			"XDELEX $ ACKED IDS 4 <10> <5> <2> <1>", "XDELEX $ IDS 1 <11> IDS 2 <20> <24>", "XDELEX $ IDS 0 <11>",
			"XDEL $ <30> <25> <30> <2> <26>", "XDEL $ <31> bad", "XSCHED CANCEL $ @1-1 @1-2 name",
			"XLEN $", "XTRIM $ MAXLEN 0 DELREF", "XTRIM $ MINID 0", "XACK $ IDS <31> <29>",
		} {
			line = strings.NewReplacer(names...).Replace(line)
			want := c.do(strings.Replace(line, "$", "plain", 1))
			c.want(strings.Replace(line, "$", "orders", 1), strings.ReplaceAll(want, "plain", "orders"))
		}
	}
}

func TestTicketsAndStaleLayouts(t *testing.T) { onFakeClock(t, testTicketsAndStaleLayouts) }

func testTicketsAndStaleLayouts(t *testing.T) {
	g := newPartRig(t, nil)
	c := g.dial()
	c.want("XLEN orders", ":0")
	g.admin.want("XPART SCALE orders 64", "+OK")
	c.want("XDEL orders "+strings.Join(g.admin.ids(adds(0, 16, false)), " "), ":16")
	tickets := c.ids([]string{"XADD orders DELAY 1h * k a", "XADD orders DELAY 1h * k b"})
	c.want("XSCHED CANCEL orders "+strings.Join(tickets, " "), ":2")
	c.want("XCLAIM orders g me 0 1-1 1-2"+strings.Repeat(" FORCE", 100), "-ERR the names and options of the command are too long for a partitioned stream: at most 64 words, of 128 KiB together")
	g.wantAll(g.admin, "DEL orders", ":1", "XGROUP CREATE orders g 0 MKSTREAM", "+OK")
	c.want("XCLAIM orders g me 0 1-1 LASTID 5-0", "[]")
}

// If one partition redirects or fails, the others do not repeat their parts, and the reply does not say "not done".
func TestPartlyDone(t *testing.T) { onFakeClock(t, testPartlyDone) }

func testPartlyDone(t *testing.T) {
	redirect := errorReply((&partition.Redirect{Layout: &partition.Layout{Name: []byte("orders")}}).Text())
	for _, stepIDs := range []int{0, 3} {
		g := newPartRig(t, func(c *Config) { c.Limits.StepIDs = stepIDs })
		c := g.dial()
		ids := c.ids(adds(0, 64, false))
		last := "XDEL {p" + strconv.Itoa(partition.OfKey([]byte("c5"), 4))
		g.tap.answerFor(last, 2, redirect)
		c.want("XDEL orders "+strings.Join(ids[:16], " "), ":16")
		g.tap.answerFor(last, -1, errorReply(textNoSpace))
		g.wantAll(c, "XDEL orders "+strings.Join(ids[16:32], " "), "-INDOUBT", "XDEL orders "+ids[21], "-NOSPACE")
		g.tap.answerFor(last, -1, redirect)
		g.wantAll(c, "XDEL orders "+strings.Join(ids[32:48], " "), "-INDOUBT")
		g.wantAll(c, "XDEL orders "+ids[37], "-"+textChanging)
		left := c.do("XLEN orders")
		g.tap.answerFor("XTRIM {p1", 1, redirect)
		c.want("XTRIM orders MAXLEN 0 "+map[int]string{3: "DELREF"}[stepIDs], left)
	}
}

func TestTrimGoesOn(t *testing.T) { onFakeClock(t, testTrimGoesOn) }

func testTrimGoesOn(t *testing.T) {
	g := newPartRig(t, nil)
	c := g.dial()
	c.ids(adds(0, 16, false))
	g.tap.answerFor("XTRIM {p2", 2, []byte("*2\r\n:1000\r\n$5\r\n_STEP\r\n"))
	c.want("XTRIM orders MAXLEN 0 DELREF", ":2016")
}

// Each pipeline is the first contact of a node with the stream.
func TestOrderAtFirstContact(t *testing.T) {
	for name, pairs := range map[string][]string{
		"serial behind pipelined": {"XADD orders * k a", `"`, "XLEN orders", ":1", "XADD orders * k b", `"`, "PING", "+PONG", "XLEN orders", ":2"},
		"the root has answered":   {"DEL orders", ":1", "EXISTS orders", ":0", "SET orders x", "+OK", "GET orders", `"x"`},
		"re-creation":             {"XADD orders * k a", `"`, "DEL orders", ":1", "XADD orders 1-1 k a", `"1-1"`, "XLEN orders", ":1"},
		"among other keys":        {"MSET {orders}a 1", "+OK", "SET b 1", "+OK", "SET c 1", "+OK", "DEL b {orders}a orders c orders", ":4", "GET {orders}a", "nil"},
		"overtaken":               {"SET {orders}a 0", "+OK", "DEL {orders}a orders", "-TRYAGAIN", "GET {orders}a", `"0"`, "SET {orders}a 1", "+OK", "EXISTS orders", ":1"},
		"READONLY":                {"READONLY", "+OK", "XADD orders * k a", `"`, "XLEN orders", ":1", "XREVRANGE orders + - COUNT 0", ""},
		"changes":                 {"XGROUP CREATE orders g $", "+OK", "XADD orders * k a", `"`, "XGROUP DESTROY orders g", ":1", "QUIT", "+OK"},
	} {
		runInBubble(t, name, func(t *testing.T) {
			g := newPartRig(t, nil)
			g.cl.hold(0, true)
			var wg sync.WaitGroup
			c := g.dial()
			wg.Go(func() { g.wantAll(c, pairs...) })
			eventually(t, "all commands are read", func() bool {
				return slices.ContainsFunc(g.r.clients(), func(c *conn) bool { return c.session.commands.Load() == int64(len(pairs)/2) })
			})
			g.cl.hold(0, false)
			wg.Wait()
		})
	}
}

func TestDeleteInStepsAmongPartitionedStreams(t *testing.T) {
	onFakeClock(t, testDeleteInStepsAmongPartitionedStreams)
}

func testDeleteInStepsAmongPartitionedStreams(t *testing.T) {
	g := newPartRig(t, func(c *Config) { c.Limits.StepKeys = 2 })
	g.wantAll(g.admin, "XPART CREATE {orders}2 2 BY k", "+OK", "MSET {orders}a 1 {orders}b 1 {orders}c 1", "+OK")
	g.wantAll(g.dial(), "UNLINK {orders}a {orders}b orders {orders}2 {orders}c none", ":5", "DBSIZE", ":0")
}

// A read that blocks is redirected too, and the writes before it are done first.
func TestRedirectOfReads(t *testing.T) { onFakeClock(t, testRedirectOfReads) }

func testRedirectOfReads(t *testing.T) {
	g := newPartRig(t, nil)
	g.admin.want("XGROUP CREATE orders g 0", "+OK")
	g.wantAll(g.dial(), "XADD orders * k a", `"`, "XREADGROUP GROUP g me BLOCK 0 STREAMS orders >", `[["orders", [[`, "XPENDING orders g", "[:1,")
	g.wantAll(g.admin, "DEL orders", ":1", "XADD orders 1-1 k a", `"1-1"`)
	g.wantAll(g.dial(), "XREAD BLOCK 0 STREAMS orders 0", `[["orders", [["1-1"`, "PING", "+PONG")
	g.wantAll(g.admin, "DEL orders", ":1", "XPART CREATE orders 2 BY k", "+OK", "XADD orders * k a", `"`)
	nc, err := g.r.Connect(netip.MustParseAddrPort("127.0.0.1:1"), Guest{ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	guest := &client{t: t, nc: nc, vr: resp.NewValueReader(bufio.NewReader(nc), 1<<20)}
	guest.want("XREAD BLOCK 1 STREAMS orders $", "nilarray")
	guest.want("XLEN orders", ":1")
	guest.want("XPART SCALE orders 4", "-"+textReadOnlyGuest)
}

// A client may close its side of the connection behind its last command.
func TestRedirectAfterEndOfInput(t *testing.T) { onFakeClock(t, testRedirectAfterEndOfInput) }

func testRedirectAfterEndOfInput(t *testing.T) {
	g := newPartRig(t, nil)
	c := g.dial()
	c.send("XADD orders * k a", "XLEN orders")
	if err := c.nc.(*memConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if id, n := c.recv(), c.recv(); id[0] != '"' || n != ":1" {
		t.Errorf("got %s and %s", id, n)
	}
	c.ended()
}

// Replies that pause the connection's other jobs do not keep a redirected request from its end.
func TestRedirectBeforeLargeReplies(t *testing.T) { onFakeClock(t, testRedirectBeforeLargeReplies) }

func testRedirectBeforeLargeReplies(t *testing.T) {
	g := newPartRig(t, func(c *Config) { c.Limits.OutputSoftBytes, c.Limits.ReadAhead = 1<<10, 1 })
	g.admin.want("SET {orders}big "+strings.Repeat("x", 4<<10), "+OK")
	pairs := []string{"XADD orders * k a", `"`}
	for range 20 {
		pairs = append(pairs, "GET {orders}big", `"xxx`)
	}
	g.wantAll(g.dial(), pairs...)
}

func TestClosedStream(t *testing.T) { onFakeClock(t, testClosedStream) }

func testClosedStream(t *testing.T) {
	g := newPartRig(t, nil)
	c := g.dial()
	busy := errorReply((&partition.Redirect{Layout: &partition.Layout{Name: []byte("orders")}, Busy: true}).Text())
	g.tap.answerFor("_XLAYOUT", -1, busy)
	g.wantAll(c, "XADD orders * k a", "-"+textChanging, "SET a 1", "+OK")
	g.tap.answerFor("_XLAYOUT", 2, busy)
	c.want("XLEN orders", ":0")
	g.tap.answerFor("_XCHANGE", 2, busy)
	c.want("XGROUP CREATE orders g 0", "+OK")
	g.tap.answerFor("_XCHANGE", 2, busy)
	c.want("DEL orders", ":1")
}

// A command that is done again is shown and counted once, with the client's words.
func TestRedirectIsInvisible(t *testing.T) { onFakeClock(t, testRedirectIsInvisible) }

func testRedirectIsInvisible(t *testing.T) {
	g := newPartRig(t, nil)
	monitor, c := g.dial(), g.dial()
	c.want("CONFIG SET slowlog-log-slower-than 0", "+OK")
	monitor.want("MONITOR", "+OK")
	c.ids([]string{"XADD orders * k a"})
	c.do("PING")
	if first, second := monitor.recv(), monitor.recv(); !strings.HasSuffix(first, `"XADD" "orders" "*" "k" "a"`) || !strings.HasSuffix(second, `"PING"`) {
		t.Errorf("MONITOR shows %s and %s", first, second)
	}
	if log := c.do("SLOWLOG GET"); strings.Count(log, `["XADD", "orders", "*", "k", "a"]`) != 1 {
		t.Errorf("the slow log has %s", log)
	}
	if info := c.do("INFO commandstats errorstats"); !strings.Contains(info, "cmdstat_xadd:calls=1,") || strings.Contains(info, "errorstat_") {
		t.Errorf("INFO has %s", info)
	}
	eventually(t, "the connections hold no replies", func() bool {
		return !slices.ContainsFunc(g.r.clients(), func(c *conn) bool {
			m, inFlight := c.pipe.usage()
			return m.outBytes != 0 || m.inBytes != 0 || m.gathered != 0 || inFlight != 0
		})
	})
}

// fullCache returns a cache with the streams 0 to maxLayouts-1.
func fullCache() *layoutCache {
	var cache layoutCache
	for i := range maxLayouts {
		cache.learn([]byte(strconv.Itoa(i)), &partition.Layout{})
	}
	return &cache
}

// A new layout replaces another one, and the views that connections hold do not change.
func TestLayoutCacheIsBounded(t *testing.T) {
	cache, orders := fullCache(), []byte("orders")
	known := func(view *beliefs) (n int) {
		for i := range maxLayouts {
			if view.of([]byte(strconv.Itoa(i))) != nil {
				n++
			}
		}
		return n
	}
	before := cache.newest.Load()
	cache.learn(orders, &partition.Layout{Version: 1})
	after := cache.newest.Load()
	cache.learn(orders, &partition.Layout{Version: 2})
	if known(before) != maxLayouts || before.of(orders) != nil || after.of(orders).layout.Version != 1 {
		t.Error("an old view has changed")
	}
	if n := known(cache.newest.Load()); n != maxLayouts-1 {
		t.Errorf("the cache has %d other layouts", n)
	}
	for i := range maxLayouts {
		cache.learn([]byte(strconv.Itoa(i)), nil)
	}
	if cache.learn(orders, nil); cache.newest.Load() != nil {
		t.Error("an empty cache has a view")
	}
}

// A miss in a full cache must not copy all layouts, which would take about 200 KiB.
func TestLayoutMissIsCheap(t *testing.T) {
	const misses = 1000
	cache := fullCache()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for i := range misses {
		cache.learn([]byte("new"+strconv.Itoa(i)), &partition.Layout{})
	}
	runtime.ReadMemStats(&after)
	if each := (after.TotalAlloc - before.TotalAlloc) / misses; each > 32<<10 {
		t.Errorf("a miss allocates %d bytes", each)
	}
}

// The end of a command that was done again must not disturb the reader, which watches the client of the blocked read behind it.
func TestRedirectBeforeBlockedRead(t *testing.T) { onFakeClock(t, testRedirectBeforeBlockedRead) }

func testRedirectBeforeBlockedRead(t *testing.T) {
	g := newPartRig(t, nil)
	g.cl.hold(0, true)
	c := g.dial()
	c.sendWhole("XLEN orders", "XREAD BLOCK 0 STREAMS other $")
	g.underWay(2)
	g.cl.hold(0, false)
	if got := c.recv(); got != ":0" {
		t.Fatal(got)
	}
	c.nc.Close()
	eventually(t, "the router sees that the client has left", func() bool { return len(g.r.clients()) == 0 })
}

// XADDs that wait for ancestors share one wait for a closed stream, as other commands of a pipeline do.
func TestIdempotentAddsToClosedStream(t *testing.T) { onFakeClock(t, testIdempotentAddsToClosedStream) }

func testIdempotentAddsToClosedStream(t *testing.T) {
	g := newPartRig(t, nil)
	g.admin.want("XPART SCALE orders 64", "+OK")
	c := g.dial()
	eventually(t, "the router knows the layout", func() bool { return c.do("XLEN orders") == ":0" })
	g.tap.answerFor("_X", -1, errorReply((&partition.Redirect{Layout: &partition.Layout{Name: []byte("orders")}, Busy: true}).Text()))
	const n = 40
	c.send(slices.Repeat([]string{"XADD orders IDMP me 1 * k c0"}, n)...) // this key has moved
	for range n {
		if got := c.recv(); got != "-"+textChanging {
			t.Fatal(got)
		}
	}
	if asked := g.tap.count("_XKNOWN"); asked > n/4 {
		t.Errorf("%d XADDs have waited in %d turns", n, asked)
	}
}

// The reader may append a request while another goroutine closes the connection. Nobody answers that request.
func TestReaderEndsAfterKill(t *testing.T) { onFakeClock(t, testReaderEndsAfterKill) }

func testReaderEndsAfterKill(t *testing.T) {
	p := &pipeline{dead: true, head: &request{}}
	p.work.L, p.room.L = &p.mu, &p.mu
	ended := make(chan struct{})
	go func() {
		p.awaitAnswers()
		close(ended)
	}()
	select {
	case <-ended:
	case <-time.After(10 * time.Second):
		t.Fatal("the reader waits for an answer on a closed connection")
	}
}

// A group that is placed at an ID has a lag, although most partitions stay idle.
func TestLagFromAnID(t *testing.T) { onFakeClock(t, testLagFromAnID) }

func testLagFromAnID(t *testing.T) {
	g := newPartRig(t, nil)
	c := g.dial()
	c.want("XGROUP CREATE orders moved 0", "+OK")
	c.ids(adds(0, 32, false))
	at := g.nowMS.Add(1000)
	g.nowMS.Add(1000)
	c.want(fmt.Sprint("XGROUP SETID orders moved ", at), "+OK")
	c.want(fmt.Sprint("XGROUP CREATE orders new ", at), "+OK")
	for lag := range 3 {
		for _, line := range []string{"XINFO GROUPS orders", "XINFO STREAM orders FULL"} {
			if got := c.do(line); strings.Count(got, fmt.Sprintf(`"lag", :%d`, lag)) != 2 {
				t.Errorf("%s: want two lags of %d in %s", line, lag, got)
			}
		}
		c.do("XADD orders * k c0")
	}
}

func TestAddTrimsAllPartitions(t *testing.T) { onFakeClock(t, testAddTrimsAllPartitions) }

func testAddTrimsAllPartitions(t *testing.T) {
	for _, test := range []struct{ lines, reply, length string }{
		{"XADD orders MINID # * k a", `"`, ":1"},
		{"XADD orders IDMP me 1 DELREF MINID = # * k a", `"`, ":1"},
		{"XADD orders ACKED MINID # * k a", `"`, ":33"},
		{"XADD orders MINID # 1-1 k a", "-ERR a partitioned", ":32"},
		{"MULTI; XADD orders MINID # * k a; EXEC", `["`, ":1"},
	} {
		for _, scale := range []string{"4", "8"} { // with 8, the router's layout is out of date
			g := newPartRig(t, nil)
			c, got := g.dial(), ""
			c.want("XGROUP CREATE orders g 0", "+OK")
			c.ids(adds(0, 32, false))
			g.admin.want("XPART SCALE orders "+scale, "+OK")
			minID := fmt.Sprint(g.nowMS.Add(1000))
			for line := range strings.SplitSeq(strings.ReplaceAll(test.lines, "#", minID), "; ") {
				got = c.do(line)
			}
			if !strings.HasPrefix(got, test.reply) {
				t.Errorf("%s: got %s", test.lines, got)
			}
			if got := c.do("XLEN orders"); got != test.length {
				t.Errorf("%s: %s partitions have the length %s, want %s", test.lines, scale, got, test.length)
			}
		}
	}
}

func TestRefusedAddTrimsNothing(t *testing.T) { onFakeClock(t, testRefusedAddTrimsNothing) }

func testRefusedAddTrimsNothing(t *testing.T) {
	g := newPartRig(t, nil)
	c := g.dial()
	c.ids(adds(0, 32, false))
	const full = "FULL The command was not done."
	g.tap.answerFor("XADD", 2, errorReply(full))
	c.want(fmt.Sprint("XADD orders MINID ", g.nowMS.Add(1000), " * k a"), "-"+full)
	c.want("XTRIM orders MINID 99999999999999 _OFADD", "-ERR syntax error")
	c.want("XLEN orders", ":32")
}

func TestApproximateTrimOfAddIsRare(t *testing.T) { onFakeClock(t, testApproximateTrimOfAddIsRare) }

func testApproximateTrimOfAddIsRare(t *testing.T) {
	g := newPartRig(t, nil)
	c := g.dial()
	c.ids(adds(0, 32, false))
	c.ids(slices.Repeat([]string{"XADD orders MINID ~ 1 * k a"}, 50))
	if n := g.tap.count("XTRIM"); n == 0 || n > 30 {
		t.Errorf("50 XADDs have sent %d trims", n)
	}
	minID := g.nowMS.Add(5000)
	c.do(fmt.Sprint("XADD orders MINID ~ ", minID, " LIMIT 1000 * k b"))
	if got := c.do(fmt.Sprint("XRANGE orders - ", minID)); strings.Count(got, `"n"`) > 16 {
		t.Errorf("a much greater threshold leaves %s", got)
	}
}

// The entry of an XADD is added once, whatever becomes of its trims.
func TestAddOutlivesItsTrims(t *testing.T) { onFakeClock(t, testAddOutlivesItsTrims) }

func testAddOutlivesItsTrims(t *testing.T) {
	redirect := &partition.Redirect{Layout: &partition.Layout{Name: []byte("orders")}}
	for _, failure := range []string{redirect.Text(), "ERR no trim"} {
		g := newPartRig(t, nil)
		c := g.dial()
		c.want("XLEN orders", ":0")
		g.tap.answerFor("XTRIM", 1, errorReply(failure))
		g.wantAll(c, "XADD orders MINID 1 * k a", `"`)
		c.want("XLEN orders", ":1")
	}
}

// An XADD is repeated under the name of the partition that has its key, by a node that may not know the layout.
func TestIdempotentIDsUnderPartitionNames(t *testing.T) {
	onFakeClock(t, testIdempotentIDsUnderPartitionNames)
}

func testIdempotentIDsUnderPartitionNames(t *testing.T) {
	for _, form := range []string{"#", "MULTI; #; EXEC", "MULTI; XADD a * f v; XADD b * f v; XADD c * f v; #; EXEC"} {
		for _, option := range []string{"IDMP me 1", "IDMPAUTO me"} {
			g := newPartRig(t, nil)
			key := "c0"
			for i := 1; partition.OfKey([]byte(key), 16) < 12; i++ { // it moves twice
				key = fmt.Sprint("c", i)
			}
			id, c := g.admin.do("XADD orders "+option+" * k "+key), g.dial()
			for _, n := range []int{4, 8, 16} {
				g.admin.want(fmt.Sprint("XPART SCALE orders ", n), "+OK")
				g.admin.send("XPART INFO orders")
				info, _ := g.admin.read()
				add := fmt.Sprintf("XADD %s %s * k %s", info.Elems[7].Elems[partition.OfKey([]byte(key), n)].Elems[3].Str, option, key)
				got := ""
				for line := range strings.SplitSeq(strings.ReplaceAll(form, "#", add), "; ") {
					got = c.do(line)
				}
				if !strings.Contains(got, id) {
					t.Errorf("%s with %s: got %s, want %s", form, add, got, id)
				}
				if n == 16 {
					g.wantAll(c, strings.Replace(add, " me ", " other ", 1), `"`)
				}
			}
			if got := c.do("XRANGE orders - +"); strings.Count(got, `"`+key+`"`) != 2 {
				t.Errorf("%s with %s: the stream has %s", form, option, got)
			}
		}
	}
}
