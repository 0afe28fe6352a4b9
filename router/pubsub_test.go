package router

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"millrace/internal/format/feed"
	"millrace/internal/kv"
	"millrace/internal/protocol/acl"
	"millrace/internal/protocol/call"
	"millrace/resp"
)

// feeds is a Backend that answers Follow calls from the messages of a fake cluster. All its nodes have the same rings.
type feeds struct {
	*cluster
	mu      sync.Mutex
	rings   map[uint32]*feed.Ring
	waiting []*call.Call
	stalled bool  // no call is answered
	refusal error // of all calls, unless it is nil
}

func newFeedRig(t *testing.T, shards int, change func(*Config)) (*rig, *feeds) {
	f := &feeds{cluster: newCluster(t, shards), rings: map[uint32]*feed.Ring{}}
	return startRig(t, f.cluster, 0, func(c *Config) {
		if c.Backend = f; change != nil {
			change(c)
		}
	}), f
}

func (f *feeds) Submit(node string, calls ...*call.Call) {
	if calls[0].Kind == call.Follow {
		f.change(func() { f.waiting = append(f.waiting, calls...) })
		return
	}
	for _, c := range calls {
		if done := c.Done; c.Kind == call.Write {
			c.Done = func(res call.Result) { f.collect(c.Shard); done(res) }
		}
	}
	f.cluster.Submit(node, calls...)
}

func (f *feeds) Cancel(node string, c *call.Call) {
	if c.Kind != call.Follow {
		f.cluster.Cancel(node, c)
	}
}

// collect moves the messages of a shard's last writes into its ring.
func (f *feeds) collect(id uint32) {
	s := f.shard(id)
	s.mu.Lock()
	messages, index := s.state.Published(), uint64(feed.ChildStart+len(s.records))
	s.mu.Unlock()
	if len(messages) > 0 {
		f.change(func() { f.ring(id).Add(index, []feed.Record{{Index: index, Messages: messages}}) })
	}
}

func (f *feeds) ring(id uint32) *feed.Ring {
	if f.rings[id] == nil {
		f.rings[id] = &feed.Ring{MaxBytes: 64 << 20}
	}
	return f.rings[id]
}

// change runs do under the mutex, and answers the calls that have an answer then.
func (f *feeds) change(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
	f.waiting = slices.DeleteFunc(f.waiting, func(c *call.Call) bool {
		after, _ := feed.ParseRequest(c.Cmds)
		switch r := f.ring(c.Shard); {
		case f.refusal != nil:
			c.Done(call.Result{Err: f.refusal})
		case !f.stalled && (after == feed.Now || r.HasNews(after)):
			c.Done(call.Result{Reply: r.Page(after)})
		default:
			return false
		}
		return true
	})
}

// hears checks the next replies and pushes. Pushes of RESP3 begin with ">".
func (c *client) hears(want ...string) {
	c.t.Helper()
	for _, w := range want {
		v, err := c.read()
		got := show(v)
		if v.Kind == resp.KindPush {
			got = ">" + show(resp.Array(v.Elems...))
		}
		if err != nil || got != w {
			c.t.Fatalf(" got %.200s, %v\nwant %.200s", got, err, w)
		}
	}
}

func (g *rig) subscribed(channel string) *client {
	c := g.dial()
	c.want("SUBSCRIBE "+channel, fmt.Sprintf(`["subscribe", %q, :1]`, channel))
	return c
}

func message(channel, text string) string { return fmt.Sprintf(`["message", %q, %q]`, channel, text) }

func TestPublishInTransaction(t *testing.T) { onFakeClock(t, testPublishInTransaction) }

