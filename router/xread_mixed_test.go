package router

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/courier"
	"millrace/router/fanout"
)

// newGroupRig returns a rig of three shards with the stream s, which has six partitions and the group g, and a client.
func newGroupRig(t *testing.T, change func(*Config)) (*rig, *client) {
	g := newRig(t, 3, change)
	c := g.dial()
	c.want("XPART CREATE s 6 BY k", "+OK")
	c.want("XGROUP CREATE s g 0", "+OK")
	return g, c
}

// addKeys adds an entry to s for each of the keys 0 to n-1.
func (c *client) addKeys(n int) {
	for i := range n {
		c.do(fmt.Sprint("XADD s * k ", i))
	}
}

// keyOn returns a key of s whose partition is on a shard.
func (g *rig) keyOn(shard int) int {
	l := g.r.layouts.newest.Load().of([]byte("s")).layout
	for key := 0; ; key++ {
		if at, _ := g.cl.topology().ShardOf(kv.Slot(l.NameOf(l.OfKey(fmt.Append(nil, key))))); at == g.cl.shards[shard].id {
			return key
		}
	}
}

// streamsRead reads the reply to XREAD or XREADGROUP, and returns the IDs of each stream.
func (c *client) streamsRead() map[string][]string {
	c.t.Helper()
	v, err := c.read()
	if err != nil || v.IsErr() {
		c.t.Fatalf("read: %s, %v", v.Str, err)
	}
	pairs, ids := v.Elems, make(map[string][]string)
	if v.Kind != resp.KindMap {
		pairs = nil
		for _, pair := range v.Elems {
			pairs = append(pairs, pair.Elems...)
		}
	}
	for pair := range slices.Chunk(pairs, 2) {
		for _, e := range pair[1].Elems {
			ids[string(pair[0].Str)] = append(ids[string(pair[0].Str)], string(e.Elems[0].Str))
		}
	}
	return ids
}

func (c *client) readStreams(line string) map[string][]string {
	c.t.Helper()
	c.send(line)
	return c.streamsRead()
}

// recordsWith returns how many records of all shards have a word.
func (g *rig) recordsWith(word string) (n int) {
	for shard := range g.cl.shards {
		for _, record := range g.cl.applied(shard) {
			if strings.Contains(strings.ToUpper(record), word) {
				n++
			}
		}
	}
	return n
}

func (g *rig) blockedOnAll(n int) {
	g.t.Helper()
	for shard := range g.cl.shards {
		g.blocked(shard, n)
	}
}

// runDuties does the work that is due, and finishes the intents that nobody attends to, as the leaders of the shards would.
func (cl *cluster) runDuties() {
	for _, s := range cl.shards {
		for {
			s.mu.Lock()
			argv, _, err := s.state.Due(pebblekv.Reader{R: s.db}, s.nowMS)
			s.mu.Unlock()
			if argv == nil || err != nil {
				break
			}
			leadersOf{cl}.Do([]fanout.Call{{Shard: s.id, Kind: call.Write, Cmds: [][][]byte{argv}, Proto: 2}})
		}
		if err := courier.Sweep(leadersOf{cl}, s.id); err != nil {
			cl.t.Error(err)
		}
	}
}

// leadersOf is a fanout.Cluster that needs no router.
type leadersOf struct{ *cluster }

func (l leadersOf) ShardOf(slot uint16) (uint32, bool) { return l.topology().ShardOf(slot) }
func (leadersOf) Sleep(time.Duration) bool             { return true }

func (l leadersOf) Do(calls []fanout.Call) (results []call.Result) {
	for _, c := range calls {
		s := l.shard(c.Shard)
		res, _ := s.serve(s.leader, &call.Call{Term: s.term, Kind: c.Kind, Cmds: c.Cmds, Multi: c.Multi, Proto: c.Proto})
		results = append(results, res)
	}
	return results
}

func TestPartitionedGroupGetsEachEntryOnce(t *testing.T) {
	onFakeClock(t, testPartitionedGroupGetsEachEntryOnce)
}

