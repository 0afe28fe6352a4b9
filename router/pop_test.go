package router

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"millrace/internal/kv"
	"millrace/internal/protocol/call"
)

// returnAll lets all leases of a shard end, and returns their elements.
func (cl *cluster) returnAll(id uint32) {
	s := cl.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nowMS += 60_000
	s.write(&call.Call{Cmds: [][][]byte{argvOf("_RETURN")}, Proto: 2})
}

// settle waits until the router has sent its confirmations, and then ends the other leases.
func (g *rig) settle(shard uint32) {
	g.t.Helper()
	eventually(g.t, "all pops are confirmed", func() bool { return g.r.UnconfirmedPops() == 0 })
	g.cl.returnAll(shard)
}

func isConfirm(c *call.Call) bool { return strings.EqualFold(string(c.Cmds[0][0]), "_CONFIRM") }

// This test runs on the real clock, because a pop asks the system whether its client has left (socket.HungUp). That needs a real socket.
func TestPopReplies(t *testing.T) {
	g := newRig(t, 1, nil)
	c, other := g.dial(), g.dial()
	c.send("BRPOP {k}a {k}b 0", "PING")
	eventually(t, "the pop waits", func() bool { return g.cl.blockedCalls(0) == 1 })
	other.want("RPUSH {k}b 1 2 3", ":3")
	if got := c.recv() + c.recv(); got != `["{k}b", "3"]+PONG` {
		t.Error(got)
	}
	c.want("BLMOVE {k}b {k}a LEFT LEFT 0", `"1"`)
	c.want("SET {k}s v", "+OK")
	c.want("BRPOPLPUSH {k}b {k}s 0", "-WRONGTYPE Operation against a key holding the wrong kind of value")
	c.want("BLPOP {k}b -1", "-ERR timeout is negative")
	if got := c.do("BLPOP a b 0"); !strings.HasPrefix(got, "-CROSSSLOT") {
		t.Error(got)
	}
	c.send("BLPOP none 0.01")
	if v, err := c.read(); err != nil || !v.IsNull() {
		t.Errorf("after the timeout: %v, %v", v, err)
	}
	c.send("MULTI", "BLPOP {k}none 0", "EXEC")
	c.recv()
	c.recv()
	if v, err := c.read(); err != nil || len(v.Elems) != 1 || !v.Elems[0].IsNull() {
		t.Errorf("in a transaction: %v, %v", v, err)
	}

	id := strings.TrimPrefix(c.do("CLIENT ID"), ":")
	c.send("BZPOPMIN z 0")
	eventually(t, "the pop is unblocked", func() bool { return other.do("CLIENT UNBLOCK "+id+" ERROR") == ":1" })
	if got := c.recv(); got != "-"+textUnblocked {
		t.Error(got)
	}
	g.settle(1)
	c.want("LRANGE {k}b 0 -1", `["2"]`)
}

// A pop whose answer is lost between the nodes is repeated, and takes one element.
func TestPopInDoubt(t *testing.T) { onFakeClock(t, testPopInDoubt) }

func testPopInDoubt(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	var calls atomic.Int32
	g.cl.setFault(func(_ string, c *call.Call) fault {
		if c.Kind == call.Block && calls.Add(1)%3 != 0 {
			return fault{err: call.ErrInDoubt, done: true}
		}
		return fault{}
	})
	c.want("RPUSH l a b c", ":3")
	c.want("BLPOP l 0", `["l", "a"]`)
	c.want("BLMOVE l {l}2 LEFT LEFT 0", `"b"`)
	c.want("LLEN {l}2", ":1") // by its reply the receipts were handed over
	g.settle(1)
	c.want("LRANGE l 0 -1", `["c"]`)
}

// An election may outlast the timeout of a pop. The pop then gets its answer from the next leader.
func TestShortPopOutlastsElection(t *testing.T) { onFakeClock(t, testShortPopOutlastsElection) }

func testShortPopOutlastsElection(t *testing.T) {
	g := newRig(t, 1, nil)
	empty, full := g.dial(), g.dial()
	empty.want("SELECT 1", "+OK")
	full.want("RPUSH l a", ":1")
	elected := time.Now().Add(2 * blockGrace)
	g.cl.setFault(func(string, *call.Call) fault {
		if time.Now().Before(elected) {
			return fault{err: call.ErrInDoubt}
		}
		return fault{}
	})
	empty.send("BRPOP l 0.01")
	full.want("BRPOP l 0.01", `["l", "a"]`)
	if v, err := empty.read(); err != nil || !v.IsNull() {
		t.Errorf("the pop of an empty list: %v, %v", v, err)
	}
}

// Symfony Messenger reads with BLOCK 1, and exits if its connection is closed.
func TestShortReadInDatabaseOutlastsElection(t *testing.T) {
	onFakeClock(t, testShortReadInDatabaseOutlastsElection)
}

