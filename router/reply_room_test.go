package router

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/account"
	"millrace/internal/base/level"
	"millrace/resp"
	"millrace/stream/protocol"
)

// smallRig returns a rig whose clients may hold 4 MiB, with the group g on a stream in each shard.
func smallRig(t *testing.T, shards int, featureLevel uint8) (g *rig, c *client, keys []string) {
	g = newRig(t, shards, func(c *Config) {
		c.Account = account.New(4 << 20)
		c.Limits.OutputSoftBytes, c.Limits.OutputHardBytes, c.Limits.StepIDs = 1<<20, 4<<20, 2
		c.Level = func() uint8 { return featureLevel }
	})
	c = g.dial()
	for shard := range shards {
		keys = append(keys, g.cl.key(shard, 0))
		c.want("XGROUP CREATE "+keys[shard]+" g 0 MKSTREAM", "+OK")
	}
	return g, c, keys
}

// addSized gives each stream the entries 1-0 to n-0, of so many bytes each.
func addSized(c *client, keys []string, n, size int) {
	for _, key := range keys {
		for id := 1; id <= n; id++ {
			c.raw(resp.AppendCommand(nil, append(argvOf(fmt.Sprintf("XADD %s %d f", key, id)), make([]byte, size))...))
			c.recv()
		}
	}
}

// reply returns the next reply, which must be no error.
func (c *client) reply() resp.Value {
	c.t.Helper()
	v, err := c.read()
	if err != nil || v.IsErr() {
		c.t.Fatalf("%s, %v", v.Str, err)
	}
	return v
}

// A reader gets through a backlog above its output limit, in whatever way its streams are spread.
func TestXReadOfBacklog(t *testing.T) {
	for _, test := range []struct {
		shards, streams, entries, size int
		level                          uint8
	}{
		{1, 1, 50, 100 << 10, level.Six},
		{1, 3, 20, 100 << 10, level.RepliesFit},
		{4, 1, 20, 100 << 10, level.Six},
		{8, 1, 1, 900 << 10, level.RepliesFit},
	} {
		runInBubble(t, fmt.Sprint(test), func(t *testing.T) {
			g, c, keys := smallRig(t, test.shards, test.level)
			for n := 1; n < test.streams; n++ {
				keys = append(keys, g.cl.key(0, n))
			}
			addSized(c, keys, test.entries, test.size)
			last, got := make(map[string]string), 0
			for got < len(keys)*test.entries {
				line := "XREAD STREAMS " + strings.Join(keys, " ")
				for _, key := range keys {
					line += " 0" + last[key]
				}
				c.send(line)
				pairs := c.reply().Elems
				if len(pairs) == 0 || got == 0 && len(pairs) < test.streams {
					t.Fatalf("after %d entries, the reply has %d streams", got, len(pairs))
				}
				for _, pair := range pairs {
					entries := pair.Elems[1].Elems
					last[string(pair.Elems[0].Str)] = string(entries[len(entries)-1].Elems[0].Str)
					got += len(entries)
				}
			}
		})
	}
}

func pendingIn(c *client, keys []string) (n int64) {
	for _, key := range keys {
		c.send("XPENDING " + key + " g")
		n += c.reply().Elems[0].Int
	}
	return n
}

// Each entry that an XREADGROUP over many shards makes pending is in its reply.
func TestDeliveriesOfManyShardsFit(t *testing.T) {
	for _, featureLevel := range []uint8{level.Six, level.RepliesFit} {
		runInBubble(t, fmt.Sprint(featureLevel), func(t *testing.T) {
			_, c, keys := smallRig(t, 8, featureLevel)
			addSized(c, keys, 1, 900<<10)
			for got := int64(0); got < 8; {
				c.send("XREADGROUP GROUP g c STREAMS " + strings.Join(keys, " ") + strings.Repeat(" >", 8))
				n, _ := protocol.ReadTaken(c.reply())
				if got += n; n == 0 || pendingIn(c, keys) != got {
					t.Fatalf("%d entries have come, %d with the last reply, and %d are pending", got, n, pendingIn(c, keys))
				}
			}
		})
	}
}

// Small entries of many shards come in one reply.
func TestSmallDeliveriesComeTogether(t *testing.T) { onFakeClock(t, testSmallDeliveriesComeTogether) }

func testSmallDeliveriesComeTogether(t *testing.T) {
	_, c, keys := smallRig(t, 8, level.RepliesFit)
	addSized(c, keys, 2, 10)
	c.send("XREADGROUP GROUP g c STREAMS " + strings.Join(keys, " ") + strings.Repeat(" >", 8))
	if n, _ := protocol.ReadTaken(c.reply()); n != 16 {
		t.Errorf("the reply has %d entries", n)
	}
}