func testPartitionedGroupGetsEachEntryOnce(t *testing.T) {
	for _, hello := range []string{"HELLO 2", "HELLO 3"} {
		g, c := newGroupRig(t, nil)
		c.do(hello)
		c.addKeys(100)
		seen := map[string]bool{}
		for len(seen) < 100 {
			ids := c.readStreams("XREADGROUP GROUP g c COUNT 23 STREAMS s >")["s"]
			if len(ids) == 0 || len(ids) > 23 {
				t.Fatalf("%d entries after %d", len(ids), len(seen))
			}
			for _, id := range ids {
				if seen[id] {
					t.Fatalf("%s came twice", id)
				}
				seen[id] = true
			}
		}
		before := g.recordsWith("XREADGROUP")
		if got := c.readStreams("XREADGROUP GROUP g c STREAMS s >"); len(got) > 0 || g.recordsWith("XREADGROUP") != before+1 {
			t.Errorf("an empty stream gave %v in %d records", got, g.recordsWith("XREADGROUP")-before)
		}
		if got := c.readStreams("XREADGROUP GROUP g c BLOCK 0 STREAMS s 0")["s"]; len(got) != 100 {
			t.Errorf("the history has %d entries", len(got))
		}
	}
}

func TestNoPartitionStarves(t *testing.T) { onFakeClock(t, testNoPartitionStarves) }

func testNoPartitionStarves(t *testing.T) {
	g, c := newGroupRig(t, nil)
	c.addKeys(60)
	served := map[string]bool{}
	for range 6 {
		id := c.readStreams("XREADGROUP GROUP g c COUNT 1 STREAMS s >")["s"][0]
		served[id[len(id)-1:]] = true
	}
	if len(served) != 6 || g.recordsWith("XREADGROUP") != 6 {
		t.Errorf("six reads served the partitions %v in %d records", served, g.recordsWith("XREADGROUP"))
	}
}

func TestPartitionedReadRefusals(t *testing.T) { onFakeClock(t, testPartitionedReadRefusals) }

func testPartitionedReadRefusals(t *testing.T) {
	_, c := newGroupRig(t, nil)
	c.addKeys(3)
	c.do("XGROUP CREATE plain g $ MKSTREAM")
	c.do("XGROUP CREATE plain other $")
	c.do("XADD plain * a b")
	c.do("SET text 1")
	for _, line := range []string{
		"XREADGROUP GROUP no c STREAMS @ >", "XREADGROUP GROUP no c BLOCK 0 STREAMS @ >", "XREADGROUP GROUP g c STREAMS @ $",
		"XREADGROUP GROUP no c STREAMS @ x", "XREADGROUP GROUP g c STREAMS @ text > >", "XREAD STREAMS @ >", "XREAD BLOCK 0 STREAMS @ text $ $",
	} {
		c.want(strings.ReplaceAll(line, "@", "s"), strings.ReplaceAll(c.do(strings.ReplaceAll(line, "@", "plain")), "plain", "s"))
	}
	c.want("XREADGROUP GROUP other c STREAMS plain s > >", "-NOGROUP No such key 's' or consumer group 'other' in XREADGROUP with GROUP option")
	for _, line := range []string{"XPENDING s g", "XPENDING plain other"} {
		c.want(line, "[:0, nil, nil, nilarray]")
	}
}

func TestReadOfMixedNames(t *testing.T) { onFakeClock(t, testReadOfMixedNames) }

