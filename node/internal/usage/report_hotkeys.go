package usage

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"millrace/admin"
	"millrace/internal/format/database"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/node/internal/gather"
	"millrace/node/internal/subcommand"
	"millrace/resp"
	"millrace/router"
)

// hotKeyRows bounds the answer to MILLRACE HOTKEYS, and the part of a node.
const hotKeyRows = 50

// anyReads are the ordinary reads of all types. The counts do not know the type of a key, so a user sees a hot key if it
// may read that name as any type.
var anyReads = []string{"xrange - +", "get", "hgetall", "hscan 0", "smembers", "sscan 0", "lrange 0 -1", "zrange 0 -1"}

// hotKeys runs MILLRACE HOTKEYS.
type hotKeys struct{ Env }

// keyRate is a row of a node's part.
type keyRate struct {
	Stored admin.Text `json:"stored"` // with the prefix of its database or its partition
	Rate   float64    `json:"rate"`
}

func (h *hotKeys) show(ctx context.Context, _ []string) resp.Value {
	return gather.All(ctx, h.Gatherer, []string{"hotkeys", router.UserOf(ctx)}, func(parts map[string][]keyRate, missing []string) any {
		sums := make(map[string]float64) // followers serve reads too, and leaders change
		for _, part := range parts {
			for _, k := range part {
				sums[string(k.Stored)] += k.Rate
			}
		}
		all := admin.HotKeys{Rows: []admin.HotKey{}, Missing: missing}
		for _, k := range hottest(sums) {
			all.Rows = append(all.Rows, h.row([]byte(k.Stored), k.Rate))
		}
		return all
	})
}

// part answers the keys of this node that the user in argv[0] may read.
func (h *hotKeys) part(_ context.Context, argv []string) resp.Value {
	rates, readable := h.Keys.Rates(), h.ReadableWith(argv[0], anyReads...)
	maps.DeleteFunc(rates, func(stored string, _ float64) bool {
		root, _, isPartition := partition.ParseName([]byte(stored))
		return !readable([]byte(stored)) && (!isPartition || !readable(root))
	})
	return subcommand.Reply(hottest(rates), nil)
}

// hottest returns the hotKeyRows greatest rates in order.
func hottest(rates map[string]float64) []keyRate {
	rows := make([]keyRate, 0, len(rates))
	for stored, rate := range rates {
		rows = append(rows, keyRate{admin.Text(stored), rate})
	}
	slices.SortFunc(rows, func(a, b keyRate) int { return cmp.Or(cmp.Compare(b.Rate, a.Rate), cmp.Compare(a.Stored, b.Stored)) })
	return rows[:min(len(rows), hotKeyRows)]
}

// row names a stored key as its clients do.
func (h *hotKeys) row(stored []byte, rate float64) admin.HotKey {
	row := admin.HotKey{Slot: kv.Slot(stored), Rate: rate}
	row.Shard, _ = h.ShardOf(stored)
	if root, p, ok := partition.ParseName(stored); ok {
		stored, row.Partition = root, &p
	}
	db := database.Of(stored)
	row.DB, row.Key = int(db), admin.Text(db.Name(stored))
	return row
}
