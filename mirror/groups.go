package mirror

import (
	"context"
	"fmt"
	"math"
	"slices"

	"millrace/stream"
)

const (
	// groupsAtOnce bounds the commands for groups in one call.
	groupsAtOnce = 16
	// unknownRead is the ENTRIESREAD of a group whose count is not known.
	unknownRead = -1
)

// position is the place of a group, as XINFO GROUPS shows it.
type position struct {
	id   stream.ID
	read int64
}

func positionOf(g stream.FeedGroup) position {
	if g.Read == nil {
		return position{g.Delivered, unknownRead}
	}
	return position{g.Delivered, *g.Read}
}

// copyGroups puts each group before its oldest pending entry at the source. whole says that all entries are here.
func (c *copier) copyGroups(ctx context.Context, whole bool) error {
	if c.here.MoreGroups || c.there.MoreGroups {
		return errGroups
	}
	var commands [][]string
	positions := make(map[string]position)
	for _, g := range c.here.Groups {
		positions[string(g.Name)] = positionOf(g)
	}
	for _, g := range c.there.Groups {
		name, verb := string(g.Name), "SETID"
		have, ok := positions[name]
		delete(positions, name)
		if !ok {
			have, verb = position{read: unknownRead}, "CREATE"
		}
		want, err := c.place(ctx, g, have, whole)
		if err != nil {
			return err
		}
		if !ok || want != have {
			commands = append(commands, []string{"XGROUP", verb, c.name, name, want.id.String(), "ENTRIESREAD", fmt.Sprint(want.read)})
		}
	}
	for name := range positions {
		commands = slices.Insert(commands, 0, []string{"XGROUP", "DESTROY", c.name, name})
	}
	for some := range slices.Chunk(commands, groupsAtOnce) {
		if err := c.write(ctx, 0, some...); err != nil {
			return err
		}
	}
	return nil
}

// place returns the position for the copy of g. It is never beyond the entries that are here. For example, g has read 40 entries,
// and the oldest pending one is the 31st. The copy then stands at the 30th, and has read 30.
func (c *copier) place(ctx context.Context, g stream.FeedGroup, have position, whole bool) (position, error) {
	want := position{minID(g.Done, c.here.Last), unknownRead}
	from, added := positionOf(g), int64(min(c.here.Added, math.MaxInt64))
	from.read = min(from.read, added)
	switch {
	case whole && want.id == from.id && c.version > 0:
		return from, nil
	case want.id == have.id && (have.read != unknownRead || !whole) && want.id.Seq != math.MaxUint64:
		return have, nil
	case want.id == c.here.Last && whole:
		return position{want.id, added}, nil
	case want.id == c.here.Last, want.id.IsZero() && from.id.IsZero():
		return want, nil
	case from.read == unknownRead || c.here.Last.Less(from.id):
		from = position{c.here.Last, added}
	}
	between, err := c.Feed.counts(ctx, c.name, want.id, from.id)
	if err != nil {
		return want, err
	}
	if want.id.Seq == math.MaxUint64 { // a source of release 0.1 names the ID before the pending one, which few clients can parse
		want.id = between.Before
	}
	if whole && len(between.Counts) == 1 { // until then, added is not that of the source
		want.read = max(from.read-int64(between.Counts[0]), 0)
	}
	return want, nil
}