func testPublishInTransaction(t *testing.T) {
	g, _ := newFeedRig(t, 3, nil)
	keys := []string{keysOf(0, 100, 1)[0], keysOf(16000, 16383, 1)[0]}
	channel := keysOf(8000, 8100, 1)[0]
	sub, c := g.subscribed(channel), g.dial()

	c.wantExec("[+OK, :1]", "SET "+keys[0]+" v", "PUBLISH "+channel+" with-a-key")
	sub.hears(message(channel, "with-a-key"))
	c.want("WATCH "+keys[1], "+OK")
	c.wantExec("[:1, +PONG]", "PUBLISH "+channel+" watched", "PING")
	sub.hears(message(channel, "watched"))
	c.wantExec("[:1, :0]", "PUBLISH "+channel+" alone", "PUBLISH "+keys[0]+" x")
	sub.hears(message(channel, "alone"))
	for shard, want := range []string{"with-a-key", "alone", "watched"} {
		if log := g.cl.applied(shard); len(log) != 1 || !strings.Contains(log[0], want) {
			t.Errorf("shard %d has applied %q, want one call with %q", shard+1, log, want)
		}
	}

	c.want("WATCH "+keys[0], "+OK")
	g.dial().want("SET "+keys[0]+" other", "+OK")
	c.wantExec("nilarray", "PUBLISH "+channel+" aborted")
	if v := c.transact("XADD "+keys[1]+" * f v", "XADD "+channel+" * f v", "PUBLISH "+channel+" spans"); !strings.HasPrefix(string(v.Str), "CROSSSLOT") {
		t.Errorf("a transaction over two shards: %v", v)
	}
	c.want("SETRANGE "+channel+" 4000000 x", ":4000001")
	gets := slices.Repeat([]string{"GET " + channel}, 17)
	if v := c.transact(append([]string{"PUBLISH " + channel + " undone"}, gets...)...); !strings.HasPrefix(string(v.Str), "EXECABORT") {
		t.Errorf("a transaction beyond its budget: %.100v", v)
	}
	c.wantExec("[-"+textNotInMulti+", -"+textNotInMulti+"]", "SUBSCRIBE a", "UNSUBSCRIBE")
	c.want("PUBLISH "+channel+" last", ":1")
	sub.hears(message(channel, "last"))
}

func TestPublishInScript(t *testing.T) { onFakeClock(t, testPublishInScript) }

func testPublishInScript(t *testing.T) {
	g, _ := newFeedRig(t, 3, nil)
	sub, c := g.subscribed("news"), g.dial()
	eval := func(script, want string) {
		t.Helper()
		c.raw(resp.AppendCommand(nil, []byte("EVAL"), []byte(script), []byte("1"), []byte("k")))
		if got := c.recv(); !strings.HasPrefix(got, want) {
			t.Errorf("%s: %s, want %s", script, got, want)
		}
	}
	eval("return redis.call('publish', 'news', 'first')", ":0")
	eval("redis.call('publish', 'news', 'undone') string.rep('x', 2^30)", "-OVERBUDGET")
	eval("local m = string.rep('x', 2^20) for i = 1, 41 do redis.call('publish', 'other', m) end", "-UNDONE The script was undone, because a command was refused: A script may publish at most")
	eval("redis.call('publish', 'news', 'kept') error('other errors keep the writes')", "-ERR")
	c.want("ACL SETUSER ann on nopass ~* +@all", "+OK")
	c.want("AUTH ann x", "+OK")
	eval("return redis.call('publish', 'news', 'forbidden')", "-ERR ACL failure in script: No permissions to access a channel")
	c = g.dial()
	eval("return redis.call('publish', 'news', 'last')", ":0")
	sub.hears(message("news", "first"), message("news", "kept"), message("news", "last"))
}

func TestDatabasesShareChannels(t *testing.T) { onFakeClock(t, testDatabasesShareChannels) }

func testDatabasesShareChannels(t *testing.T) {
	g, _ := newFeedRig(t, 3, nil)
	sub, c := g.subscribed("news"), g.dial()
	c.want("SELECT 3", "+OK")
	c.want("PUBLISH news 1", ":1")
	c.wantExec("[+OK, +OK, :1]", "SET a 1", "SET b 2", "PUBLISH news 2")
	c.want("WATCH a", "+OK")
	c.wantExec("[:1]", "PUBLISH news 3")
	c.wantExec("[:1]", "PUBLISH news 4")
	sub.hears(message("news", "1"), message("news", "2"), message("news", "3"), message("news", "4"))
	var records []int
	for shard := range 3 {
		records = append(records, len(g.cl.applied(shard)))
	}
	if slices.Max(records) != 4 {
		t.Errorf("the shards have %v records, want all in one", records)
	}
}

