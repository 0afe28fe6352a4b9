package census

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"millrace/admin"
	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/resp"
)

// The node that leads the root of a partitioned stream asks the leaders of its partitions, and makes one row of their
// answers. So each stream and group has its row and its series on one node, wherever its partitions are.

const (
	// askTimeout limits a question to a shard. After a failure, the count asks that shard no more.
	askTimeout = time.Second
	// maxAsked bounds the partitions in one question.
	maxAsked = 64
)

// streamSum adds up the partitions of a stream.
type streamSum struct {
	admin.Stream
	groups map[admin.Text]*groupSum // those of the root
}

// groupSum adds up a group over the partitions.
type groupSum struct {
	*admin.Group
	consumers map[uint64]struct{} // hashes of names
	behind    bool                // Position is that of a partition with a lag
}

// shardCursor is how far a count has come in the partitions that one shard has.
type shardCursor struct {
	shard uint32
	names []string // of the partitions that are not finished
	from  string   // the least name of a group that the first one has yet to tell; empty at its start
	reply resp.Value
	err   error
}

// addPartitions adds the numbers of its partitions to a root and its groups. It asks all their shards at once, in rounds, and
// calls rest before each. Partitions that do not answer are noted in Uncounted.
func (c *Census) addPartitions(ctx context.Context, b *builder, root *countedStream, rest func()) {
	sum := streamSum{Stream: root.Stream, groups: make(map[admin.Text]*groupSum)}
	sum.Partitions, sum.Uncounted = int32(root.layout.Len()), int32(root.layout.Len())
	for i := range root.groups {
		g := &root.groups[i]
		g.Position, g.Lag = "0-0", 0
		sum.groups[g.Name] = &groupSum{Group: g, consumers: make(map[uint64]struct{})}
	}
	b.partitionRows += int64(root.layout.Len() * (1 + len(root.groups)))
	over := func(s *shardCursor) bool { return len(s.names) == 0 || b.silent[s.shard] }
	for open := slices.DeleteFunc(c.cursors(root.layout), over); len(open) > 0; open = slices.DeleteFunc(open, over) {
		rest()
		c.askAll(ctx, open)
		for _, s := range open {
			if s.err != nil {
				b.silent[s.shard] = true
				continue
			}
			sum.take(s)
		}
	}
	root.Stream = sum.Stream
	for _, g := range sum.groups {
		g.Partitions, g.Uncounted = sum.Partitions, sum.Uncounted
	}
}

// cursors divides the partitions of l by their shards.
func (c *Census) cursors(l *partition.Layout) (all []*shardCursor) {
	of := make(map[uint32]*shardCursor)
	for p := range l.Len() {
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

// askAll gives each cursor the next reply of its shard, or an error.
func (c *Census) askAll(ctx context.Context, open []*shardCursor) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, s := range open {
		words := op.CensusParts(s.from, s.names[:min(len(s.names), maxAsked)]).Strings()
		wg.Go(func() { s.reply, s.err = c.cfg.Ask(ctx, s.shard, words...) })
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
func (g *groupSum) add(part *admin.Group, hashes []byte) {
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
	g.Pending, g.Parked, g.WaitingPartitions = g.Pending+part.Pending, g.Parked+part.Parked, g.WaitingPartitions+part.WaitingPartitions
	g.DeadLetters, g.DeadDepth = g.DeadLetters+part.DeadLetters, g.DeadDepth+part.DeadDepth
	g.OldestPendingMS = max(g.OldestPendingMS, part.OldestPendingMS)
}