func testReadOfMixedNames(t *testing.T) {
	g, c := newGroupRig(t, nil)
	for _, name := range []string{"a", "b"} {
		c.do("XGROUP CREATE " + name + " g 0 MKSTREAM")
		c.do("XADD " + name + " * x 1")
		c.do("XADD " + name + " * x 2")
	}
	for range 4 {
		c.do("XADD s * k same")
	}
	for i, tc := range []struct{ line, want string }{
		{"XREAD STREAMS a s b 0 0 0", "2 4 2"},
		{"XREAD COUNT 3 MAXCOUNT 4 STREAMS a s b 0 0 0", "2 2 0"},
		{"XREAD BLOCK 0 STREAMS a s b $ + +", "0 1 1"},
		{"XREADGROUP GROUP g c MAXCOUNT 3 STREAMS a s b > > >", "2 1 0"},
		{"XREADGROUP GROUP g c COUNT 2 BLOCK 0 STREAMS a s b > > >", "0 2 2"},
		{"XREADGROUP GROUP g c STREAMS a s b 0 0 >", "2 3 0"},
		{"XREADGROUP GROUP g c STREAMS s >", "0 1 0"},
		{"XREADGROUP GROUP g c BLOCK 1 STREAMS a s b > > >", "0 0 0"},
	} {
		// A new router has yet to learn that s is partitioned.
		got := startRig(t, g.cl, i%3, nil).dial().readStreams(tc.line)
		if counts := fmt.Sprint(len(got["a"]), len(got["s"]), len(got["b"])); counts != tc.want {
			t.Errorf("%s: %s entries, want %s", tc.line, counts, tc.want)
		}
	}
}

func TestBlockedOnPartitions(t *testing.T) { onFakeClock(t, testBlockedOnPartitions) }

func testBlockedOnPartitions(t *testing.T) {
	const noGroup = "-NOGROUP No such key 's' or consumer group 'g' in XREADGROUP with GROUP option"
	for _, read := range []string{
		"XREAD BLOCK 0 STREAMS s $", "XREAD BLOCK 0 STREAMS s +", "XREAD BLOCK 0 FILTER f.k=='7' STREAMS s 0", "XREADGROUP GROUP g c BLOCK 0 STREAMS s >",
	} {
		grouped := strings.HasPrefix(read, "XREADGROUP")
		g, w := newGroupRig(t, nil)
		c := g.dial()
		id := c.do("CLIENT ID")[1:]
		block := func() { c.send(read); g.blockedOnAll(1) }
		ends := func(want string) {
			t.Helper()
			if got := c.recv(); got != want {
				t.Fatalf("%s: got %s, want %s", read, got, want)
			}
			g.blockedOnAll(0)
		}
		block()
		w.want("CLIENT UNBLOCK "+id, ":1")
		ends("nilarray")
		block()
		w.want("CLIENT UNBLOCK "+id+" ERROR", ":1")
		ends("-" + textUnblocked)

		block()
		w.want("XPART SCALE s 12", "+OK")
		g.cl.move(1, 2)
		added := w.do("XADD s * k 7")
		g.cl.runDuties() // the parent releases the group of the new partition
		ends(fmt.Sprintf(`[["s", [[%s, ["k", "7"]]]]]`, added))

		w.do("XTRIM s MAXLEN 0")
		block()
		if w.want("DEL s", ":1"); grouped {
			ends(noGroup)
			continue
		}
		w.want("XPART CREATE s 3 BY k", "+OK")
		for _, s := range g.cl.shards {
			s.mu.Lock()
			s.nowMS += 1e6
			s.mu.Unlock()
		}
		ends(fmt.Sprintf(`[["s", [[%s, ["k", "7"]]]]]`, w.do("XADD s * k 7")))
	}
}

func TestBlockedWhileANameBecomesPartitioned(t *testing.T) {
	onFakeClock(t, testBlockedWhileANameBecomesPartitioned)
}

func testBlockedWhileANameBecomesPartitioned(t *testing.T) {
	for _, read := range []string{"XREAD BLOCK 0 STREAMS s $", "XREAD BLOCK 0 STREAMS a b c d s $ $ $ $ $"} {
		g := newRig(t, 3, nil)
		c, w := g.dial(), startRig(t, g.cl, 1, nil).dial()
		c.send(read)
		shard, _ := g.cl.topology().ShardOf(kv.Slot([]byte("s")))
		g.blocked(int(shard)-1, 1)
		w.want("XPART CREATE s 6 BY k", "+OK")
		if want, got := fmt.Sprintf(`[["s", [[%s, ["k", "1"]]]]]`, w.do("XADD s * k 1")), c.recv(); got != want {
			t.Errorf("%s: got %s, want %s", read, got, want)
		}
	}
}

func TestBlockedOnPartitionsOverASplit(t *testing.T) {
	onFakeClock(t, testBlockedOnPartitionsOverASplit)
}