// Messages that are published while the node has yet to follow another shard come after the reply.
func TestSubscribeWaitsForAllShards(t *testing.T) { onFakeClock(t, testSubscribeWaitsForAllShards) }

func testSubscribeWaitsForAllShards(t *testing.T) {
	g, f := newFeedRig(t, 2, nil)
	f.change(func() { f.stalled = true })
	sub, c, channel := g.dial(), g.dial(), keysOf(0, 100, 1)[0]
	sub.send("SUBSCRIBE " + channel)
	eventually(t, "both shards are asked", func() (ok bool) { f.change(func() { ok = len(f.waiting) == 2 }); return ok })
	var held *call.Call
	f.change(func() {
		i := slices.IndexFunc(f.waiting, func(c *call.Call) bool { return c.Shard == 2 })
		held = f.waiting[i]
		f.waiting, f.stalled = slices.Delete(f.waiting, i, i+1), false
	})
	c.want("PUBLISH "+channel+" early", ":1")
	g.underWay(2) // the SUBSCRIBE, and the message behind it
	f.Submit("", held)
	sub.hears(fmt.Sprintf(`["subscribe", %q, :1]`, channel), message(channel, "early"))
}

func TestSubscribeWithoutLeader(t *testing.T) { onFakeClock(t, testSubscribeWithoutLeader) }

func testSubscribeWithoutLeader(t *testing.T) {
	g, f := newFeedRig(t, 2, nil)
	f.change(func() { f.refusal = &call.NotLeader{} })
	c := g.dial()
	c.want("SUBSCRIBE a", "-"+textNotFollowing)
	c.ended()
	g.dial().want("PUBSUB NUMSUB a", `["a", :0]`)
}

func TestSubscriberOutlivesElection(t *testing.T) { onFakeClock(t, testSubscriberOutlivesElection) }

func testSubscriberOutlivesElection(t *testing.T) {
	g, f := newFeedRig(t, 1, nil)
	sub, c := g.subscribed("a"), g.dial()
	f.change(func() { f.refusal = call.ErrNotSent })
	c.want("PUBLISH a meanwhile", ":1")
	f.change(func() { f.refusal = nil })
	sub.hears(message("a", "meanwhile"))
}

func TestGapClosesSubscribers(t *testing.T) { onFakeClock(t, testGapClosesSubscribers) }

func testGapClosesSubscribers(t *testing.T) {
	g, f := newFeedRig(t, 1, nil)
	sub, c := g.subscribed("a"), g.dial()
	f.change(func() { f.stalled = true })
	c.want("PUBLISH a lost", ":1")
	f.change(func() { f.ring(1).Expire(1) })
	c.want("PUBLISH a behind-the-gap", ":1")
	f.change(func() { f.stalled = false })
	sub.ended()
	if n := g.r.hub.Stats().Dropped; n != 1 {
		t.Errorf("%d subscribers are counted as dropped", n)
	}
	sub = g.subscribed("a")
	c.want("PUBLISH a again", ":1")
	sub.hears(message("a", "again"))
}

func TestMessagesAcrossSplit(t *testing.T) { onFakeClock(t, testMessagesAcrossSplit) }

func testMessagesAcrossSplit(t *testing.T) {
	g, f := newFeedRig(t, 1, nil)
	channel := keysOf(9000, kv.Slots-1, 1)[0]
	sub, c := g.subscribed(channel), g.dial()
	f.change(func() { f.stalled = true })
	c.want("PUBLISH "+channel+" parent", ":1")
	show := g.cl.split(1, 8192, 5)
	f.change(func() { f.ring(1).End(5) })
	c.send("PUBLISH " + channel + " child")
	g.underWay(1)
	show()
	c.hears(":1")
	f.change(func() { f.stalled = false })
	sub.hears(message(channel, "parent"), message(channel, "child"))
}

func TestPushPassesBlockedCall(t *testing.T) { onFakeClock(t, testPushPassesBlockedCall) }

