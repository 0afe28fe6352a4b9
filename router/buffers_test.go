package router

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"millrace/internal/base/account"
	"millrace/internal/base/level"
	"millrace/internal/base/replybuf"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/stream/protocol"
)

// buffering is a backend that answers in reused buffers, as a shard does.
type buffering struct {
	*cluster
	takers atomic.Int64 // calls that have asked for a buffer
}

func (b *buffering) Submit(node string, calls ...*call.Call) {
	for _, c := range calls {
		if _, ok := c.Tag.(replybuf.Taker); ok {
			b.takers.Add(1)
		}
		inner := *c
		inner.Done = func(res call.Result) {
			res.Reply = inBuffer(c.Tag, res.Reply)
			c.Done(res)
			overwriteFree(len(res.Reply))
		}
		b.cluster.Submit(node, &inner)
	}
}

// inBuffer returns a copy of reply, as a shard makes it for the call with that tag.
func inBuffer(tag any, reply []byte) []byte {
	var b replybuf.Builder
	list, _ := b.Grow(nil, len(reply), 0)
	return b.Encode(tag, resp.Raw(append(list, reply...)), 2)
}

// taken is a replybuf.Taker that collects its buffers.
type taken []*replybuf.Buffer

func (t *taken) Take(b *replybuf.Buffer) { *t = append(*t, b) }

// overwriteFree fills some free buffers for n bytes with rubbish, so that a reply whose hold has ended too early shows.
func overwriteFree(n int) {
	var all taken
	for range 8 {
		inBuffer(&all, bytes.Repeat([]byte("!"), n))
	}
	for _, b := range all {
		b.Release()
	}
}

type carrier struct{ *buffering }

func (carrier) KeepsNoReplies() {}

// Each client gets its own data, although buffers are reused, and other clients read late or leave without their replies.
func TestReusedBuffers(t *testing.T) { onFakeClock(t, testReusedBuffers) }

func testReusedBuffers(t *testing.T) {
	const clients, keys, rounds = 4, 6, 20
	backend := &buffering{cluster: newCluster(t, 3)}
	g := startRig(t, backend.cluster, 0, func(c *Config) { c.Backend = carrier{backend} })
	key := func(client, i int) string { return fmt.Sprintf("{%d}%d-%d", i/2, client, i) } // pairs share a call
	value := func(client, i int) string { return strings.Repeat(string(rune('A'+client*keys+i)), 9000) }
	var all sync.WaitGroup
	for n := range clients {
		c := g.dial()
		var reads []string
		for i := range keys {
			c.want("SET "+key(n, i)+" "+value(n, i), "+OK")
			reads = append(reads, "GET "+key(n, i))
		}
		joins := n%2 == 1 // a joined reply keeps the buffers of its calls from being reused
		if joins {
			reads = append(reads, "MGET "+key(n, 0)+" "+key(n, keys-1))
		}
		check := func(c *client) {
			for i := range keys {
				if v, err := c.read(); err != nil || string(v.Str) != value(n, i) {
					t.Errorf("client %d, key %d: got %.20q, %v", n, i, v.Str, err)
				}
			}
			if !joins {
				return
			}
			v, err := c.read()
			if err != nil || len(v.Elems) != 2 || !bytes.Equal(v.Elems[1].Str, []byte(value(n, keys-1))) {
				t.Errorf("client %d, MGET: got %.40s, %v", n, show(v), err)
			}
		}
		late, leaver := g.dial(), g.dial()
		all.Go(func() {
			for range rounds {
				late.send(reads...)
				leaver.send(reads...)
			}
			leaver.nc.Close()
			for range rounds {
				c.send(reads...)
				check(c)
			}
			for range rounds {
				check(late)
			}
		})
	}
	all.Wait()
	if backend.takers.Load() == 0 {
		t.Error("no call has asked for a buffer")
	}
	g.wantNoHolds(t)
}

func (g *rig) wantNoHolds(t *testing.T) {
	for _, c := range g.r.clients() {
		c.pipe.locked(func() {
			if n := len(c.pipe.buffers); n > 0 && c.pipe.head == nil {
				t.Errorf("an idle client holds %d buffers", n)
			}
		})
	}
}

// The same holds for entries that a blocking read has found, and for those that are merged from shards or partitions.
func TestReusedPages(t *testing.T) { onFakeClock(t, testReusedPages) }

