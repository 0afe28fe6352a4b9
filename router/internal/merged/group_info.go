package merged

import (
	"encoding/binary"
	"maps"
	"slices"

	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/resp"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

func init() {
	Funcs["xinfo|groups"] = xinfoGroups
	Funcs["xinfo|consumers"] = xinfoConsumers
}

var policyFolds = folds{
	"redeliveries": foldSum, "spent": foldSum, "dead-letters": foldSum, "parked": foldSum, "missed": foldSum,
	"paused": foldYes, "walk": foldYes, "next-retry-ms": foldEarliest, "held-by": foldHeldBy, "lag-ms": foldLongest,
}

// groupPolicies answers XINFO GROUPS key POLICY. It leaves out a group that some partition lacks, because that one is being created or
// destroyed.
func (r *Request) groupPolicies() ([]byte, error) {
	rows, seen := make(map[string]resp.Value), make(map[string]int)
	err := r.readAll(r.Argv, 2, func(v resp.Value) error {
		for _, row := range v.Elems {
			name := string(mapField(row, "name").Str)
			if seen[name]++; seen[name] > 1 {
				row = foldPolicies([]resp.Value{rows[name], row}, policyFolds)
			}
			rows[name] = row
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	var list []resp.Value
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		if seen[name] == r.Layout.Holders() {
			list = append(list, foldMaps([]resp.Value{rows[name]}, folds{"held-by": shownHeldBy}))
		}
	}
	return resp.Encode(resp.Array(list...), int(r.Proto)), nil
}

// consumerSum adds up what the partitions say about a consumer. A group may have a year of names, so it is far smaller than their maps.
type consumerSum struct {
	pending, idleMS int64
	inactiveMS      int64 // -1 if it never got an entry
}

// consumerRowBytes is about the least size of a map of XINFO CONSUMERS on the wire, without the name.
const consumerRowBytes = 64

func (c consumerSum) plus(other consumerSum) consumerSum {
	if c.inactiveMS < 0 || other.inactiveMS >= 0 && other.inactiveMS < c.inactiveMS {
		c.inactiveMS = other.inactiveMS
	}
	return consumerSum{c.pending + other.pending, min(c.idleMS, other.idleMS), c.inactiveMS}
}

func xinfoConsumers(r *Request) ([]byte, error) {
	sums, size, room := make(map[string]consumerSum), 0, r.replyRoom(maxListBytes)
	err := r.readAll(r.Argv, 2, func(v resp.Value) error {
		for _, row := range v.Elems {
			name := string(mapField(row, "name").Str)
			c := consumerSum{mapField(row, "pending").Int, mapField(row, "idle").Int, mapField(row, "inactive").Int}
			if earlier, ok := sums[name]; ok {
				c = c.plus(earlier)
			} else {
				size += consumerRowBytes + len(name)
			}
			sums[name] = c
		}
		if size > room {
			return errNoRoom(room)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	reply := resp.AppendArrayLen(make([]byte, 0, size), len(sums))
	for _, name := range slices.Sorted(maps.Keys(sums)) {
		c := sums[name]
		reply = resp.AppendValue(reply, resp.Map(
			resp.BulkString("name"), resp.BulkString(name),
			resp.BulkString("pending"), resp.Int(c.pending),
			resp.BulkString("idle"), resp.Int(c.idleMS),
			resp.BulkString("inactive"), resp.Int(c.inactiveMS),
		), int(r.Proto))
	}
	return reply, nil
}

func xinfoGroups(r *Request) ([]byte, error) {
	if len(r.Argv) > 3 {
		return r.groupPolicies()
	}
	closed, err := Greatest(r)
	if err != nil {
		return nil, err
	}
	var cut streamid.ID
	if o := r.Layout.Origin; o != nil {
		cut = streamid.ID{MS: o.CutMS, Seq: o.CutSeq}
	}
	groups := make(map[string]*groupSum)
	err = r.readAll(op.XGroups(nil), 1, func(v resp.Value) error {
		for _, row := range v.Elems {
			name := string(mapField(row, "name").Str)
			if groups[name] == nil {
				groups[name] = &groupSum{complete: streamid.Max, cut: cut}
			}
			groups[name].add(row, closed)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	var list []resp.Value
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		if g := groups[name]; g.partitions == r.Layout.Holders() {
			list = append(list, g.row(name))
		}
	}
	return resp.Encode(resp.Array(list...), int(r.Proto)), nil
}

// groupSum adds up what the partitions say about a group.
type groupSum struct {
	partitions         int
	hashes             []uint64 // of the consumers that the partitions have listed, with repetitions
	mostConsumers      int64    // in one partition, also if it has too many to list them
	pending, read, lag int64
	counted            bool        // a partition knows its entries-read
	unknown            bool        // a partition does not know its lag
	furthest           streamid.ID // the greatest position
	complete           streamid.ID // no partition has an undelivered entry up to here, or will get one
	cut                streamid.ID // of a converted stream, otherwise zero
}

// add takes a map of _XGROUPS. No partition assigns an ID up to closed any more.
func (g *groupSum) add(row resp.Value, closed streamid.ID) {
	g.partitions++
	names := mapField(row, "names")
	for _, name := range names.Elems {
		g.hashes = append(g.hashes, protocol.ConsumerHash(name.Str))
	}
	for rest := names.Str; len(rest) >= 8; rest = rest[8:] {
		g.hashes = append(g.hashes, binary.BigEndian.Uint64(rest))
	}
	g.mostConsumers = max(g.mostConsumers, mapField(row, "consumers").Int)
	read, lag := mapField(row, "entries-read"), mapField(row, "lag")
	g.pending, g.lag = g.pending+mapField(row, "pending").Int, g.lag+lag.Int
	g.counted, g.unknown = g.counted || !read.IsNull(), g.unknown || lag.IsNull()
	if read.IsNull() { // as in a partition from which nothing was read yet
		g.read += mapField(row, "added").Int - lag.Int
	} else {
		g.read += read.Int
	}
	position := idInBulk(*mapField(row, "last-delivered-id"))
	g.furthest, g.complete = greaterID(g.furthest, position), lesserID(g.complete, greaterID(position, closed))
	if next := mapField(row, "undelivered"); !next.IsNull() {
		g.complete = lesserID(g.complete, idBefore(idInBulk(*next), g.cut))
	}
}

// idBefore returns the greatest ID below id that a partitioned stream could have. So its numbers still fit a double.
// Up to the cut of a CONVERT, the stream could have any ID.
func idBefore(id, cut streamid.ID) streamid.ID {
	before, _ := id.Pred()
	return greaterID(lesserID(before, cut), streamid.ID{MS: before.MS, Seq: min(before.Seq, partition.MaxSeq-1)})
}

// row returns the map of XINFO GROUPS.
func (g *groupSum) row(name string) resp.Value {
	read, lag := resp.Null(), resp.Null()
	if !g.unknown {
		if lag = resp.Int(g.lag); g.counted {
			read = resp.Int(g.read)
		}
	}
	slices.Sort(g.hashes)
	g.hashes = slices.Compact(g.hashes)
	return resp.Map(
		resp.BulkString("name"), resp.BulkString(name),
		resp.BulkString("consumers"), resp.Int(max(int64(len(g.hashes)), g.mostConsumers)),
		resp.BulkString("pending"), resp.Int(g.pending),
		resp.BulkString("last-delivered-id"), resp.Bulk(lesserID(g.furthest, g.complete).Append(nil)),
		resp.BulkString("entries-read"), read,
		resp.BulkString("lag"), lag,
	)
}
