// Package fanouttest is a cluster for tests: real state machines in memory, without Raft, goroutines or a clock.
package fanouttest

import (
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/state"
)

// Shard is one shard of a Cluster. Its number is its index.
type Shard struct {
	partition.Slots
	State *state.State
	NowMS int64 // a test may move it forward
}

// Cluster implements fanout.Cluster. It runs the calls of a round one after another.
type Cluster struct {
	Shards []*Shard
	// Intercept, unless it is nil, makes each call in place of Do. run executes the call. So a test can refuse a
	// call, lose its reply, repeat it later, or do something else first.
	Intercept func(c fanout.Call, run func() call.Result) call.Result

	t  testing.TB
	db *pebble.DB
}

// New returns a cluster of n shards whose clocks show nowMS.
func New(t testing.TB, n int, nowMS int64) *Cluster {
	t.Helper()
	db, err := pebble.Open("", &pebble.Options{FS: vfs.NewMem(), Logger: quiet{t}})
	c := &Cluster{t: t, db: db}
	c.check(err)
	t.Cleanup(func() { c.check(db.Close()) })
	for i := range n {
		first, last := uint16(i*kv.Slots/n), uint16((i+1)*kv.Slots/n-1)
		c.Shards = append(c.Shards, &Shard{partition.Slots{First: first, Last: last}, state.New(first, last), nowMS})
	}
	return c
}

type quiet struct{ testing.TB }

func (quiet) Infof(string, ...any) {}

func (c *Cluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// DB returns the database that all shards share.
func (c *Cluster) DB() *pebble.DB { return c.db }

// Slots returns the slots of the shards, for partition.Place.
func (c *Cluster) Slots() (all []partition.Slots) {
	for _, s := range c.Shards {
		all = append(all, s.Slots)
	}
	return all
}

// ShardOf implements fanout.Cluster.
func (c *Cluster) ShardOf(slot uint16) (uint32, bool) {
	for i, s := range c.Shards {
		if s.First <= slot && slot <= s.Last {
			return uint32(i), true
		}
	}
	return 0, false
}

// Sleep implements fanout.Cluster. It moves all clocks.
func (c *Cluster) Sleep(d time.Duration) bool {
	for _, s := range c.Shards {
		s.NowMS += max(d.Milliseconds(), 1)
	}
	return true
}

// Do implements fanout.Cluster.
func (c *Cluster) Do(calls []fanout.Call) []call.Result {
	results := make([]call.Result, len(calls))
	for i, one := range calls {
		run := func() call.Result { return c.run(one) }
		if c.Intercept != nil {
			results[i] = c.Intercept(one, run)
		} else {
			results[i] = run()
		}
	}
	return results
}

// Run runs one command, whose words are separated by blanks, on the shard of its first key. Intercept does not see it.
func (c *Cluster) Run(line string) resp.Value {
	c.t.Helper()
	return c.RunWords(Words(line))
}

// RunWords is Run for any words.
func (c *Cluster) RunWords(argv [][]byte) resp.Value {
	c.t.Helper()
	shard, _ := c.ShardOf(kv.Slot(c.Shards[0].State.Key(argv)))
	v, _, err := resp.ParseValue(c.run(fanout.Call{Shard: shard, Kind: call.Write, Cmds: [][][]byte{argv}, Proto: 3}).Reply)
	c.check(err)
	return v
}

// Words splits a line at its blanks.
func Words(line string) (argv [][]byte) {
	for w := range strings.FieldsSeq(line) {
		argv = append(argv, []byte(w))
	}
	return argv
}

// RunDue does the work of all shards that is due, as their leaders would.
func (c *Cluster) RunDue() {
	c.t.Helper()
	for i, s := range c.Shards {
		for {
			var argv [][]byte
			c.View(func(v kv.Reader) (err error) {
				argv, _, err = s.State.Due(v, s.NowMS)
				return err
			})
			if argv == nil {
				break
			}
			c.run(fanout.Call{Shard: uint32(i), Kind: call.Write, Cmds: [][][]byte{argv}, Proto: 2})
		}
	}
}

// Split splits a shard before slot at. It keeps the lower slots, and a new last shard gets the others.
func (c *Cluster) Split(shard int, at uint16) {
	c.t.Helper()
	s, b := c.Shards[shard], c.db.NewIndexedBatch()
	defer b.Close()
	c.check(s.State.Split(pebblekv.NewBatch(b), at))
	c.check(b.Commit(pebble.NoSync))
	c.Shards = append(c.Shards, &Shard{partition.Slots{First: at, Last: s.Last}, state.New(at, s.Last), s.NowMS})
	s.Last, s.State = at-1, state.New(s.First, at-1)
}

// RaiseCutTime does what a record does whose cause is ms, and too far ahead for the shard's clock.
func (c *Cluster) RaiseCutTime(shard uint32, ms int64) {
	c.t.Helper()
	b := c.db.NewIndexedBatch()
	defer b.Close()
	c.check(c.Shards[shard].State.RaiseCutTime(pebblekv.NewBatch(b), ms))
	c.check(b.Commit(pebble.NoSync))
}

// View calls f with the stored state of all shards, and fails the test if f fails.
func (c *Cluster) View(f func(kv.Reader) error) {
	c.t.Helper()
	b := c.db.NewIndexedBatch()
	defer b.Close()
	c.check(f(pebblekv.NewBatch(b)))
}

func (c *Cluster) run(one fanout.Call) call.Result {
	c.t.Helper()
	s, b := c.Shards[one.Shard], c.db.NewIndexedBatch()
	defer b.Close()
	batch, do := pebblekv.NewBatch(b), s.State.Read
	if one.Kind == call.Write {
		do = func(_ kv.Reader, nowMS int64, cmds [][][]byte) ([]resp.Value, *resp.Value, error) {
			return s.State.Apply(batch, nowMS, cmds)
		}
	}
	replies, refusal, err := do(batch, s.NowMS, one.Cmds)
	c.check(err)
	reply := resp.Array(replies...)
	switch {
	case refusal != nil:
		reply = *refusal
	case !one.Multi:
		reply = replies[0]
	}
	res := call.Result{Reply: resp.Encode(reply, int(one.Proto))}
	if one.Kind == call.Write {
		c.check(s.State.Flush(batch))
		c.check(b.Commit(pebble.NoSync))
		s.State.Committed()
		s.State.Touched()
	}
	return res
}