func testShortReadInDatabaseOutlastsElection(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	c.wantAll("SELECT 1 => +OK", "XGROUP CREATE s g 0 MKSTREAM => +OK", `XADD s 1-1 k v => "1-1"`)
	elected := time.Now().Add(2 * blockGrace)
	g.cl.setFault(func(string, *call.Call) fault {
		if time.Now().Before(elected) {
			return fault{err: call.ErrNotSent}
		}
		return fault{}
	})
	c.want("XREADGROUP GROUP g ann BLOCK 1 STREAMS s >", `[["s", [["1-1", ["k", "v"]]]]]`)
}

func TestPopWithoutLeaderEnds(t *testing.T) { onFakeClock(t, testPopWithoutLeaderEnds) }

func testPopWithoutLeaderEnds(t *testing.T) {
	g := newRig(t, 1, nil)
	g.cl.setFault(func(string, *call.Call) fault { return fault{err: call.ErrInDoubt} })
	g.dial().want("BRPOP l 0.01", "-"+textInDoubt)
}

// This test runs on the real clock, because only a real socket tells socket.HungUp that the client has left.
func TestPopOfClientThatLeaves(t *testing.T) {
	g := newRig(t, 1, nil)
	gone := g.dial()
	gone.want("RPUSH l a", ":1")
	left, c := g.r.clients()[0].pipe.gone, g.dial()
	g.cl.setFault(func(_ string, c *call.Call) fault {
		if c.Kind == call.Block { // the shard runs the pop once the client has left
			gone.nc.Close()
			<-left
		}
		return fault{}
	})
	gone.send("BLPOP l 0")
	eventually(t, "the element is taken", func() bool { return c.do("LLEN l") == ":0" })
	g.settle(1)
	c.want("LRANGE l 0 -1", `["a"]`)
}

// An error reply to _CONFIRM confirms nothing. Otherwise the element would return, and be delivered twice.
func TestRefusedConfirmationIsRepeated(t *testing.T) {
	onFakeClock(t, testRefusedConfirmationIsRepeated)
}

func testRefusedConfirmationIsRepeated(t *testing.T) {
	g := newRig(t, 1, nil)
	var refused atomic.Bool
	g.cl.setFault(func(_ string, c *call.Call) fault {
		if isConfirm(c) && !refused.Swap(true) {
			return fault{reply: errorReply("TRYAGAIN The shard has yet to hear of the upgrade.")}
		}
		return fault{}
	})
	c := g.dial()
	c.want("RPUSH l a", ":1")
	c.want("BLPOP l 0", `["l", "a"]`)
	eventually(t, "the confirmation is refused", refused.Load)
	g.settle(1)
	c.want("LLEN l", ":0")
}

// Confirmations outlast failures and a split, and a router that stops in order waits for them.
func TestConfirmationsAreRepeated(t *testing.T) { onFakeClock(t, testConfirmationsAreRepeated) }

func testConfirmationsAreRepeated(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	var failed atomic.Int32
	g.cl.setFault(func(_ string, c *call.Call) fault {
		if isConfirm(c) {
			failed.Add(1)
			return fault{err: call.ErrInDoubt}
		}
		return fault{}
	})
	keys := []string{"a", "b"} // in the upper and the lower half of the slots
	for _, key := range keys {
		c.want("RPUSH "+key+" v", ":1")
		c.want("BLPOP "+key+" 0", `["`+key+`", "v"]`)
	}
	eventually(t, "two attempts", func() bool { return failed.Load() >= 2 })
	g.cl.split(1, kv.Slots/2, 7)()
	g.cl.setFault(nil)
	if err := g.r.Drain(context.Background()); err != nil || g.r.UnconfirmedPops() != 0 {
		t.Fatalf("%d pops are unconfirmed: %v", g.r.UnconfirmedPops(), err)
	}
	c = startRig(t, g.cl, 1, nil).dial()
	for _, key := range keys {
		id, _ := g.cl.topology().ShardOf(kv.Slot([]byte(key)))
		g.cl.returnAll(id)
		c.want("LLEN "+key, ":0")
	}
}

func TestPopsAreRefusedWhileConfirmationsPileUp(t *testing.T) {
	onFakeClock(t, testPopsAreRefusedWhileConfirmationsPileUp)
}

func testPopsAreRefusedWhileConfirmationsPileUp(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	c.want("RPUSH l a", ":1")
	g.r.confirms.Open.Store(maxUnconfirmed)
	c.want("BLPOP l 0", "-"+textManyLeases)
	g.r.confirms.Open.Store(0)
	c.want("BLPOP l 0", `["l", "a"]`)
}

func TestPopInNumberedDatabase(t *testing.T) { onFakeClock(t, testPopInNumberedDatabase) }

