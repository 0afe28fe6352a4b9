package census

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/internal/format/changes"
	"millrace/internal/format/groupstate"
	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/resp"
	"millrace/stream/protocol"
)

// The node that leads the root of a partitioned stream asks the leaders of its partitions, and makes one row of their
// answers. So each stream and group has its row and its series on one node, wherever its partitions are. It asks
// again only when the stamps of these leaders have moved; see changes.Stamps.

const (
	// askTimeout limits a question to a shard. After a failure, the count asks that shard no more.
	askTimeout = 2 * time.Second
	// maxAsked bounds the partitions in one question.
	maxAsked = 64
	// rootsAtOnce is the number of streams whose partitions are asked at the same time.
	rootsAtOnce = 8
)

// streamSum adds up the partitions of a stream.
type streamSum struct {
	admin.Stream
	groups map[admin.Text]*groupSum // those of the root
}

// groupSum adds up a group over the partitions.
type groupSum struct {
	*groupRow
	consumers map[uint64]struct{} // hashes of names
	behind    bool                // Position is that of a partition with a lag
	heldBy    string              // see protocol.SumHeldBy
}

// shardCursor is how far a count has come in the partitions that one shard has.
type shardCursor struct {
	shard uint32
	names []string // of the partitions that are not finished
	from  string   // the least name of a group that the first one has yet to tell; empty at its start
	reply resp.Value
	err   error
}

// partitionCount asks the leaders of partitions during one count.
type partitionCount struct {
	cfg    *Config
	stamps map[uint32]changes.Stamps // of the shards that were asked for them
	silent *sync.Map                 // its keys are the shards that have not answered, and are asked no more
	work   atomic.Int64
}

func newPartitionCount(cfg *Config, silent *sync.Map) *partitionCount {
	return &partitionCount{cfg: cfg, silent: silent, stamps: make(map[uint32]changes.Stamps)}
}

// stamp returns a number that changes when a partition of l changes, or one of the streams dead, whose partitions lie
// beside them. It returns zero if it cannot tell.
func (c *partitionCount) stamp(ctx context.Context, l *partition.Layout, dead []admin.Text) (sum uint64) {
	if c.cfg.Stamped == nil || !c.cfg.Stamped() {
		return 0
	}
	shards := c.cursors(l)
	unasked := slices.DeleteFunc(slices.Clone(shards), func(s *shardCursor) bool {
		_, asked := c.stamps[s.shard]
		_, silent := c.silent.Load(s.shard)
		return asked || silent
	})
	c.askAll(ctx, unasked, func(*shardCursor) op.Command { return op.CensusStamps() })
	for _, s := range unasked {
		c.stamps[s.shard] = s.reply.Str
	}
	for _, s := range shards {
		for _, root := range append(dead, admin.Text(l.Name)) {
			stamp, ok := c.stamps[s.shard].Of([]byte(root))
			if !ok {
				return 0
			}
			sum += stamp
		}
	}
	return sum
}

// addAll adds the numbers of their partitions to some roots and their groups. The stamps are older than these numbers,
// so a change in between causes another count.
func (c *partitionCount) addAll(ctx context.Context, roots []*countedStream) {
	var adding errgroup.Group
	adding.SetLimit(rootsAtOnce)
	for _, root := range roots {
		var dead []admin.Text
		for i := range root.groups {
			if name := root.groups[i].DeadStream; name != "" {
				dead = append(dead, name)
			}
		}
		root.stamp = c.stamp(ctx, root.layout, dead)
		adding.Go(func() error {
			c.add(ctx, root)
			return nil
		})
	}
	_ = adding.Wait() // none fails
}

// add is addAll for one root. It asks all shards at once, in rounds. Partitions that do not answer are noted in Uncounted.
func (c *partitionCount) add(ctx context.Context, root *countedStream) {
	sum := streamSum{Stream: root.Stream, groups: make(map[admin.Text]*groupSum)}
	sum.Partitions, sum.Uncounted = int32(root.layout.Len()), int32(root.layout.Holders())
	for i := range root.groups {
		g := &root.groups[i]
		g.Position, g.Lag = "0-0", 0
		g.LagMS = new(int64(0))
		g.facts = groupstate.Facts{NowMS: g.facts.NowMS}
		sum.groups[g.Name] = &groupSum{groupRow: g, consumers: make(map[uint64]struct{})}
	}
	c.work.Add(int64(root.layout.Holders() * (1 + len(root.groups))))
	over := func(s *shardCursor) bool {
		_, silent := c.silent.Load(s.shard)
		return len(s.names) == 0 || silent
	}
	for open := slices.DeleteFunc(c.cursors(root.layout), over); len(open) > 0; open = slices.DeleteFunc(open, over) {
		c.askAll(ctx, open, func(s *shardCursor) op.Command { return op.CensusParts(s.from, s.names[:min(len(s.names), maxAsked)]) })
		for _, s := range open {
			if s.err == nil {
				sum.take(s)
			}
		}
	}
	sum.Uncounted = min(sum.Uncounted, sum.Partitions) // an origin is not among the partitions
	root.Stream = sum.Stream
	if sum.Uncounted > 0 {
		root.stamp = 0
	}
	for _, g := range sum.groups {
		g.Partitions, g.Uncounted = sum.Partitions, sum.Uncounted
		if sum.Uncounted > 0 {
			g.LagMS = nil
		}
	}
}