func testPushPassesBlockedCall(t *testing.T) {
	g, _ := newFeedRig(t, 1, nil)
	sub, c := g.dial(), g.dial()
	sub.do("HELLO 3")
	sub.send("SUBSCRIBE a", "XREAD BLOCK 0 STREAMS s 0")
	sub.hears(`>["subscribe", "a", :1]`)
	g.blocked(0, 1)
	for _, text := range []string{"1", "2"} {
		c.want("PUBLISH a "+text, ":1")
		sub.hears(">" + message("a", text))
	}
	c.want("XADD s 1-1 f v", `"1-1"`)
	sub.hears(`{"s", [["1-1", ["f", "v"]]]}`)
	sub.want("PING", "+PONG")
}

func TestSlowSubscriberIsClosed(t *testing.T) { onFakeClock(t, testSlowSubscriberIsClosed) }

func testSlowSubscriberIsClosed(t *testing.T) {
	g, _ := newFeedRig(t, 1, nil)
	_, quick, c := g.subscribed("a"), g.subscribed("a"), g.dial()
	c.raw(resp.AppendCommand(nil, []byte("CONFIG"), []byte("SET"), []byte("client-output-buffer-limit"), []byte("pubsub 1mb 0 0")))
	c.hears("+OK")
	text := strings.Repeat("x", 256<<10)
	for i := 0; c.do("PUBLISH a "+text) == ":2"; i++ {
		if quick.hears(message("a", text)); i == 200 {
			t.Fatal("a subscriber that reads nothing has 50 MiB waiting")
		}
	}
	quick.hears(message("a", text))
	if n := g.r.stats.outputLimit.Load(); n != 1 {
		t.Errorf("%d clients were closed for their output", n)
	}
}

func TestSubscriptionsAreBounded(t *testing.T) { onFakeClock(t, testSubscriptionsAreBounded) }

func testSubscriptionsAreBounded(t *testing.T) {
	g, _ := newFeedRig(t, 1, small)
	c, long := g.dial(), strings.Repeat("n", feed.MaxChannel+1)
	for _, line := range []string{"SUBSCRIBE a " + long, "PSUBSCRIBE " + long[:1025], "PUBLISH " + long + " m", "PUBSUB CHANNELS " + long} {
		if got := c.do(line); !strings.HasPrefix(got, "-ERR The name of a channel has at most") {
			t.Errorf("%.20s: %.100s", line, got)
		}
	}
	c.want("PING", "+PONG") // nothing was subscribed to
	n := 0
	for ; !strings.HasPrefix(c.do(fmt.Sprint("SUBSCRIBE ", n, long[:10_000])), "-OVERLOADED"); n++ {
		if n == 320 {
			t.Fatal("one connection takes more than three quarters of the memory for subscriptions")
		}
	}
	if g.r.budget.account.Busy() {
		t.Errorf("%d subscriptions hold up the large reads of others", n)
	}
	g.subscribed("small")
	c.want("RESET", "+RESET")
	for i := range n { // the memory is free again
		if got := c.do(fmt.Sprint("SUBSCRIBE ", i, long[:10_000])); got[0] == '-' && i < n-1 {
			t.Fatalf("subscription %d of %d: %s", i, n, got)
		}
	}
}

func TestSubscribersAreShownAndSpared(t *testing.T) {
	onFakeClock(t, testSubscribersAreShownAndSpared)
}

func testSubscribersAreShownAndSpared(t *testing.T) {
	g, _ := newFeedRig(t, 1, nil)
	sub, c := g.subscribed("a"), g.dial()
	sub.want("PSUBSCRIBE p*", `["psubscribe", "p*", :2]`)
	for line, wants := range map[string][]string{
		"CLIENT LIST TYPE pubsub": {"flags=P ", " sub=1 psub=1 ssub=0 "},
		"INFO clients stats":      {"pubsub_clients:1\r", "pubsub_channels:1\r", "pubsub_patterns:1\r", "pubsubshard_channels:0\r"},
	} {
		c.send(line)
		v, _ := c.read()
		for _, want := range wants {
			if !strings.Contains(string(v.Str), want) || strings.Contains(string(v.Str), "flags=N") {
				t.Errorf("%s lacks %q: %s", line, want, v.Str)
			}
		}
	}
	g.r.settings.idle.Store(1)
	c.ended()
	g.r.settings.idle.Store(0)
	sub.want("PING", `["pong", ""]`)
	g.dial().want("CLIENT KILL TYPE pubsub", ":1")
	sub.ended()
}

