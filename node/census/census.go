// Package census knows the streams and groups of the shards that a node leads. Lists, metrics and the
// console read its tables in memory, so that none of them walks the data.
//
// One goroutine counts the shards in small steps, every ten seconds at best, and works for at most
// an eightieth of the time. If the rows outgrow their memory, the quietest are left out, and the totals stay exact.
package census

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"millrace/admin"
	"millrace/internal/base/tick"
	"millrace/internal/format/op"
	"millrace/resp"
)

const (
	// interval is the least time between two counts that nobody has asked for.
	interval = 10 * time.Second
	// share is the part of the time that counting may take: one in so many.
	share = 80
	// burst is the working time that can be saved up, so that a small node is counted without a pause.
	burst = 200 * time.Millisecond
	// quickRows is the number of rows up to which Refresh counts anew, and refreshWait is how long it waits for that.
	quickRows   = 300
	refreshWait = time.Second
)

// Config connects a Census to its node.
type Config struct {
	// Led returns the data shards that the node leads.
	Led func() []uint32
	// Read runs a command on the node's replica of a shard.
	Read func(ctx context.Context, shard uint32, words ...string) (resp.Value, error)
	// ShardOf returns the shard of a key, and Ask runs a read on the leader of a shard. Only partitioned streams need them.
	ShardOf func(key []byte) (shard uint32, ok bool)
	Ask     func(ctx context.Context, shard uint32, words ...string) (resp.Value, error)
	// Bytes bounds the memory of all rows.
	Bytes int
}

// Census has a Table for each shard that the node leads. All methods are safe for concurrent use.
type Census struct {
	cfg    Config
	tables atomic.Pointer[map[uint32]*Table] // replaced as a whole
	asked  chan chan struct{}                // Run closes the inner channel after a count
	// paidUntil is when the pauses for all work so far end; see rest. Only Run changes it.
	paidUntil atomic.Pointer[time.Time]
}

// New returns a Census that counts once Run is called.
func New(cfg Config) *Census {
	c := &Census{cfg: cfg, asked: make(chan chan struct{})}
	c.tables.Store(&map[uint32]*Table{})
	c.paidUntil.Store(&time.Time{})
	return c
}

// Run counts until ctx ends, and returns nil.
func (c *Census) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case done := <-c.asked:
			c.count(ctx, 0)
			close(done)
		case <-time.After(tick.Until(time.Second)):
			c.count(ctx, interval)
		}
	}
}

// Refresh counts anew if the node has few names. So a person who has just made a stream finds it in the list.
//
// It returns at once if half of the saved working time is used up. Otherwise clients that ask for lists without a pause
// would wait for the pauses of the census, and hold up the node's other answers about the cluster.
func (c *Census) Refresh(ctx context.Context) {
	if t := Sum(c.Tables()); t.rows() > quickRows || time.Since(*c.paidUntil.Load()) < burst*share/2 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, refreshWait)
	defer cancel()
	done := make(chan struct{})
	select {
	case c.asked <- done:
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// Tables returns the last counts of the shards that the node leads now. A shard that was not counted yet is missing.
func (c *Census) Tables() map[uint32]*Table {
	all, led := *c.tables.Load(), make(map[uint32]*Table)
	for _, id := range c.cfg.Led() {
		if t := all[id]; t != nil {
			led[id] = t
		}
	}
	return led
}

// count counts the shards whose tables are older than age, and forgets those that the node does not lead any more.
func (c *Census) count(ctx context.Context, age time.Duration) {
	c.tables.Store(new(c.Tables()))
	led := c.cfg.Led()
	for _, id := range led {
		old := (*c.tables.Load())[id]
		if old != nil && time.Since(old.At) < age {
			continue
		}
		b := newBuilder(id, old, c.cfg.Bytes/(len(led)+1)) // one more table is under construction
		if c.walk(ctx, b) != nil {
			continue // the replica has stopped or is overloaded; the old table shows its age
		}
		tables := c.Tables()
		tables[id] = b.Table
		c.tables.Store(&tables)
	}
}

// walk hands all streams of a shard to b, and rests between the steps.
func (c *Census) walk(ctx context.Context, b *builder) error {
	began := time.Now()
	rest := func() {
		c.rest(ctx, time.Since(began), b.rows())
		began = time.Now()
	}
	step := func(cmd op.Command) (resp.Value, error) {
		rest()
		v, err := c.cfg.Read(ctx, b.shard, cmd.Strings()...)
		return v, cmp.Or(err, ctx.Err())
	}
	for cursor := int64(0); ; {
		v, err := step(op.Census(cursor))
		if err != nil {
			return err
		}
		p := parsePage(v)
		b.Names, b.Entries, b.Pending = b.Names+p.names, b.Entries+p.entries, b.Pending+p.pending
		b.Add(p.cold)
		for _, s := range p.streams {
			if err := c.add(ctx, b, &s, step, rest); err != nil {
				return err
			}
		}
		if cursor = p.next; cursor == 0 {
			b.markShared()
			rest()
			return nil
		}
	}
}

// stepFunc runs a command on the shard that is being counted.
type stepFunc func(op.Command) (resp.Value, error)

// eachGroup calls f with all groups of s. It asks step for those that did not fit into the page.
func eachGroup(s *countedStream, step stepFunc, f func(admin.Group)) error {
	left := s.Groups
	for groups := s.groups; len(groups) > 0; {
		for _, g := range groups {
			f(g)
		}
		if left -= int64(len(groups)); left <= 0 {
			break
		}
		v, err := step(op.CensusGroups(string(s.Name), nameAfter(groups)))
		if err != nil {
			return err
		}
		groups = parseGroups(v)
	}
	return nil
}

// add hands a stream and all its groups to b.
func (c *Census) add(ctx context.Context, b *builder, s *countedStream, step stepFunc, rest func()) error {
	if s.layout != nil {
		var groups []admin.Group // a partitioned stream has few
		if err := eachGroup(s, step, func(g admin.Group) { groups = append(groups, g) }); err != nil {
			return err
		}
		s.groups, s.Groups = groups, int64(len(groups))
		c.addPartitions(ctx, b, s, rest)
	}
	row := b.newRow(s.Stream)
	if err := eachGroup(s, step, func(g admin.Group) { b.addGroup(row, g) }); err != nil {
		return err
	}
	b.addStream(row)
	return nil
}

// rest pays for work with a pause that is share times as long: 2 ms of work cost 100 ms. Time without work is
// saved up, so that work of burst needs no pause.
//
// A step that took longer than 2 ms for each of the rows so far, or longer than half a burst, has waited for a
// processor. That wait is not paid for.
func (c *Census) rest(ctx context.Context, worked time.Duration, rows int64) {
	worked = min(worked, burst/2, time.Duration(rows+1)*2*time.Millisecond)
	paid := *c.paidUntil.Load()
	if saved := time.Now().Add(-burst * share); paid.Before(saved) {
		paid = saved
	}
	paid = paid.Add(worked * share)
	c.paidUntil.Store(&paid)
	if wait := time.Until(paid); wait > 0 {
		tick.Sleep(ctx, wait)
	}
}