func testBlockedOnPartitionsOverASplit(t *testing.T) {
	g, w := newGroupRig(t, nil)
	c := g.dial()
	c.send("XREADGROUP GROUP g c BLOCK 0 STREAMS s >")
	g.blockedOnAll(1)
	key, slots := g.keyOn(0), g.cl.shards[0].slots
	g.cl.split(1, slots.Last/2/kv.SectionSlots*kv.SectionSlots, 10)()
	if w.do(fmt.Sprint("XADD s * k ", key)); len(c.streamsRead()["s"]) != 1 {
		t.Error("the entry did not arrive")
	}
}

func TestOneEntryWakesOneConsumer(t *testing.T) { onFakeClock(t, testOneEntryWakesOneConsumer) }

func testOneEntryWakesOneConsumer(t *testing.T) {
	g, w := newGroupRig(t, nil)
	const workers = 20
	var clients []*client
	for i := range workers {
		clients = append(clients, g.dial())
		clients[i].send(fmt.Sprintf("XREADGROUP GROUP g c%d COUNT 1 BLOCK 0 STREAMS s >", i))
		eventually(t, "the consumer is queued", func() bool { return g.queued() == i+1 })
	}
	g.blockedOnAll(1)
	before := g.recordsWith("XREADGROUP")
	if w.do("XADD s * k 1"); len(clients[0].streamsRead()["s"]) != 1 || g.recordsWith("XREADGROUP") != before+1 {
		t.Errorf("one entry took %d records", g.recordsWith("XREADGROUP")-before)
	}
	clients[1].nc.Close() // the next one takes over
	eventually(t, "the consumer has left", func() bool { return g.queued() == workers-2 })
	w.addKeys(workers - 2)
	for _, c := range clients[2:] {
		if len(c.streamsRead()["s"]) != 1 {
			t.Error("a consumer got no entry")
		}
	}
	if g.queued() != 0 {
		t.Errorf("%d consumers are left in queues", g.queued())
	}
}

// queued returns the number of consumers in the router's queues.
func (g *rig) queued() int { return g.r.groups.queues.Len() }

// By default, a read gives up on the dead shard before the call to it fails. With a short Limits.Patience, the call fails first.
func TestGroupReadsAroundADeadShard(t *testing.T) {
	runInBubble(t, "default patience", func(t *testing.T) { readAroundADeadShard(t, nil) })
	runInBubble(t, "short patience", func(t *testing.T) {
		readAroundADeadShard(t, func(c *Config) { c.Limits.Patience = 500 * time.Millisecond })
	})
}

func readAroundADeadShard(t *testing.T, change func(*Config)) {
	g, c := newGroupRig(t, change)
	dead, live := g.keyOn(0), g.keyOn(1)
	c.do(fmt.Sprint("XADD s * k ", dead))
	g.cl.move(0, -1)
	for range 12 {
		c.do(fmt.Sprint("XADD s * k ", live))
		if got := c.readStreams("XREADGROUP GROUP g c STREAMS s >")["s"]; len(got) != 1 {
			t.Fatalf("got %v", got)
		}
	}
	c.want("XREADGROUP GROUP g c STREAMS s >", "-"+textNoLeader)
	c.want("XREADGROUP GROUP g c BLOCK 1 STREAMS s >", "-"+textNoLeader)
	c.want("XREAD STREAMS s 0", "-"+textNoLeader)
	c.send("XREADGROUP GROUP g c BLOCK 0 STREAMS s >")
	g.blocked(1, 1)
	if g.cl.move(0, 1); len(c.streamsRead()["s"]) != 1 {
		t.Error("the entry of the shard did not arrive")
	}
}

func TestDeliveryInDoubt(t *testing.T) { onFakeClock(t, testDeliveryInDoubt) }