func TestRevokedChannelClosesSubscriber(t *testing.T) {
	onFakeClock(t, testRevokedChannelClosesSubscriber)
}

func testRevokedChannelClosesSubscriber(t *testing.T) {
	g, _ := newFeedRig(t, 1, nil)
	admin := g.dial()
	admin.want("ACL SETUSER ann on nopass ~* +@all &a &b*", "+OK")
	login := func() *client {
		c := g.dial()
		c.want("AUTH ann x", "+OK")
		return c
	}
	ofA, ofB, queued := login(), login(), login()
	ofA.want("SUBSCRIBE a", `["subscribe", "a", :1]`)
	ofB.want("PSUBSCRIBE b*", `["psubscribe", "b*", :1]`)
	queued.want("PUBLISH c m", "-NOPERM No permissions to access a channel")
	queued.want("MULTI", "+OK")
	queued.want("PUBLISH a m", "+QUEUED")
	admin.want("ACL SETUSER ann resetchannels &b*", "+OK")
	ofA.ended()
	if got := queued.do("EXEC"); !strings.HasSuffix(got, "one of the channels used as arguments]") {
		t.Errorf("EXEC: %s", got)
	}
	admin.want("PUBLISH b1 m", ":1")
	ofB.hears(`["pmessage", "b*", "b1", "m"]`)
	self := login()
	self.do("HELLO 3")
	self.do("SUBSCRIBE b2")
	self.want("ACL SETUSER ann resetchannels &b1 &b2x", "+OK")
	self.ended()
	admin.want("ACL DRYRUN ann SUBSCRIBE b1 c", `"User ann has no permissions to access the 'c' channel"`)
}

func TestPubSubAddsUpNodes(t *testing.T) { onFakeClock(t, testPubSubAddsUpNodes) }

func testPubSubAddsUpNodes(t *testing.T) {
	other, _ := newFeedRig(t, 1, nil)
	var g *rig
	g, _ = newFeedRig(t, 1, func(c *Config) {
		c.PubSubParts = func(_ context.Context, words []string) resp.Value {
			return resp.Array(g.r.PubSubPart(words), other.r.PubSubPart(words))
		}
	})
	g.subscribed("a").do("PSUBSCRIBE p*")
	other.subscribed("a").do("PSUBSCRIBE p*")
	other.subscribed("b").do("PSUBSCRIBE q*")
	c := g.dial()
	c.want("PUBSUB CHANNELS", `["a", "b"]`)
	c.want("PUBSUB NUMSUB a b c", `["a", :2, "b", :1, "c", :0]`)
	c.want("PUBSUB NUMPAT", ":2")
	c.want("PUBLISH a m", ":1")
	c.want("READONLY", "+OK") // a client that knows of the cluster asks each node itself
	c.want("PUBSUB NUMSUB a b", `["a", :1, "b", :0]`)
}

// A release without pub/sub has kept such rules without an effect.
func TestStoredChannelRules(t *testing.T) { onFakeClock(t, testStoredChannelRules) }

func testStoredChannelRules(t *testing.T) {
	const rules = "on nopass sanitize-payload ~* resetchannels &a* +@all -psubscribe -pubsub +pubsub|numsub -spublish +spublish|a1"
	g, _ := newFeedRig(t, 1, func(c *Config) {
		c.Users = &usersInMemory{version: 1, rules: map[string]acl.Rules{"ann": {Text: rules, Made: 1}}}
	})
	c := g.dial()
	c.want("AUTH ann x", "+OK")
	for line, allowed := range map[string]bool{
		"SET k v": true, "PUBLISH a2 m": true, "PUBLISH b m": false, "PSUBSCRIBE a*": false,
		"PUBSUB NUMSUB b": true, "PUBSUB NUMPAT": false, "SPUBLISH a1 m": true, "SPUBLISH a2 m": false,
	} {
		if got := c.do(line); strings.HasPrefix(got, "-NOPERM") == allowed {
			t.Errorf("%s: %s", line, got)
		}
	}
}