// cursors divides the partitions of l by their shards.
func (c *partitionCount) cursors(l *partition.Layout) (all []*shardCursor) {
	of := make(map[uint32]*shardCursor)
	for p := range l.Holders() {
		name := l.NameOf(p)
		shard, ok := c.cfg.ShardOf(name)
		if !ok {
			continue
		}
		if of[shard] == nil {
			of[shard] = &shardCursor{shard: shard}
			all = append(all, of[shard])
		}
		of[shard].names = append(of[shard].names, string(name))
	}
	return all
}

// askAll gives each cursor the reply of its shard to a command, or an error.
func (c *partitionCount) askAll(ctx context.Context, open []*shardCursor, cmd func(*shardCursor) op.Command) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	c.work.Add(int64(len(open) * callWork))
	var wg sync.WaitGroup
	for _, s := range open {
		wg.Go(func() {
			s.reply, s.err = c.cfg.Ask(ctx, s.shard, cmd(s).Strings()...)
			if s.err != nil {
				c.silent.Store(s.shard, true)
			}
		})
	}
	wg.Wait()
}

// take adds the reply of a cursor, and moves the cursor on.
func (sum *streamSum) take(s *shardCursor) {
	finished := int(s.reply.Elems[0].Int)
	for i, row := range s.reply.Elems[1].Elems {
		begins := s.from == ""
		if s.from = ""; row.IsNull() {
			continue
		}
		part := parseStream(row)
		if begins {
			sum.Entries, sum.Bytes, sum.Added = sum.Entries+part.Entries, sum.Bytes+part.Bytes, sum.Added+part.Added
			sum.Scheduled, sum.LastMS = sum.Scheduled+part.Scheduled, max(sum.LastMS, part.LastMS)
			sum.ColdBytes += part.ColdBytes
		}
		for j := range part.groups {
			if g := sum.groups[part.groups[j].Name]; g != nil {
				g.add(&part.groups[j], consumerHashes(row, j))
			}
		}
		if i < finished {
			sum.Uncounted--
		} else {
			s.from = nameAfter(part.groups)
		}
	}
	s.names = s.names[finished:]
}

// maxConsumers bounds the consumers of a group that are told apart.
const maxConsumers = 1024

// add adds the group of one partition. The position is the least among the partitions with a lag, or else the greatest.
func (g *groupSum) add(part *groupRow, hashes []byte) {
	for ; len(hashes) >= 8 && len(g.consumers) < maxConsumers; hashes = hashes[8:] {
		g.consumers[binary.BigEndian.Uint64(hashes)] = struct{}{}
	}
	g.Consumers = max(g.Consumers, part.Consumers, int64(len(g.consumers)))
	switch order := admin.CompareIDs(part.Position, g.Position); {
	case part.Lag != 0 && (!g.behind || order < 0):
		g.Position, g.behind = part.Position, true
	case !g.behind && order > 0:
		g.Position = part.Position
	}
	if g.Lag == admin.UnknownLag || part.Lag == admin.UnknownLag {
		g.Lag = admin.UnknownLag
	} else {
		g.Lag += part.Lag
	}
	unknown := g.LagMS == nil || part.LagMS == nil
	if unknown {
		g.LagMS = nil
	} else if *part.LagMS > *g.LagMS {
		g.LagMS = part.LagMS
	}
	g.positions += part.positions
	g.Pending, g.Parked, g.WaitingPartitions = g.Pending+part.Pending, g.Parked+part.Parked, g.WaitingPartitions+part.WaitingPartitions
	g.DeadLetters, g.DeadDepth = g.DeadLetters+part.DeadLetters, g.DeadDepth+part.DeadDepth
	g.Missed += part.Missed
	g.FilterFailures += part.FilterFailures
	g.facts.Add(part.facts)
	g.OldestPendingMS = max(g.OldestPendingMS, part.OldestPendingMS)
	g.heldBy = protocol.SumHeldBy(g.heldBy, part.HeldBy)
	if g.HeldBy = g.heldBy; g.heldBy == protocol.HeldByNothing {
		g.HeldBy = ""
	}
}