func testDeliveryInDoubt(t *testing.T) {
	g, c := newGroupRig(t, nil)
	c.addKeys(30)
	var tries atomic.Int64
	g.cl.setFault(func(_ string, c *call.Call) fault {
		if command := partition.Inner(c.Cmds[0])[0]; string(command) == "xreadgroup" {
			tries.Add(1)
			return fault{err: call.ErrInDoubt, done: true}
		}
		if runsCommand(c, "_XRECALL") {
			return fault{err: call.ErrInDoubt}
		}
		return fault{}
	})
	c.want("XREADGROUP GROUP g c STREAMS s >", "-"+textInDoubt)
	if c.want("XREADGROUP GROUP g c BLOCK 0 STREAMS s >", "-"+textInDoubt); tries.Load() != 2 {
		t.Errorf("two reads in doubt were sent %d times", tries.Load())
	}
}

func TestPartitionedReadTravelsWithAcks(t *testing.T) {
	onFakeClock(t, testPartitionedReadTravelsWithAcks)
}

func testPartitionedReadTravelsWithAcks(t *testing.T) {
	for _, block := range []string{"", "BLOCK 0"} {
		g, c := newGroupRig(t, nil)
		c.addKeys(120)
		for range 6 {
			id := c.readStreams("XREADGROUP GROUP g c COUNT 1 STREAMS s >")["s"][0]
			before := g.recordsWith("XREADGROUP")
			for node := range g.cl.nodes {
				g.cl.hold(node, true)
			}
			c.sendWhole("XACK s g "+id, "XREADGROUP GROUP g c COUNT 1 "+block+" STREAMS s >")
			eventually(t, "both calls are sent", func() bool { return g.cl.heldCalls() == 2 })
			for node := range g.cl.nodes {
				g.cl.hold(node, false)
			}
			if acked, got := c.recv(), c.streamsRead()["s"]; acked != ":1" || len(got) != 1 || g.recordsWith("XREADGROUP") != before+1 {
				t.Fatalf("got %s and %v", acked, got)
			}
		}
	}
}

func TestStayEnds(t *testing.T) { onFakeClock(t, testStayEnds) }

func testStayEnds(t *testing.T) {
	_, c := newGroupRig(t, nil)
	c.addKeys(600)
	id, served := "0-1", map[string]bool{}
	for range 6 * (1 + stayReads) {
		c.sendWhole("XACK s g "+id, "XREADGROUP GROUP g c COUNT 1 STREAMS s >")
		c.recv()
		id = c.streamsRead()["s"][0]
		served[id[len(id)-1:]] = true
	}
	if len(served) != 6 {
		t.Errorf("a worker that acknowledges each entry has read only the partitions %v", served)
	}
}

// heldCalls returns the number of calls that no node has begun to handle.
func (cl *cluster) heldCalls() (n int) {
	for _, box := range cl.boxes {
		box.mu.Lock()
		n += len(box.calls)
		box.mu.Unlock()
	}
	return n
}

func TestDrainEndsReadsOfPartitions(t *testing.T) { onFakeClock(t, testDrainEndsReadsOfPartitions) }

func testDrainEndsReadsOfPartitions(t *testing.T) {
	g, _ := newGroupRig(t, nil)
	first, second := g.dial(), g.dial()
	for _, c := range []*client{first, second} {
		c.send("XREADGROUP GROUP g c BLOCK 0 STREAMS s >")
	}
	eventually(t, "the consumers are queued", func() bool { return g.queued() == 2 })
	g.blockedOnAll(1)
	for _, c := range g.r.clients() {
		c.pipe.drain()
	}
	for _, c := range []*client{first, second} {
		c.ended()
	}
}

func TestBusyPartitionStarvesNoOther(t *testing.T) {
	runInBubble(t, "one shard", func(t *testing.T) {
		c := newRig(t, 1, nil).dial()
		c.want("XPART CREATE s 64 BY k", "+OK")
		c.want("XGROUP CREATE s g 0", "+OK")
		for range 60 {
			c.do("XADD s * k busy")
		}
		const read = "XREADGROUP GROUP g w COUNT 2 STREAMS s >"
		for key := range 7 { // these are in other partitions
			c.do(read)
			c.do(fmt.Sprint("XADD s * k ", key, " text fire"))
			if got := c.do(read); !strings.Contains(got, "fire") {
				t.Errorf("key %d has to wait behind %s", key, got)
			}
		}
	})
}
