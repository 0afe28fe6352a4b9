package inspect

import (
	"encoding/binary"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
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
	// CensusStep is the number of records after which a step ends. The last group may add groups.LagRecords, censusReleased and censusActive.
	// With twice as many, a step would be a large read, which waits behind those of clients.
	CensusStep = 250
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
	Name: "_censusstreams", Arity: -2, Flags: command.ReadOnly | command.Internal, Group: "server", Level: level.KeyCensus,
	Summary: "Describes some streams with their groups.",
	Run:     store.WithTx(runCensusStreams),
}

func runCensusStreams(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	c := store.Walk{Tx: tx}
	var rows []resp.Value
	for len(rows) < len(argv)-1 && c.Work < CensusStep {
		row, err := streamRow(&c, argv[1+len(rows)])
		if err != nil {
			return resp.Value{}, err
		}
		rows = append(rows, row)
	}
	return resp.Array(rows...), nil
}

// _CENSUSGROUPS key from: some groups of a stream whose names are not below from.
var censusGroups = keyspace.Command{
	Name: "_censusgroups", Arity: 3, Flags: command.ReadOnly | command.Internal, Group: "server",
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
	Summary: "Describes some groups of a stream.",
	Run: store.WithTx(func(tx *store.Tx, argv [][]byte) (resp.Value, error) {
		c := store.Walk{Tx: tx}
		h, err := c.Stream(argv[1])
		if err != nil || h == nil {
			return resp.Array(), err
		}
		return walkGroups(&c, h, argv[2])
	}),
}

// _CENSUSPARTS from key [key …]: the number of keys that are finished, and the rows of the first partitions. A key that is no
// partition has a null row. If there is one row more than finished keys, its last groups are missing, and the next call
// begins with that key. from is the least name of a group in the first row.
var censusParts = keyspace.Command{
	Name: "_censusparts", Arity: -3, Flags: command.ReadOnly | command.Internal, Group: "server", Level: level.PartitionedStreams,
	Keys:    command.Keys{First: 2, Last: -1, Step: 1, Access: "RO"},
	Summary: "Describes some partitions of a stream.",
	Run:     store.WithTx(runCensusParts),
}

func runCensusParts(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	c, from, finished := store.Walk{Tx: tx}, argv[1], int64(0)
	var rows []resp.Value
	for _, name := range argv[2:] {
		h, err := c.Stream(name)
		if err != nil {
			return resp.Value{}, err
		}
		row, more := resp.Null(), false
		if h.IsPartition() {
			groups, err := walkGroups(&c, h, from)
			if err != nil {
				return resp.Value{}, err
			}
			row, more = censusRow(h, groups), len(groups.Elems) > 0 && c.Work >= CensusStep
		}
		if rows, from = append(rows, row), nil; !more {
			finished++
		}
		if c.Work >= CensusStep {
			break
		}
	}
	return resp.Array(resp.Int(finished), resp.Array(rows...)), nil
}

// streamRow returns an element of the reply of _CENSUSSTREAMS.
func streamRow(c *store.Walk, name []byte) (resp.Value, error) {
	h, err := c.Stream(name)
	if err != nil || h == nil {
		return resp.Null(), err
	}
	if h.IsPartition() {
		n, err := pendingIn(c, h)
		return censusRow(h, protocol.CountValue(n)), err
	}
	groups, err := walkGroups(c, h, nil)
	row := censusRow(h, groups)
	if err != nil || !h.IsRoot() {
		return row, err
	}
	l, err := c.Tx.LoadLayout(h)
	if err != nil {
		return row, err
	}
	row.Elems = append(row.Elems, resp.Bulk(l.Append(nil)))
	return row, nil
}

