package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"millrace/admin"
	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router"
	"millrace/router/courier"
	"millrace/router/fanout"
	"millrace/router/fanout/fanouttest"
	"millrace/state"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// cluster is a site with any number of shards, which can have partitioned streams.
type cluster struct {
	*fanouttest.Cluster
	t     *testing.T
	mu    sync.Mutex // held by the workers of a round
	level uint8
}

func newCluster(t *testing.T, shards int, nowMS int64) *cluster {
	return &cluster{Cluster: fanouttest.New(t, shards, nowMS), t: t, level: level.Seven}
}

// send runs commands as one call in the shard of a slot.
func (c *cluster) send(slot uint16, kind call.Kind, commands ...[]string) resp.Value {
	c.mu.Lock()
	defer c.mu.Unlock()
	one := fanout.Call{Kind: kind, Multi: len(commands) > 1, Proto: 3}
	one.Shard, _ = c.ShardOf(slot)
	for _, words := range commands {
		var argv [][]byte
		for _, w := range words {
			argv = append(argv, []byte(w))
		}
		one.Cmds = append(one.Cmds, argv)
	}
	v, _, _ := resp.ParseValue(c.Do([]fanout.Call{one})[0].Reply)
	return v
}

func (c *cluster) feed(_ context.Context, result any, words ...string) error {
	slot := kv.Slot([]byte(words[1]))
	switch words[0] {
	case "HEADS":
		cursor, _ := strconv.ParseUint(words[1], 10, 64)
		slot = protocol.CursorSlot(cursor)
	case "CLOSE":
		c.mu.Lock()
		defer c.mu.Unlock()
		end, err := router.CloseStream(c, []byte(words[1]))
		*result.(*protocol.FeedEnd) = end
		return err
	}
	v := c.send(slot, call.Read, question(words, c.level))
	if v.IsErr() {
		return admin.Refusal(v.Str)
	}
	return protocol.DecodeFeed(v.Str, result)
}

func (c *cluster) ok(v resp.Value) resp.Value {
	c.t.Helper()
	if v.IsErr() {
		c.t.Fatal(v)
	}
	return v
}

// everywhere runs a command in all shards.
func (c *cluster) everywhere(line string) {
	c.t.Helper()
	for _, s := range c.Shards {
		c.ok(c.send(s.First, call.Write, strings.Fields(line)))
	}
}

// change makes a change of a partitioned stream.
func (c *cluster) change(name, words string) {
	c.t.Helper()
	v, err := courier.Finish(c, c.Run("_XCHANGE "+name+" "+words))
	if c.ok(v); err != nil {
		c.t.Fatal(err)
	}
}

// layout returns that of a stream, or one without partitions.
func (c *cluster) layout(name string) *partition.Layout {
	if v := c.Run("_XLAYOUT " + name); len(v.Elems) > 0 {
		l, _ := partition.DecodeLayout(v.Elems[0].Str)
		return l
	}
	return &partition.Layout{Name: []byte(name)}
}

// grow creates a stream that is partitioned by k, or scales it.
func (c *cluster) grow(name string, n int) {
	c.t.Helper()
	l := c.layout(name)
	words := fmt.Sprint("SCALE ", n, " ", l.Version)
	if l.Len() == 0 {
		words = "CREATE k"
	}
	c.change(name, words+" "+strings.Join(saltWords(&partition.Layout{Salts: partition.Place(l.Name, l.Salts, n, c.Slots())}, n), " "))
}

// add appends an entry for each of the keys from 0 to n-1, and returns their IDs.
func (c *cluster) add(name string, n int) (ids []streamid.ID) {
	c.t.Helper()
	l := c.layout(name)
	for key := range n {
		v := c.ok(c.RunWords(l.For(l.OfKey(fmt.Append(nil, key)), fanouttest.Words(fmt.Sprint("XADD _ * k ", key)), 1)))
		id, _ := protocol.ParseReadID(v.Str)
		ids = append(ids, id)
		c.Sleep(0)
	}
	return ids
}

// each runs a command on all partitions, with their names in place of the word #.
func (c *cluster) each(name, line string) (replies []resp.Value) {
	c.t.Helper()
	l := c.layout(name)
	for p := range l.Len() {
		replies = append(replies, c.ok(c.Run(strings.Replace(line, "#", string(l.NameOf(p)), 1))))
	}
	return replies
}

// settle does the work that is due, and delivers the releases.
func (c *cluster) settle() {
	c.t.Helper()
	for range 3 {
		c.RunDue()
		for i := range c.Shards {
			if err := courier.Sweep(c, uint32(i)); err != nil {
				c.t.Fatal(err)
			}
		}
	}
}

// consume reads and acknowledges all that a group delivers, and returns the IDs for each key.
func (c *cluster) consume(name, group string) map[string][]streamid.ID {
	c.t.Helper()
	got, l := make(map[string][]streamid.ID), c.layout(name)
	for more := true; more; {
		more = false
		c.settle()
		for p := l.Len() - 1; p >= 0; p-- { // the children first
			v := c.ok(c.Run(fmt.Sprintf("XREADGROUP GROUP %s c COUNT 3 STREAMS %s >", group, l.NameOf(p))))
			for i := 0; !v.IsNull() && i < len(v.Elems[1].Elems); i++ {
				e := v.Elems[1].Elems[i].Elems
				id, _ := protocol.ParseReadID(e[0].Str)
				got[string(e[1].Elems[1].Str)], more = append(got[string(e[1].Elems[1].Str)], id), true
				c.Run(fmt.Sprintf("XACK %s %s %v", l.NameOf(p), group, id))
			}
		}
	}
	return got
}

