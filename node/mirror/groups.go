package mirror

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"millrace/internal/base/level"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

const (
	// groupsAtOnce bounds the commands for groups in one call.
	groupsAtOnce = 16
	// unknownRead is the ENTRIESREAD of a group whose count is not known.
	unknownRead = -1
)

// errOrdered says that all but the ordered groups of a stream is copied.
var errOrdered = errors.New("its ordered groups are not copied, because they need feature level 3 in this cluster")

// errFair is errOrdered for fair groups.
var errFair = errors.New("its fair groups are not copied, because they need feature level 4 in this cluster")

// position is the place of a group, as XINFO GROUPS shows it.
type position struct {
	id   streamid.ID
	read int64
}

func positionOf(g protocol.FeedGroup) position {
	if g.Read == nil {
		return position{g.Delivered, unknownRead}
	}
	return position{g.Delivered, *g.Read}
}

// copyGroups puts each group before its oldest pending or parked entry at the source, unless its state is copied. whole says that all entries are here.
func (c *copier) copyGroups(ctx context.Context, whole bool) error {
	if c.here.MoreGroups || c.there.MoreGroups {
		return errGroups
	}
	var commands [][]string
	var lacking error
	here := make(map[string]protocol.FeedGroup)
	for _, g := range c.here.Groups {
		here[string(g.Name)] = g
	}
	for _, g := range c.there.Groups {
		have, exists := here[string(g.Name)]
		// The pending entries that an ordered group has from before a failback would keep their keys busy.
		blocked := g.Ordered != nil && have.Done != have.Delivered && !c.carries // otherwise a page removes them
		keeps := exists && sameGroup(have, g) && !blocked
		switch {
		case !keeps && c.here.IsPartition():
			lacking = errWaits
			continue
		case g.Fair != nil && c.Level() < level.GroupLimits:
			lacking = errFair
			continue
		case g.Ordered != nil && c.Level() < level.OrderedGroups:
			lacking = errOrdered
			continue
		case keeps:
			delete(here, string(g.Name))
		}
		if keeps && g.Exact && c.carries { // a page moves it
			continue
		}
		more, err := c.groupCommands(ctx, g, have, keeps, whole)
		if err != nil {
			return err
		}
		commands = append(commands, more...)
	}
	for name := range here {
		if !c.here.IsPartition() { // otherwise the root destroys it
			commands = slices.Insert(commands, 0, []string{"XGROUP", "DESTROY", c.name, name})
		}
	}
	for some := range slices.Chunk(commands, groupsAtOnce) {
		if err := c.write(ctx, 0, some...); err != nil {
			return err
		}
	}
	return lacking
}

// groupCommands returns the commands that move the group have to the position of g. Unless keeps is set they create it, with the options that it had.
func (c *copier) groupCommands(ctx context.Context, g, have protocol.FeedGroup, keeps, whole bool) ([][]string, error) {
	name, verb, from := string(g.Name), "SETID", positionOf(have)
	if !keeps {
		verb, from = "CREATE", position{read: unknownRead}
	}
	want, err := c.place(ctx, g, from, whole)
	if err != nil || keeps && want == from {
		return nil, err
	}
	words := []string{"XGROUP", verb, c.name, name, want.id.String(), "ENTRIESREAD", fmt.Sprint(want.read)}
	if keeps {
		return [][]string{words}, nil
	}
	commands := [][]string{append(words, orderedWords(g)...)}
	kept := maps.Clone(have.Options)
	if g.Fair == nil {
		delete(kept, "key-pending")
	}
	if options := optionChanges(nil, kept, ""); options != nil {
		commands = append(commands, append([]string{"XGROUP", "CFGSET", c.name, name}, options...))
	}
	return commands, nil
}

// sameGroup reports whether two groups agree in all that only XGROUP CREATE sets.
func sameGroup(a, b protocol.FeedGroup) bool {
	return bytes.Equal(a.Name, b.Name) && bytes.Equal(a.Ordered, b.Ordered) && (a.Ordered == nil) == (b.Ordered == nil) && bytes.Equal(a.Fair, b.Fair)
}

// orderedWords returns the option of XGROUP CREATE that makes a group ordered or fair like g.
func orderedWords(g protocol.FeedGroup) []string {
	switch {
	case g.Fair != nil:
		return []string{"FAIR", string(g.Fair)}
	case g.Ordered == nil:
		return nil
	}
	return []string{"ORDERED", string(g.Ordered)}
}

// place returns the position for the copy of g. It is never beyond the entries that are here. For example, g has read 40 entries,
// and the oldest pending one is the 31st. The copy then stands at the 30th, and has read 30.
func (c *copier) place(ctx context.Context, g protocol.FeedGroup, have position, whole bool) (position, error) {
	want := position{minID(g.Done, c.here.Last), unknownRead}
	from, added := positionOf(g), int64(min(c.here.Added, math.MaxInt64))
	from.read = min(from.read, added)
	switch {
	case whole && want.id == from.id:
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
	if want.id.Seq == math.MaxUint64 { // without its cold block, a source names the ID before the pending one, which few clients can parse
		want.id = between.Before
	}
	if whole && len(between.Counts) == 1 { // until then, added is not that of the source
		want.read = max(from.read-int64(between.Counts[0]), 0)
	}
	return want, nil
}