// censusRow returns the row of the stream h, with groups in the place of its groups.
func censusRow(h *store.Head, groups resp.Value) resp.Value {
	row := resp.Array(resp.BulkString(string(h.Name)), protocol.CountValue(h.Length), protocol.CountValue(h.EstimatedBytes()),
		protocol.CountValue(h.Added), protocol.CountValue(h.Last.MS), protocol.CountValue(h.GroupCount), groups, protocol.CountValue(h.Sched.Count))
	if h.HasCold() {
		row.Elems = append(row.Elems, resp.Null(), protocol.CountValue(h.Tier.Bytes), protocol.CountValue(h.Tier.Entries), protocol.CountValue(h.Tier.Segments))
	}
	return row
}

// pendingIn returns the number of pending entries in all groups of the partition h.
func pendingIn(c *store.Walk, h *store.Head) (n uint64, err error) {
	err = c.EachGroup(h, nil, func(g *store.Group) (bool, error) {
		n += g.Pending
		return true, nil
	})
	return n, err
}

// walkGroups returns the rows of the groups of h from a name on: at least one, and more until the step ends.
func walkGroups(c *store.Walk, h *store.Head, from []byte) (resp.Value, error) {
	var rows []resp.Value
	err := c.EachGroup(h, from, func(g *store.Group) (bool, error) {
		row, err := groupRow(c, h, g)
		if err == nil {
			row.Elems, err = endRow(c, h, g, row.Elems)
		}
		rows = append(rows, row)
		return c.Work < CensusStep, err
	})
	return resp.Array(rows...), err
}

// groupRow returns the row of g up to censusMissedAt.
func groupRow(c *store.Walk, h *store.Head, g *store.Group) (resp.Value, error) {
	lag, err := groupLag(c, h, g)
	if err != nil {
		return resp.Value{}, err
	}
	idleMS, err := firstIdleMS(c, h, g)
	if err != nil {
		return resp.Value{}, err
	}
	letters, dead := uint64(0), ""
	if g.Retry != nil {
		letters, dead = g.Retry.DeadLetters, g.Retry.DeadLetter
	}
	depth, err := deadLetterCount(c, h, dead)
	row := resp.Array(resp.Bulk(g.Name), entries.IDReply(g.Delivered), protocol.CountValue(g.Consumers), resp.Int(lag), protocol.CountValue(g.Pending), resp.Int(idleMS),
		protocol.CountValue(letters), resp.BulkString(dead), protocol.CountValue(depth))
	l := g.Limits()
	if err != nil || !g.Ordered() && !h.IsPartition() && l.None() {
		return row, err
	}
	waits := int64(0)
	if g.Waits() {
		waits = 1
	}
	hashes, err := consumerHashes(c, h, g)
	ordered, fair := string(g.OrderedBy()), ""
	if g.Fair() {
		ordered, fair = "", ordered
	}
	row.Elems = append(row.Elems, resp.BulkString(ordered), protocol.CountValue(g.Parked()), resp.Int(waits), resp.Bulk(hashes))
	if err != nil || !groups.ShowsHeldBy(c.Tx, g) && !g.Order.Stopped() {
		return row, err
	}
	held, err := groups.ShownHeldBy(c.Tx, h, g)
	row.Elems = append(row.Elems, resp.BulkString(fair), protocol.CountValue(l.MaxPending), protocol.CountValue(l.Rate), protocol.CountValue(l.PeriodMS),
		protocol.CountValue(l.ShownKeyPending()), resp.BulkString(held))
	return row, err
}

// endRow adds the elements from censusMissedAt on to the row of g. Earlier releases ignore the facts, so only a record, whose
// result must be the same on all replicas, needs a level for them.
func endRow(c *store.Walk, h *store.Head, g *store.Group, row []resp.Value) ([]resp.Value, error) {
	hasFacts := c.Tx.State == nil || c.Tx.Level >= level.GroupsHaveStates
	missed := g.MissesNow(h).Missed
	if missed == 0 && !hasFacts {
		return row, nil
	}
	row = append(row, make([]resp.Value, censusMissedAt-len(row))...)
	row = append(row, protocol.CountValue(missed))
	if !hasFacts {
		return row, nil
	}
	facts, err := groupFacts(c, h, g, row[censusLagAt].Int, row[censusIdleAt].Int, string(row[censusHeldByAt].Str))
	row = append(row, protocol.CountValue(filterFailures(g)), facts.Value())
	hasAge := c.Tx.State == nil || c.Tx.Level >= level.LagHasAge
	if err != nil || !hasAge {
		return row, err
	}
	counter := groups.LagCounter{Tx: c.Tx, H: h, Left: groups.LagRecords}
	ageMS, err := groups.LagAgeMS(&counter, g)
	c.Work += groups.LagRecords - counter.Left
	lostMS := g.Misses.LostMS
	if lostMS > uint64(c.Tx.NowMS) { // the shard's time has been reset since
		lostMS = 0
	}
	return append(row, ageMS, resp.Int(skipsUntilMS(g, h)), protocol.CountValue(lostMS)), err
}