// describe returns all that a mirror copies of a partitioned stream.
func (c *cluster) describe(name string) string {
	root, _ := Feed(c.feed).head(c.t.Context(), []byte(name))
	if !root.IsRoot() {
		return "no root"
	}
	l := root.Part.Layout
	text := fmt.Sprintf("%s %v %v v%d %s source=%s\n", l.Field, l.Salts, l.Earlier, l.Version, root.Part.Options, root.Part.Source)
	for _, g := range root.Groups {
		text += fmt.Sprintf("%s %s %s\n", g.Name, g.Ordered, g.Options)
	}
	for p, entries := range c.each(name, "XRANGE # - +") {
		h, _ := Feed(c.feed).head(c.t.Context(), l.NameOf(p))
		text += fmt.Sprint(h.Part.Cuts, h.Last, h.Added, entries)
		for _, g := range h.Groups {
			text += fmt.Sprintf(" %s=%v", g.Name, minID(g.Done, h.Last))
		}
		text += "\n"
	}
	return text + fmt.Sprint(c.readable(name))
}

func (c *cluster) readable(name string) streamid.ID {
	end, _ := router.CloseStream(c, []byte(name))
	return end.Readable
}

// check runs the check of the stored state.
func (c *cluster) check() {
	c.t.Helper()
	for _, s := range c.Shards {
		c.View(func(r kv.Reader) error { return state.Check(r, s.First, s.Last) })
	}
}

// follower is a mirror of the names that begin with "s", whose rounds a test runs by hand.
type follower struct {
	from, to *cluster
	memories []memory
	counts   sourceCounts
	last     []*round
	onWrite  func() // runs before each write
}

func follow(from, to *cluster) *follower {
	to.t.Helper()
	to.everywhere("_MIRROR m following s host:1 c" + map[bool]string{true: " TAGGED"}[to.level >= level.Three])
	return &follower{from: from, to: to, memories: make([]memory, len(to.Shards)), last: make([]*round, len(to.Shards))}
}

func (f *follower) target() *Target {
	return &Target{
		Feed: f.to.feed, Level: func() uint8 { return f.to.level },
		CopyLag: func(context.Context, string) (time.Duration, bool) { return 0, true },
		Note: func(_ context.Context, shard uint32, words ...string) error {
			return refusalIn([]resp.Value{f.to.send(f.to.Shards[shard].First, call.Write, words)})
		},
		Write: func(_ context.Context, key string, commands [][]string) ([]resp.Value, error) {
			if f.onWrite != nil {
				f.onWrite()
			}
			v := f.to.send(kv.Slot([]byte(key)), call.Write, commands...)
			if len(commands) == 1 {
				return []resp.Value{v}, nil
			}
			return v.Elems, refusalIn([]resp.Value{v})
		},
		Finish: func(_ context.Context, reply resp.Value) (resp.Value, error) {
			f.to.mu.Lock()
			defer f.to.mu.Unlock()
			return courier.Finish(f.to, reply)
		},
	}
}

// round runs a round in one shard.
func (f *follower) round(shard int) *round {
	s := f.to.Shards[shard]
	var all []protocol.Mirror
	if err := json.Unmarshal(f.to.send(s.First, call.Read, []string{"_MIRRORS"}).Str, &all); err != nil {
		f.to.t.Fatal(err)
	}
	part := Part{Mirror: all[0], Shard: uint32(shard), First: s.First, Last: s.Last}
	if last := f.last[shard]; last != nil && last.part.Epoch != part.Epoch { // as in Puller.follow
		f.memories[shard] = memory{}
	}
	f.last[shard] = &round{Target: f.target(), memory: &f.memories[shard], source: f.from.feed, part: part, covered: part.Covers, counts: &f.counts}
	f.last[shard].run(f.to.t.Context())
	return f.last[shard]
}

// catchUp runs rounds until the lag says that all is copied. Then both sides must have the same partitioned streams.
func (f *follower) catchUp(names ...string) {
	t := f.to.t
	t.Helper()
	for began, i, equal := time.Now(), 0, false; !equal; i++ {
		equal = true
		for shard := range f.last {
			r := f.round(shard)
			failed := r.err != nil && !errors.Is(r.err, errSetback)
			if equal = equal && !r.equal.Before(began); failed || i == 60 && !equal {
				t.Fatalf("shard %d does not catch up: %v, %v, waits: %v", shard, r.err, r.groupsErr, r.waits)
			}
		}
	}
	for _, name := range names {
		if got, want := f.to.describe(name), f.from.describe(name); got != want {
			t.Fatalf("the copy of %s is\n%s\nand its source\n%s", name, got, want)
		}
	}
	f.to.check()
}

func (f *follower) verify() string {
	verdicts := make(map[string]string)
	v := verifier{target: f.to.feed, source: f.from.feed, report: func(verdict, name string) { verdicts[name] += verdict }}
	if err := v.run(f.to.t.Context(), "s"); err != nil {
		f.to.t.Fatal(err)
	}
	return fmt.Sprint(verdicts)
}