func testReusedPages(t *testing.T) {
	const clients, entries, rounds = 3, 12, 10
	backend := &buffering{cluster: newCluster(t, 3)}
	g := startRig(t, backend.cluster, 0, func(c *Config) { c.Backend = carrier{backend} })
	var all sync.WaitGroup
	for n := range clients {
		c, own := g.dial(), strings.NewReplacer("#", fmt.Sprint(n))
		value := strings.Repeat(string(rune('A'+n)), 5000)
		c.want(own.Replace("XPART CREATE p# 6 BY k"), "+OK")
		for i := range entries {
			for _, name := range []string{"p#", "{a}#", "{b}#", "{c}#"} {
				c.do(fmt.Sprintf("XADD %s * k %d v %s", own.Replace(name), i, value))
			}
		}
		reads := []struct {
			line    string
			streams int
		}{
			{"XREAD BLOCK 0 STREAMS {a}# 0", 1},
			{"XREAD STREAMS {a}# {b}# {c}# 0 0 0", 3},
			{"XREAD BLOCK 0 STREAMS {a}# {b}# {c}# 0 0 0", 3},
			{"XRANGE p# - +", 1},
			{"XREVRANGE p# + -", 1},
			{"XREAD STREAMS p# 0", 1},
			{"XREAD BLOCK 0 STREAMS {a}# p# {b}# 0 0 0", 3},
		}
		for _, r := range reads {
			before := backend.takers.Load()
			if c.do(own.Replace(r.line)); backend.takers.Load() == before {
				t.Errorf("%s has not asked for a buffer", r.line)
			}
		}
		leaver := g.dial()
		all.Go(func() {
			for _, r := range reads {
				leaver.send(own.Replace(r.line))
			}
			leaver.nc.Close()
			for i := range rounds * len(reads) {
				r := reads[i%len(reads)]
				c.send(own.Replace(r.line))
				v, err := c.read()
				if got := bytes.Count(resp.Encode(v, 2), []byte(value)); err != nil || got != r.streams*entries {
					t.Errorf("client %d, %s: got %d of its values, %v", n, r.line, got, err)
				}
			}
		})
	}
	all.Wait()
	g.wantNoHolds(t)
}

// A backend of another program may keep the replies that pass through it.
func TestNoBuffersForOtherBackends(t *testing.T) { onFakeClock(t, testNoBuffersForOtherBackends) }

func testNoBuffersForOtherBackends(t *testing.T) {
	backend := &buffering{cluster: newCluster(t, 1)}
	c := startRig(t, backend.cluster, 0, func(c *Config) { c.Backend = backend }).dial()
	c.do("GET k")
	if backend.takers.Load() > 0 {
		t.Error("a call has asked for a buffer")
	}
}

// Of the writes, only a group's read of new entries asks for a buffer.
func TestGroupReadsInBuffers(t *testing.T) { onFakeClock(t, testGroupReadsInBuffers) }

func testGroupReadsInBuffers(t *testing.T) {
	backend := &buffering{cluster: newCluster(t, 1)}
	c := startRig(t, backend.cluster, 0, func(c *Config) { c.Backend = carrier{backend} }).dial()
	c.want("XGROUP CREATE s g 0 MKSTREAM", "+OK")
	values := []string{strings.Repeat("a", 9000), strings.Repeat("b", 9000)}
	for _, value := range values {
		c.do("XADD s * f " + value)
	}
	if n := backend.takers.Load(); n > 0 {
		t.Errorf("%d other writes have asked for a buffer", n)
	}
	const read = "XREADGROUP GROUP g c COUNT 1 STREAMS s >"
	c.send(read, read)
	for _, value := range values {
		if v, err := c.read(); err != nil || !bytes.Contains(resp.Encode(v, 2), []byte(value)) {
			t.Errorf("got %.60s, %v", show(v), err)
		}
	}
	if backend.takers.Load() == 0 {
		t.Error("no XREADGROUP has asked for a buffer")
	}
}

// An answer that is cut for lack of memory does not keep its buffer, which is far larger than the rest that counts.
func TestCutAnswerHoldsNoBuffer(t *testing.T) { onFakeClock(t, testCutAnswerHoldsNoBuffer) }

func testCutAnswerHoldsNoBuffer(t *testing.T) {
	g, c, keys := smallRig(t, 1, level.RepliesFit)
	addSized(c, keys, 10, 100<<10)
	g.cl.hold(0, true)
	c.send("XREAD STREAMS " + keys[0] + " 0")
	g.underWay(1)
	var others account.Share
	others.Set(g.r.budget.account, 3<<20)
	defer others.Set(g.r.budget.account, 0)

	entry := resp.Array(resp.Bulk([]byte("1-0")), resp.Array(resp.Bulk([]byte("f")), resp.Bulk(make([]byte, 100<<10))))
	answer := resp.Encode(resp.Pairs(resp.Bulk([]byte(keys[0])), resp.Array(slices.Repeat([]resp.Value{entry}, 10)...)), 2)
	for _, conn := range g.r.clients() {
		p := conn.pipe
		p.locked(func() {
			if p.head == nil {
				return
			}
			j := &job{req: p.head, pipelined: true}
			j.Kind, j.Proto, j.Cmds = call.Read, 2, [][][]byte{bytes.Fields([]byte("XREAD STREAMS s 0"))}
			j.Complete(call.Result{Reply: answer})
			j.Hold(replybuf.Get(len(answer)))
			if len(j.res.Reply) >= len(answer) || len(p.buffers) > 0 {
				t.Errorf("%d of %d bytes are left, and %d buffers are held", len(j.res.Reply), len(answer), len(p.buffers))
			}
		})
	}
	if n, _ := protocol.ReadTaken(c.reply()); n != 6 {
		t.Errorf("the reply has %d entries", n)
	}
	g.cl.hold(0, false)
}