// groupLag returns the number of entries after the position of g. Where XINFO GROUPS has no lag, the entries are counted. If they are
// too many, the result is -1.
func groupLag(c *store.Walk, h *store.Head, g *store.Group) (int64, error) {
	inside := !g.Delivered.Less(h.First) && g.Delivered.Less(h.LastEntry)
	if n, known := g.Lag(h); inside && known && n > 0 && n <= int64(h.Length) { // XSETID and ENTRIESREAD can make it any number
		return n, nil
	}
	counter := groups.LagCounter{Tx: c.Tx, H: h, Left: groups.LagRecords}
	n, exact, err := counter.Count(g)
	if c.Work += groups.LagRecords - counter.Left; !exact && !h.CountsLags() {
		return -1, err
	}
	return n, err
}

// firstIdleMS returns the time since the first pending entry of g was last delivered, or 0 without one.
func firstIdleMS(c *store.Walk, h *store.Head, g *store.Group) (ms int64, err error) {
	if g.Pending == 0 {
		return 0, nil
	}
	err = c.Tx.EachPending(h, g, streamid.ID{}, streamid.Max, func(_ streamid.ID, p store.PendingEntry) (bool, error) {
		c.Work++
		if p.CID != 0 { // a released entry has no time of delivery
			ms = max(c.Tx.NowMS-p.DeliveredMS(), 1)
		}
		return ms == 0 && c.Work < CensusStep+censusReleased, nil
	})
	return ms, err
}

// deadLetterCount returns the length of a group's stream of dead letters, which is in the group's own slot. dead is empty if there is none.
func deadLetterCount(c *store.Walk, of *store.Head, dead string) (uint64, error) {
	if dead == "" {
		return 0, nil
	}
	h, err := c.Stream(of.Beside(dead))
	if err != nil || h == nil {
		return 0, err
	}
	return h.Length, nil
}

// censusConsumers bounds the consumers of a group that the census tells apart in one partition.
const censusConsumers = 256

// consumerHashes returns eight bytes for each of the first consumers of a partition's group. One consumer reads from
// many partitions, so their numbers cannot be added up.
func consumerHashes(c *store.Walk, h *store.Head, g *store.Group) (hashes []byte, err error) {
	if !h.IsPartition() {
		return nil, nil
	}
	note := func(name []byte) { hashes = binary.BigEndian.AppendUint64(hashes, protocol.ConsumerHash(name)) }
	for _, member := range g.Members {
		note(member.Name)
	}
	if g.Consumers == uint64(len(g.Members)) {
		return hashes, nil
	}
	lo, end := store.AppendGIDKey(nil, h.Prefix, store.KindConsumer, g.GID), c.Work+censusConsumers
	err = c.Tx.ScanHot(lo, keyspace.After(lo), func(_, value []byte) (bool, error) {
		other, err := store.DecodeConsumer(value)
		if err != nil {
			return false, err
		}
		note(other.Name)
		c.Read(other.Name)
		return c.Work < end, nil
	})
	return hashes, err
}

// filterFailures returns the number of entries on which the present filter of g has failed.
func filterFailures(g *store.Group) uint64 {
	if g.Retry == nil {
		return 0
	}
	return g.Retry.Filtered.Failures
}