// A pipeline of deliveries is slowed down, although their shard would answer all at once.
func TestPipelineOfDeliveries(t *testing.T) { onFakeClock(t, testPipelineOfDeliveries) }

func testPipelineOfDeliveries(t *testing.T) {
	g, c, keys := smallRig(t, 1, level.RepliesFit)
	addSized(c, keys, 12, 500<<10)
	g.cl.hold(0, true)
	c.send(strings.Split(strings.Repeat("XREADGROUP GROUP g c COUNT 1 STREAMS "+keys[0]+" >\n", 12), "\n")[:12]...)
	c.unanswered("the first read", time.Second)
	g.underWay(1)
	g.cl.hold(0, false)
	for range 12 {
		if n, _ := protocol.ReadTaken(c.reply()); n != 1 {
			t.Fatalf("a reply has %d entries", n)
		}
	}
}

// An XCLAIM in steps ends when its reply is full, and claims only what it answers.
func TestClaimEndsWithItsReply(t *testing.T) { onFakeClock(t, testClaimEndsWithItsReply) }

func testClaimEndsWithItsReply(t *testing.T) {
	_, c, keys := smallRig(t, 1, level.RepliesFit)
	addSized(c, keys, 10, 500<<10)
	for range 10 {
		c.send("XREADGROUP GROUP g a COUNT 1 STREAMS " + keys[0] + " >")
		c.reply()
	}
	c.send("XCLAIM " + keys[0] + " g b 0 1 2 3 4 5 6 7 8 9 10")
	if n := len(c.reply().Elems); n != 4 {
		t.Errorf("the reply has %d entries", n)
	}
	c.want("XPENDING "+keys[0]+" g", `[:10, "1-0", "10-0", [["a", "6"], ["b", "4"]]]`)
}

// An entry above a limit that was set still reaches its readers.
func TestEntryAboveOutputLimit(t *testing.T) { onFakeClock(t, testEntryAboveOutputLimit) }

func testEntryAboveOutputLimit(t *testing.T) {
	g, c, keys := smallRig(t, 1, level.RepliesFit)
	addSized(c, keys, 3, 50<<10)
	set, _ := parseOutputLimits("normal 20kb 0 0")
	set(g.r.settings)
	for _, line := range []string{
		"XREAD STREAMS $ 0", "XREADGROUP GROUP g a COUNT 1 STREAMS $ >", "XREADGROUP GROUP g a COUNT 1 BLOCK 1 STREAMS $ >",
		"XREADGROUP GROUP g a STREAMS $ 0", "XAUTOCLAIM $ g b 0 0", "XCLAIM $ g a 0 1 2 3",
	} {
		c.send(strings.Replace(line, "$", keys[0], 1))
		if n := len(show(c.reply())); n < 50<<10 {
			t.Errorf("%s answers %d bytes", line, n)
		}
	}
	c.send("MULTI", "XREADGROUP GROUP g a STREAMS "+keys[0]+" >", "EXEC")
	c.recvAll("+OK", "+QUEUED")
	c.reply()
	c.send("MULTI", "XREAD STREAMS "+keys[0]+" 0", "EXEC")
	c.recvAll("+OK", "+QUEUED")
	c.reply()
	c.want("XREAD _ROOM 5 STREAMS "+keys[0]+" 0", "-ERR syntax error")
}

// An answer that arrives while other clients hold the memory is cut, and its client is not closed.
func TestXReadWhileMemoryIsScarce(t *testing.T) { onFakeClock(t, testXReadWhileMemoryIsScarce) }

func testXReadWhileMemoryIsScarce(t *testing.T) {
	for _, hello := range []string{"HELLO 2", "HELLO 3"} {
		g, c, keys := smallRig(t, 1, level.RepliesFit)
		keys = append(keys, g.cl.key(0, 1))
		addSized(c, keys, 10, 100<<10)
		c.do(hello)
		g.cl.hold(0, true)
		c.send("XREAD STREAMS " + strings.Join(keys, " ") + " 0 0")
		g.underWay(1)
		var others account.Share
		others.Set(g.r.budget.account, 3<<20)
		g.cl.hold(0, false)
		if n, _ := protocol.ReadTaken(c.reply()); n != 6 {
			t.Errorf("%s: the reply has %d entries", hello, n)
		}
		others.Set(g.r.budget.account, 0)
		c.want("PING", "+PONG")
	}
}
