package migrate

import (
	"errors"
	"fmt"
	"slices"

	"millrace/admin"
	"millrace/resp"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// An RDB file cannot hold the parked entries of an ordered group, so there the group goes back before the oldest of them.
// A fair group counts as ordered here.

// rewound is the kind of the Count of streams with a group that has gone back.
const rewound = "streams whose groups get all entries from their oldest unacknowledged one on"

const (
	// keyHashBytes is the size of a hash in rdb.Order.Keys.
	keyHashBytes = 16
	// maxOrderedField is the longest field that ORDERED takes.
	maxOrderedField = 256
)

func isOrdered(g rdb.Group) bool { return g.Order != nil }

// orderOption returns the option of XGROUP CREATE that has given g its order, as XINFO names it. Only a fair group has KEY-PENDING.
func orderOption(g *rdb.Group) string {
	if protocol.RetryOf(g).Options["key-pending"] != "" {
		return "fair"
	}
	return "ordered"
}

// isOrderedRow is isOrdered for a row of XINFO GROUPS key POLICY.
func isOrderedRow(row resp.Value) bool {
	return field(row, "ordered") != "" || field(row, "fair") != ""
}

// sameOrder reports whether two such rows have the same ORDERED or FAIR, or none.
func sameOrder(a, b resp.Value) bool {
	return field(a, "ordered") == field(b, "ordered") && field(a, "fair") == field(b, "fair")
}

// orders reports whether the stream has an ordered group with a name.
func (s settings) orders(group string) bool {
	return slices.ContainsFunc(s.groups, func(row resp.Value) bool { return field(row, "name") == group && isOrderedRow(row) })
}

// rewind places the ordered group g before its pending and parked entries, and drops both. It reports whether there were any.
func rewind(g *rdb.Group) bool {
	oldest := slices.Clone(g.Order.Parked[:min(1, len(g.Order.Parked))])
	if len(g.Pending) > 0 {
		oldest = append(oldest, g.Pending[0].ID)
	}
	if len(oldest) == 0 {
		return false
	}
	before := streamid.PositionBefore(slices.MinFunc(oldest, streamid.ID.Compare))
	if before.Compare(g.Delivered) < 0 {
		g.Delivered, g.EntriesRead = before, -1
	}
	g.Pending, g.Order = nil, &rdb.Order{Field: g.Order.Field}
	return true
}

// rewindParked prepares the groups of a stream for an RDB file, which has pending entries but no parked ones.
func (t *Tally) rewindParked(k *rdb.Key) {
	some := false
	for i, g := range k.Stream.Groups {
		some = isOrdered(g) && len(g.Order.Parked) > 0 && rewind(&k.Stream.Groups[i]) || some
	}
	if some {
		t.Add(rewound, string(k.Name))
	}
}

// orderOf returns the order that the line of a group states, or nil.
func orderOf(r *record) (*rdb.Order, error) {
	switch {
	case r.Ordered == nil:
		return nil, nil
	case len(r.Ordered) == 0 || len(r.Ordered) > maxOrderedField:
		return nil, fmt.Errorf("ordered must name a field of 1 to %d bytes", maxOrderedField)
	}
	return &rdb.Order{Field: r.Ordered}, nil
}

func addParked(g *rdb.Group, id streamid.ID) error {
	if g.Order == nil {
		return fmt.Errorf("the group %v is not ordered, so it parks no entry", admin.Text(g.Name))
	}
	var before streamid.ID
	if n := len(g.Order.Parked); n > 0 {
		before = g.Order.Parked[n-1]
	}
	if id.Compare(before) <= 0 || id.Compare(g.Delivered) > 0 {
		return fmt.Errorf("the parked entry %v is not between %v and the position of its group, %v", id, before, g.Delivered)
	}
	g.Order.Parked = append(g.Order.Parked, id)
	return nil
}

// addKeyHash takes the key_hash of the latest pending entry of g.
func addKeyHash(g *rdb.Group, hash []byte) error {
	switch {
	case g.Order == nil && hash == nil:
	case g.Order == nil || len(hash) != keyHashBytes:
		return errors.New("each pending entry of an ordered group, and no other, has a key_hash of 16 bytes")
	default:
		g.Order.Keys = append(g.Order.Keys, hash...)
	}
	return nil
}
