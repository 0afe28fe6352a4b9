package merged

import (
	"maps"
	"slices"

	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/internal/state/streams"
	"millrace/resp"
)

func init() {
	Funcs["xinfo|groups"] = xinfoGroups
	Funcs["xinfo|consumers"] = xinfoConsumers
}

var (
	consumerFolds = folds{"pending": foldSum, "idle": foldEarliest, "inactive": foldInactive}
	policyFolds   = folds{
		"redeliveries": foldSum, "spent": foldSum, "dead-letters": foldSum, "parked": foldSum, "missed": foldSum,
		"paused": foldYes, "walk": foldYes, "next-retry-ms": foldEarliest, "held-by": foldHeldBy,
	}
)

// foldInactive returns the least time since a consumer got an entry, or -1 if it never did.
func foldInactive(values []resp.Value) resp.Value {
	least := values[0]
	for _, v := range values {
		if least.Int < 0 || v.Int >= 0 && v.Int < least.Int {
			least = v
		}
	}
	return least
}

// foldNamed runs the request's XINFO on all partitions, and folds the maps that have the same name. With everywhere, it leaves out
// a name that some partition lacks, because that group is being created or destroyed.
func (r *Request) foldNamed(rules folds, everywhere bool) ([]byte, error) {
	rows, seen := make(map[string]resp.Value), make(map[string]int)
	err := r.readAll(r.Argv, 2, func(v resp.Value) error {
		for _, row := range v.Elems {
			name := string(mapField(row, "name").Str)
			if seen[name]++; seen[name] > 1 {
				row = foldMaps([]resp.Value{rows[name], row}, rules)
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
		if !everywhere || seen[name] == r.Layout.Holders() {
			list = append(list, rows[name])
		}
	}
	return resp.Encode(resp.Array(list...), int(r.Proto)), nil
}

func xinfoConsumers(r *Request) ([]byte, error) { return r.foldNamed(consumerFolds, false) }

func xinfoGroups(r *Request) ([]byte, error) {
	if len(r.Argv) > 3 {
		return r.foldNamed(policyFolds, true)
	}
	closed, err := Greatest(r)
	if err != nil {
		return nil, err
	}
	var cut streams.ID
	if o := r.Layout.Origin; o != nil {
		cut = streams.ID{MS: o.CutMS, Seq: o.CutSeq}
	}
	groups := make(map[string]*groupSum)
	err = r.readAll(op.XGroups(nil), 1, func(v resp.Value) error {
		for _, row := range v.Elems {
			name := string(mapField(row, "name").Str)
			if groups[name] == nil {
				groups[name] = &groupSum{consumers: make(map[string]struct{}), complete: streams.MaxID, cut: cut}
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
	consumers          map[string]struct{}
	pending, read, lag int64
	counted            bool       // a partition knows its entries-read
	unknown            bool       // a partition does not know its lag
	furthest           streams.ID // the greatest position
	complete           streams.ID // no partition has an undelivered entry up to here, or will get one
	cut                streams.ID // of a converted stream, otherwise zero
}

// add takes a map of _XGROUPS. No partition assigns an ID up to closed any more.
func (g *groupSum) add(row resp.Value, closed streams.ID) {
	g.partitions++
	for _, name := range mapField(row, "names").Elems {
		g.consumers[string(name.Str)] = struct{}{}
	}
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
func idBefore(id, cut streams.ID) streams.ID {
	before, _ := id.Pred()
	return greaterID(lesserID(before, cut), streams.ID{MS: before.MS, Seq: min(before.Seq, partition.MaxSeq-1)})
}

// row returns the map of XINFO GROUPS.
func (g *groupSum) row(name string) resp.Value {
	read, lag := resp.Null(), resp.Null()
	if !g.unknown {
		if lag = resp.Int(g.lag); g.counted {
			read = resp.Int(g.read)
		}
	}
	return resp.Map(
		resp.BulkString("name"), resp.BulkString(name),
		resp.BulkString("consumers"), resp.Int(int64(len(g.consumers))),
		resp.BulkString("pending"), resp.Int(g.pending),
		resp.BulkString("last-delivered-id"), resp.Bulk(lesserID(g.furthest, g.complete).Append(nil)),
		resp.BulkString("entries-read"), read,
		resp.BulkString("lag"), lag,
	)
}
