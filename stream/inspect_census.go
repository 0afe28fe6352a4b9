package streams

import (
	"encoding/binary"
	"math"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/changes"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// The census asks a shard for its streams and groups in steps; see package node/internal/census. The rows are arrays:
//
//	stream: name, entries, bytes, added, time of the last ID, number of groups, [group …], scheduled entries,
//	        and of a root its layout, or with cold entries null, their bytes, their number and their segments
//	group:  name, last delivered ID, consumers, lag or -1, pending, idle ms of the first pending entry, dead letters ever made,
//	        the name of their stream or "", entries in that stream, and if the group is ordered, has limits or is in a partition:
//	        its ORDERED field or "", parked entries, 1 if it waits for its parent, hashes of its consumers,
//	        and with limits or a stopped position: its FAIR field or "", MAX-PENDING, the number and the ms of RATE, KEY-PENDING,
//	        the limit that holds it back or "",
//	        and from the index 19 on: missed entries, failures of its filter, groupstate.Facts, its lag-ms,
//	        the time until which new entries would land behind its position, the time of its last loss that has one or 0.
//	        Nulls stand for the parts that it lacks
//
// Heads and groups are decoded past the caches, which belong to the streams that clients use.

const (
	// censusStep is the number of records after which a step ends. The last group may add lagRecords, censusReleased and censusActive.
	// With twice as many, a step would be a large read, which waits behind those of clients.
	censusStep = 250
	// censusReleased bounds the pending entries without an owner that are passed in search of one with a time of delivery.
	censusReleased = 1000
	// Indexes in the row of a group.
	censusLagAt    = 3
	censusIdleAt   = 5
	censusHeldByAt = 18
	censusMissedAt = 19
)

// _CENSUSSTREAMS key [key …]: the rows of the first of these streams. A row may lack some of its groups. A
// partition has the number of its pending entries in place of its groups. A key that is no stream has null.
var censusStreams = keyspace.Command{
	Command: command.Command{
		Name: "_censusstreams", Arity: -2, Flags: command.ReadOnly | command.Internal, Group: "server", Level: level.Four,
		Summary: "Describes some streams with their groups.",
	},
	Run: withTx(runCensusStreams),
}

// _CENSUSGROUPS key from: some groups of a stream whose names are not below from.
var censusGroups = keyspace.Command{
	Command: command.Command{
		Name: "_censusgroups", Arity: 3, Flags: command.ReadOnly | command.Internal, Group: "server",
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Summary: "Describes some groups of a stream.",
	},
	Run: withTx(func(tx *Tx, argv [][]byte) (resp.Value, error) {
		c := censusWalk{tx: tx}
		h, err := c.stream(argv[1])
		if err != nil || h == nil {
			return resp.Array(), err
		}
		return c.groups(h, argv[2])
	}),
}

// censusWalk is one step of a census.
type censusWalk struct {
	tx   *Tx
	work int // records that were read; a long name counts as several
}

func (c *censusWalk) read(name []byte) { c.work += 1 + len(name)/256 }

func runCensusStreams(tx *Tx, argv [][]byte) (resp.Value, error) {
	c := censusWalk{tx: tx}
	var rows []resp.Value
	for len(rows) < len(argv)-1 && c.work < censusStep {
		row, err := c.row(argv[1+len(rows)])
		if err != nil {
			return resp.Value{}, err
		}
		rows = append(rows, row)
	}
	return resp.Array(rows...), nil
}

// row returns an element of the reply of _CENSUSSTREAMS.
func (c *censusWalk) row(name []byte) (resp.Value, error) {
	h, err := c.stream(name)
	if err != nil || h == nil {
		return resp.Null(), err
	}
	if h.isPartition() {
		n, err := c.pendingIn(h)
		return censusRow(h, countValue(n)), err
	}
	groups, err := c.groups(h, nil)
	row := censusRow(h, groups)
	if err != nil || !h.isRoot() {
		return row, err
	}
	l, err := c.tx.layout(h)
	if err != nil {
		return row, err
	}
	row.Elems = append(row.Elems, resp.Bulk(l.Append(nil)))
	return row, nil
}

// Describe implements keyspace.Counted.
func (h *Head) Describe(out *changes.Key) {
	switch {
	case h.isRoot():
		out.Kind = changes.Root
	case h.isPartition():
		out.Kind = changes.Partition
	default:
		out.Kind = changes.Stream
	}
	out.Bytes, out.Added, out.LastMS, out.Groups, out.Scheduled = h.estimatedBytes(), h.Added, h.Last.MS, h.GroupCount, h.sched.count
	if h.hasCold() {
		out.ColdEntries, out.ColdBytes, out.ColdSegments = h.tier.entries, h.tier.bytes, h.tier.segments
	}
}

// estimatedBytes returns about the size of all entries of h.
func (h *Head) estimatedBytes() uint64 {
	if h.hasCold() && h.measured() { // the newest entries say little about years of them
		return h.policy.sizes.bytes
	}
	return h.Tail.Bytes / max(h.Tail.Total, 1) * h.Length
}

func censusRow(h *Head, groups resp.Value) resp.Value {
	row := resp.Array(resp.BulkString(string(h.Name)), countValue(h.Length), countValue(h.estimatedBytes()),
		countValue(h.Added), countValue(h.Last.MS), countValue(h.GroupCount), groups, countValue(h.sched.count))
	if h.hasCold() {
		row.Elems = append(row.Elems, resp.Null(), countValue(h.tier.bytes), countValue(h.tier.entries), countValue(h.tier.segments))
	}
	return row
}

func countValue(n uint64) resp.Value { return resp.Int(int64(min(n, math.MaxInt64))) }

// stream returns the head at name, or nil if that is not a living stream.
func (c *censusWalk) stream(name []byte) (*Head, error) {
	c.read(name)
	if c.tx.state != nil { // in a record, the stream may only be in memory
		h, _, err := c.tx.stream(name)
		if err != nil || h == nil {
			return nil, err
		}
		return h, c.tx.WriteOut(&h.Key)
	}
	k, err := c.tx.ReadKey(name)
	if k == nil || k.Type != keyspace.TypeStream || c.tx.Lapsed(k) {
		return nil, err
	}
	return headOf(k), nil
}

// groups returns the rows of the groups of h from a name on: at least one, and more until the step ends.
func (c *censusWalk) groups(h *Head, from []byte) (resp.Value, error) {
	var rows []resp.Value
	err := c.eachGroup(h, from, func(g *group) (bool, error) {
		row, err := c.group(h, g)
		if err == nil {
			row.Elems, err = c.endRow(h, g, row.Elems)
		}
		rows = append(rows, row)
		return c.work < censusStep, err
	})
	return resp.Array(rows...), err
}

// endRow adds the elements from censusMissedAt on to the row of g. Earlier releases ignore the facts, so only a record, whose
// result must be the same on all replicas, needs a level for them.
func (c *censusWalk) endRow(h *Head, g *group, row []resp.Value) ([]resp.Value, error) {
	hasFacts := c.tx.state == nil || c.tx.Level >= level.GroupsHaveStates
	missed := g.missesNow(h).missed
	if missed == 0 && !hasFacts {
		return row, nil
	}
	row = append(row, make([]resp.Value, censusMissedAt-len(row))...)
	row = append(row, countValue(missed))
	if !hasFacts {
		return row, nil
	}
	facts, err := c.facts(h, g, row[censusLagAt].Int, row[censusIdleAt].Int, string(row[censusHeldByAt].Str))
	row = append(row, countValue(g.filterFailures()), facts.Value())
	hasAge := c.tx.state == nil || c.tx.Level >= level.LagHasAge
	if err != nil || !hasAge {
		return row, err
	}
	counter := lagCounter{tx: c.tx, h: h, left: lagRecords}
	ageMS, err := counter.ageMS(g)
	c.work += lagRecords - counter.left
	lostMS := g.misses.lostMS
	if lostMS > uint64(c.tx.NowMS) { // the shard's time has been reset since
		lostMS = 0
	}
	return append(row, ageMS, resp.Int(g.skipsUntilMS(h)), countValue(lostMS)), err
}

// eachGroup calls f with the groups of h from a name on, until it returns false or an error.
func (c *censusWalk) eachGroup(h *Head, from []byte, f func(*group) (bool, error)) error {
	if h.GroupCount == 0 {
		return nil
	}
	prefix := append(slices.Clip(h.Prefix), kindGroup)
	return c.tx.scanHot(slices.Concat(prefix, from), keyspace.After(prefix), func(key, value []byte) (bool, error) {
		g, err := decodeGroup(key[len(prefix):], value)
		if err != nil {
			return false, err
		}
		c.read(g.name)
		return f(g)
	})
}

func (c *censusWalk) group(h *Head, g *group) (resp.Value, error) {
	lag, err := c.lag(h, g)
	if err != nil {
		return resp.Value{}, err
	}
	idleMS, err := c.idleMS(h, g)
	if err != nil {
		return resp.Value{}, err
	}
	letters, dead := uint64(0), ""
	if g.retry != nil {
		letters, dead = g.retry.deadLetters, g.retry.deadLetter
	}
	depth, err := c.depth(h, dead)
	row := resp.Array(resp.Bulk(g.name), idValue(g.delivered), countValue(g.consumers), resp.Int(lag), countValue(g.pending), resp.Int(idleMS),
		countValue(letters), resp.BulkString(dead), countValue(depth))
	l := g.limits()
	if err != nil || !g.ordered() && !h.isPartition() && l.none() {
		return row, err
	}
	waits := int64(0)
	if g.waits() {
		waits = 1
	}
	hashes, err := c.consumerHashes(h, g)
	ordered, fair := string(g.orderedBy()), ""
	if g.fair() {
		ordered, fair = "", ordered
	}
	row.Elems = append(row.Elems, resp.BulkString(ordered), countValue(g.parked()), resp.Int(waits), resp.Bulk(hashes))
	if err != nil || !c.tx.showsHeldBy(g) && !g.order.stopped() {
		return row, err
	}
	held, err := c.tx.shownHeldBy(h, g)
	row.Elems = append(row.Elems, resp.BulkString(fair), countValue(l.maxPending), countValue(l.rate), countValue(l.periodMS),
		countValue(l.shownKeyPending()), resp.BulkString(held))
	return row, err
}

// idleMS returns the time since the first pending entry of g was last delivered, or 0 without one.
func (c *censusWalk) idleMS(h *Head, g *group) (ms int64, err error) {
	if g.pending == 0 {
		return 0, nil
	}
	err = c.tx.eachPending(h, g, ID{}, MaxID, func(_ ID, p pendingEntry) (bool, error) {
		c.work++
		if p.cid != 0 { // a released entry has no time of delivery
			ms = max(c.tx.NowMS-p.deliveredMS(), 1)
		}
		return ms == 0 && c.work < censusStep+censusReleased, nil
	})
	return ms, err
}

// depth returns the length of a group's stream of dead letters, which is in the group's own slot. dead is empty if there is none.
func (c *censusWalk) depth(of *Head, dead string) (uint64, error) {
	if dead == "" {
		return 0, nil
	}
	h, err := c.stream(of.beside(dead))
	if err != nil || h == nil {
		return 0, err
	}
	return h.Length, nil
}

// lag returns the number of entries after the position of g. Where XINFO GROUPS has no lag, the entries are counted. If they are
// too many, the result is -1.
func (c *censusWalk) lag(h *Head, g *group) (int64, error) {
	inside := !g.delivered.Less(h.First) && g.delivered.Less(h.LastEntry)
	if n, known := g.lag(h); inside && known && n > 0 && n <= int64(h.Length) { // XSETID and ENTRIESREAD can make it any number
		return n, nil
	}
	counter := lagCounter{tx: c.tx, h: h, left: lagRecords}
	n, exact, err := counter.count(g)
	if c.work += lagRecords - counter.left; !exact && !h.countsLags() {
		return -1, err
	}
	return n, err
}

// censusConsumers bounds the consumers of a group that the census tells apart in one partition.
const censusConsumers = 256

// _CENSUSPARTS from key [key …]: the number of keys that are finished, and the rows of the first partitions. A key that is no
// partition has a null row. If there is one row more than finished keys, its last groups are missing, and the next call
// begins with that key. from is the least name of a group in the first row.
var censusParts = keyspace.Command{
	Command: command.Command{
		Name: "_censusparts", Arity: -3, Flags: command.ReadOnly | command.Internal, Group: "server", Level: level.Three,
		Keys:    command.Keys{First: 2, Last: -1, Step: 1, Access: "RO"},
		Summary: "Describes some partitions of a stream.",
	},
	Run: withTx(runCensusParts),
}

func runCensusParts(tx *Tx, argv [][]byte) (resp.Value, error) {
	c, from, finished := censusWalk{tx: tx}, argv[1], int64(0)
	var rows []resp.Value
	for _, name := range argv[2:] {
		h, err := c.stream(name)
		if err != nil {
			return resp.Value{}, err
		}
		row, more := resp.Null(), false
		if h.isPartition() {
			groups, err := c.groups(h, from)
			if err != nil {
				return resp.Value{}, err
			}
			row, more = censusRow(h, groups), len(groups.Elems) > 0 && c.work >= censusStep
		}
		if rows, from = append(rows, row), nil; !more {
			finished++
		}
		if c.work >= censusStep {
			break
		}
	}
	return resp.Array(resp.Int(finished), resp.Array(rows...)), nil
}

// pendingIn returns the number of pending entries in all groups of the partition h.
func (c *censusWalk) pendingIn(h *Head) (n uint64, err error) {
	err = c.eachGroup(h, nil, func(g *group) (bool, error) {
		n += g.pending
		return true, nil
	})
	return n, err
}

// consumerHashes returns eight bytes for each of the first consumers of a partition's group. One consumer reads from
// many partitions, so their numbers cannot be added up.
func (c *censusWalk) consumerHashes(h *Head, g *group) (hashes []byte, err error) {
	if !h.isPartition() {
		return nil, nil
	}
	note := func(name []byte) { hashes = binary.BigEndian.AppendUint64(hashes, ConsumerHash(name)) }
	for _, member := range g.members {
		note(member.name)
	}
	if g.consumers == uint64(len(g.members)) {
		return hashes, nil
	}
	lo, end := appendGIDKey(nil, h.Prefix, kindConsumer, g.gid), c.work+censusConsumers
	err = c.tx.scanHot(lo, keyspace.After(lo), func(_, value []byte) (bool, error) {
		other, err := decodeConsumer(value)
		if err != nil {
			return false, err
		}
		note(other.name)
		c.read(other.name)
		return c.work < end, nil
	})
	return hashes, err
}