func testPopInNumberedDatabase(t *testing.T) {
	g := newRig(t, 3, nil)
	c := g.dial()
	c.want("SELECT 2", "+OK")
	c.want("RPUSH b 1 2", ":2")
	c.want("BLPOP a b 0", `["b", "1"]`)
	c.want("BRPOPLPUSH b a 0", `"2"`)
	c.want("LLEN a", ":1")
	c.do("HELLO 3")
	c.want("ZADD z 1.5 m", ":1")
	c.send("BZPOPMAX y z 0")
	if v, err := c.read(); err != nil || len(v.Elems) != 3 || string(v.Elems[0].Str) != "z" || v.Elems[2].Float != 1.5 {
		t.Errorf("in RESP3: %v, %v", v, err)
	}
	c.want("ACL SETUSER worker on nopass +@all ~a", "+OK")
	c.want("AUTH worker any", "+OK")
	if got := c.do("BLPOP a b 0"); !strings.HasPrefix(got, "-NOPERM") {
		t.Error(got)
	}
	c.want("BLPOP a 0", `["a", "2"]`)
}

func TestPopsWithCountsAndCombinedSets(t *testing.T) {
	onFakeClock(t, testPopsWithCountsAndCombinedSets)
}

func testPopsWithCountsAndCombinedSets(t *testing.T) {
	c := newRig(t, 3, nil).dial()
	refused := func(code string) {
		t.Helper()
		for _, line := range []string{"LMPOP 2 a b LEFT", "ZMPOP 2 a b MIN", "BLMPOP 0 2 a b LEFT", "BZMPOP 0 2 a b MIN", "SUNION a b", "SINTER a b", "SDIFF a b"} {
			if got := c.do(line); !strings.HasPrefix(got, code) {
				t.Errorf("%s: %s, want %s", line, got, code)
			}
		}
	}
	refused("-CROSSSLOT")
	c.want("BLMPOP 0 0 a LEFT", "-ERR numkeys should be greater than 0")
	c.want("BLMPOP 0 9 a LEFT", "-ERR syntax error")
	c.want("SELECT 2", "+OK")
	c.want("RPUSH b 1 2 3 4 5", ":5")
	c.want("BLMPOP 0 2 a b LEFT COUNT 2", `["b", ["1", "2"]]`)
	c.want("LMPOP 2 a b RIGHT", `["b", ["5"]]`)
	c.want("ZADD z 1.5 m 2 n", ":2")
	c.want("BZMPOP 0 2 a z MIN", `["z", [["m", "1.5"]]]`)
	c.want("SADD s x", ":1")
	c.wantExec(`[["b", ["3"]], ["z", [["n", "2"]]], ["x"]]`, "BLMPOP 0 2 a b LEFT", "ZMPOP 2 a z MAX", "SUNION a s")
	c.want("EVAL return{redis.call('blmpop',0,2,'a','b','left'),redis.call('sdiff','s','a')} 0", `[["b", ["4"]], ["x"]]`)
	c.want("ACL SETUSER worker on nopass +@all ~a", "+OK")
	c.want("AUTH worker any", "+OK")
	refused("-NOPERM")
}

func TestStoredCombinations(t *testing.T) { onFakeClock(t, testStoredCombinations) }

func testStoredCombinations(t *testing.T) {
	g := newRig(t, 3, nil)
	c, other := g.dial(), g.dial()
	c.wantStart("SUNIONSTORE a b", "-CROSSSLOT")
	c.wantStart("ZINTERSTORE a 1 b", "-CROSSSLOT")
	c.want("ZUNIONSTORE a 0 b", "-ERR at least 1 input key is needed for 'zunionstore' command")
	c.want("COMMAND GETKEYS ZUNIONSTORE d 2 a b WEIGHTS 1 2", `["d", "a", "b"]`)
	c.want("SELECT 2", "+OK")
	other.want("SELECT 2", "+OK")
	c.want("SADD s x", ":1")

	other.send("BZPOPMIN z 0")
	eventually(t, "the pop waits", func() bool { return strings.Contains(c.do("INFO clients"), "blocked_clients:1") })
	c.want("ZUNIONSTORE z 2 s none WEIGHTS 3 1", ":1")
	other.recvAll(`["z", "x", "3"]`)

	other.want("WATCH d", "+OK")
	c.want("EVAL return(redis.call('sunionstore','d','s')) 0", ":1")
	other.wantExec("nilarray", "GET k")
	c.wantExec(`[:1, ["x"]]`, "SINTERSTORE e d s", "SMEMBERS e")

	c.want("ACL SETUSER worker on nopass +@all %W~d %R~s", "+OK")
	c.want("AUTH worker any", "+OK")
	c.want("ZINTERSTORE d 1 s", ":1")
	c.want("SDIFFSTORE d s s", ":0")
	for _, line := range []string{"ZINTERSTORE s 1 s", "ZINTERSTORE d 2 s d", "SUNIONSTORE s s", "SUNIONSTORE d s d"} {
		c.wantStart(line, "-NOPERM")
	}
}
