package mirror

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"millrace/admin"
	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// The root and the partitions of a stream have the same names on both sides, so each is copied by the leader of its own slot. The
// leader of the root makes the changes that the source has made, and the partitions follow (partition.go). For a source that has
// grown from 2 to 4 partitions:
//
//  1. The root creates 2 partitions, and gives them the groups and policies.
//  2. Each of them copies its entries up to the cut of the source, and takes the cut as its watermark.
//  3. The root scales to 4. So the copy has the same cuts, and its children wait for the same entries.
//  4. All partitions copy the rest.

// runRoot brings the definition of a partitioned stream up to date. The name is a root here, or it is free here and a root at the source.
func (c *copier) runRoot(ctx context.Context) error {
	if err := c.skipEmptyOrigin(ctx, c.source); err != nil {
		return err
	}
	here, there := c.here.Part, c.there.Part
	switch {
	case here != nil && here.Busy, there != nil && there.Busy:
		return errWaits
	case here == nil:
		if err := c.create(ctx); err != nil {
			return err
		}
	case c.stray(c.epoch): // its entries cannot live on under another name, so nothing has to be copied first
		return cmp.Or(c.drop(ctx), errBehind)
	case c.here.Origin.Epoch != c.epoch, c.forgotten, !c.there.IsRoot(), !grewFrom(there.Layout, here.Layout):
		return cmp.Or(c.adopt(ctx), errBehind)
	}
	var errRetired error
	if c.here.Part.Layout.HasOrigin() && !there.Layout.HasOrigin() {
		var kept bool
		kept, errRetired = c.retire(ctx)
		failed := errRetired != nil && !errors.Is(errRetired, errWaits) // a wait may need the SCALE below
		if !kept || failed {
			return cmp.Or(errRetired, errBehind)
		}
	}
	if c.here.MoreGroups || c.there.MoreGroups {
		return errGroups
	}
	errDefined := c.define(ctx)
	if errDefined != nil && !errors.Is(errDefined, errWaits) {
		return errDefined
	}
	if c.mustScale() {
		return cmp.Or(c.scale(ctx), errBehind)
	}
	return cmp.Or(c.closeSource(ctx), errDefined, errRetired)
}

// sizes returns the numbers of partitions that a stream has had, the present one last.
func sizes(l *partition.Layout) []int { return append(slices.Clone(l.Earlier), l.Len()) }

func hasPrefix[T comparable](all, prefix []T) bool {
	return len(prefix) <= len(all) && slices.Equal(all[:len(prefix)], prefix)
}

// grewFrom reports whether l is the layout old, or the result of scaling it or of losing its origin.
func grewFrom(l, old *partition.Layout) bool {
	sameOrigin := !l.HasOrigin() || old.HasOrigin() && *l.Origin == *old.Origin
	return sameOrigin && bytes.Equal(l.Field, old.Field) && hasPrefix(sizes(l), sizes(old)) && hasPrefix(l.Salts, old.Salts)
}

func (c *copier) mustScale() bool { return c.here.Part.Layout.Len() < c.there.Part.Layout.Len() }

func saltWords(l *partition.Layout, n int) (words []string) {
	for _, salt := range l.Salts[:n] {
		words = append(words, fmt.Sprint(salt))
	}
	return words
}

// change makes a change of a root here, and waits for its end. An origin above 0 becomes that of the root.
func (t *Target) change(ctx context.Context, name string, root *protocol.FeedHead, epoch, origin uint64, words ...string) error {
	argv := op.MirrorChange(name, epoch, root.Number, origin, words).Strings()
	replies, err := t.Write(ctx, name, [][]string{argv})
	if err != nil {
		return err
	}
	switch reply, err := t.Finish(ctx, replies[0]); {
	case err != nil:
		return err
	case reply.IsNull(), reply.IsErr() && partition.ParseRedirect(reply.Str) != nil:
		return errWaits
	case reply.IsErr():
		return admin.Refusal(reply.Str)
	}
	return nil
}

// alter makes a change of the copier's own root.
func (c *copier) alter(ctx context.Context, words ...string) error {
	return c.change(ctx, c.name, &c.here, c.epoch, 0, words...)
}

// create creates the stream as the source has created it.
func (c *copier) create(ctx context.Context) (err error) {
	l := c.there.Part.Layout
	if l.HasOrigin() {
		return c.convert(ctx)
	}
	words := append([]string{"CREATE", string(l.Field)}, saltWords(l, sizes(l)[0])...)
	if err = c.change(ctx, c.name, &c.here, c.epoch, c.there.Number, words...); err == nil {
		c.here, err = c.Feed.head(ctx, c.there.Name)
	}
	if err == nil && (!c.here.IsRoot() || c.here.Origin.Number != c.there.Number) {
		return errChanged
	}
	return err
}

// drop deletes the stream here.
func (c *copier) drop(ctx context.Context) error {
	if name := c.here.Part.Source; name != nil {
		source, err := c.Feed.head(ctx, name)
		if err == nil {
			err = c.unlink(ctx, &source, c.here.Name)
		}
		if err != nil {
			return err
		}
	}
	return c.alter(ctx, "DEL", c.name)
}

// unlink takes DEAD-LETTER back in the groups of a root here that name the stream dead, or any stream if dead is nil. The roots share a slot.
func (c *copier) unlink(ctx context.Context, root *protocol.FeedHead, dead []byte) error {
	for _, g := range root.Groups {
		if len(g.DeadLetter) == 0 || dead != nil && !bytes.Equal(g.DeadLetter, dead) {
			continue
		}
		name := string(root.Name)
		if err := c.change(ctx, name, root, c.epoch, 0, "XGROUP", "CFGSET", name, string(g.Name), "DEAD-LETTER", "OFF"); err != nil {
			return err
		}
	}
	return nil
}

// eachPartition calls f with both sides of each partition that the stream has here, and of its origin.
func (c *copier) eachPartition(ctx context.Context, f func(p pair) error) error {
	l := c.here.Part.Layout
	for i := range l.Holders() {
		var p pair
		var err error
		if p.here, err = c.Feed.head(ctx, l.NameOf(i)); err == nil && c.there.IsRoot() {
			p.there, err = c.source.head(ctx, l.NameOf(i))
		}
		if err == nil && p.here.IsPartition() {
			err = f(p)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// adopt makes a stream that clients have written a copy, as in a failback. Its partitions then rewind themselves. Its groups are created
// anew, so that they have no pending entries and their children wait again. If the source does not have the stream with the same
// partitions and cuts, all entries are set aside.
func (c *copier) adopt(ctx context.Context) error {
	fits := c.there.IsRoot() && grewFrom(c.there.Part.Layout, c.here.Part.Layout)
	err := c.eachPartition(ctx, func(p pair) error {
		if fits && isOrigin(&p.here) && !c.there.Part.Layout.HasOrigin() { // it has retired at the source
			return c.setAllAside(ctx, p)
		}
		fits = fits && p.there.IsPartition() && hasPrefix(p.there.Part.Cuts, p.here.Part.Cuts)
		return nil
	})
	if err != nil {
		return err
	}
	if !fits {
		return c.discard(ctx)
	}
	for _, g := range c.here.Groups {
		if err := c.renewGroup(ctx, g.Name); err != nil {
			return err
		}
	}
	return c.change(ctx, c.name, &c.here, c.epoch, c.there.Number)
}

// renewGroup destroys a group. If the source has it, it is created again at once, because the source may be lost before the next round.
func (c *copier) renewGroup(ctx context.Context, name []byte) error {
	err := c.alter(ctx, "XGROUP", "DESTROY", c.name, string(name))
	i := slices.IndexFunc(c.there.Groups, func(g protocol.FeedGroup) bool { return bytes.Equal(g.Name, name) })
	if err != nil || i < 0 {
		return err
	}
	if err := c.defineGroup(ctx, c.there.Groups[i], nil, false); !errors.Is(err, errWaits) { // define does the rest
		return err
	}
	return nil
}

// discard sets the entries of all partitions aside, and deletes the stream.
func (c *copier) discard(ctx context.Context) error {
	err := c.eachPartition(ctx, func(p pair) error { return c.ofPartition(p).giveUpDelayed(ctx) })
	if err == nil {
		err = c.eachPartition(ctx, func(p pair) error { return c.setAllAside(ctx, p) })
	}
	if err != nil {
		return err
	}
	return c.drop(ctx)
}

// setAllAside sets the entries of one partition aside. Its delayed ones stay.
func (c *copier) setAllAside(ctx context.Context, p pair) error {
	return c.ofPartition(p).cut(ctx, streamid.ID{}, true)
}

// ofPartition returns a copier for a partition here that the source does not have in this form. So it counts as forgotten.
func (c *copier) ofPartition(p pair) *copier {
	p = pair{here: p.here, forgotten: true, carries: c.carries}
	return &copier{pair: p, Target: c.Target, source: c.source, name: string(p.here.Name), epoch: p.here.Part.Epoch}
}

// scale repeats the source's next SCALE, once all partitions have reached their cuts.
func (c *copier) scale(ctx context.Context) error {
	if c.here.Part.Source != nil { // the stream that sends it letters goes first, and takes the link back
		return errWaits
	}
	err := c.eachPartition(ctx, func(p pair) error {
		if isOrigin(&p.here) { // a SCALE does not cut it
			return nil
		}
		if p.here.Scheduled > 0 && !c.carries {
			return errDelayedScale
		}
		if cut, ok := p.nextCut(); !ok || !p.here.IsCopy(p.there.Number) || p.here.Part.Closed.Less(cut) {
			return errWaits
		}
		return nil
	})
	if err == nil {
		err = c.unlink(ctx, &c.here, nil)
	}
	if err != nil {
		return err
	}
	here, there := c.here.Part.Layout, c.there.Part.Layout
	n := sizes(there)[len(here.Earlier)+1]
	return c.alter(ctx, append([]string{"SCALE", fmt.Sprint(n), fmt.Sprint(here.Version)}, saltWords(there, n)...)...)
}

// define gives the root here the options and the groups of the source's. The partitions set the positions of the groups.
func (c *copier) define(ctx context.Context) error {
	want := c.rootOptions()
	if c.mustScale() {
		delete(want, "compact") // it would forbid the SCALE
	}
	if words := optionChanges(sharedOptions(c.here.Part.Options), want, "DEFAULT"); words != nil {
		if err := c.alter(ctx, append([]string{"XCFGSET", c.name}, words...)...); err != nil {
			return err
		}
	}
	kept := make(map[string]protocol.FeedGroup)
	for _, g := range c.here.Groups {
		if slices.ContainsFunc(c.there.Groups, func(o protocol.FeedGroup) bool { return sameGroup(g, o) }) {
			kept[string(g.Name)] = g
		} else if err := c.alter(ctx, "XGROUP", "DESTROY", c.name, string(g.Name)); err != nil {
			return err
		}
	}
	var waits error
	for _, g := range c.there.Groups {
		have, exists := kept[string(g.Name)]
		err := c.defineGroup(ctx, g, have.Options, exists)
		if errors.Is(err, errWaits) {
			waits = err
		} else if err != nil {
			return err
		}
	}
	return waits
}

// rootOptions returns the options of XCFGSET that the root here must have.
func (c *copier) rootOptions() protocol.FeedOptions {
	want := sharedOptions(c.there.Part.Options)
	if !c.carries {
		return want
	}
	own := make(protocol.Options, len(want))
	for name, value := range want {
		own[name] = string(value)
	}
	return protocol.MirroredOptions(own, c.there.State.Rule, c.here.State.Rule).ForFeed()
}

// defineGroup creates the copy of g unless it exists, and gives it the options of g.
func (c *copier) defineGroup(ctx context.Context, g protocol.FeedGroup, have protocol.FeedOptions, exists bool) error {
	if !exists {
		if err := c.alter(ctx, append([]string{"XGROUP", "CREATE", c.name, string(g.Name), "0"}, orderedWords(g)...)...); err != nil {
			return err
		}
	}
	want, errLink := maps.Clone(g.Options), error(nil)
	if !bytes.Equal(have["dead-letter"], g.DeadLetter) && len(g.DeadLetter) > 0 {
		if errLink = c.mayLink(ctx, g.DeadLetter); errLink != nil {
			delete(want, "dead-letter")
		}
	}
	if errors.Is(errLink, errUncovered) { // the round reports it as omitted
		errLink = nil
	}
	if words := optionChanges(have, want, "OFF"); words != nil {
		return cmp.Or(c.alter(ctx, append([]string{"XGROUP", "CFGSET", c.name, string(g.Name)}, words...)...), errLink)
	}
	return errLink
}

var errUncovered = errors.New("no mirror copies the stream")

// mayLink returns nil if the stream dead is a copy with the same partitions as this one, so that it can take its dead letters.
func (c *copier) mayLink(ctx context.Context, dead []byte) error {
	if !c.covered(dead) {
		return errUncovered
	}
	here, err := c.Feed.head(ctx, dead)
	if err != nil {
		return err
	}
	there, err := c.source.head(ctx, dead)
	if err == nil && (c.mustScale() || !here.IsRoot() || !here.IsCopy(there.Number) ||
		!slices.Equal(here.Part.Layout.Salts, c.here.Part.Layout.Salts) || here.Part.Source != nil && string(here.Part.Source) != c.name) {
		return errWaits
	}
	return err
}

// optionChanges returns the names and values that turn the options have into want. reset is the value that takes most options back.
func optionChanges(have, want protocol.FeedOptions, reset string) []string {
	changes := protocol.Options{}
	for name := range have {
		changes[name] = cmp.Or(map[string]string{"compact": "OFF", "paused": "NO"}[name], reset)
	}
	for name, value := range want {
		if changes[name] = string(value); bytes.Equal(have[name], value) {
			delete(changes, name)
		}
	}
	return changes.Words()
}

// closeSource closes the partitions of the source, so that those here can raise their watermarks to its newest entry. The lag counts
// until readers see that entry here. The sweep of a root remembers it, because a root has no entries to sweep.
func (c *copier) closeSource(ctx context.Context) error {
	var here, there protocol.FeedEnd
	err := c.source(ctx, &there, "CLOSE", c.name)
	if err == nil {
		err = c.Feed(ctx, &here, "CLOSE", c.name) // it closes nothing in a copy
	}
	s := &c.sweep
	switch s.open = true; {
	case err != nil:
		return err
	case there.Root != c.there.Number || here.Root != c.here.Number:
		return errWaits
	case !here.Readable.Less(there.Readable):
		*s = sweep{}
	case s.after.IsZero():
		s.after = there.Readable
	case !here.Readable.Less(s.after):
		s.since, s.after = s.began, streamid.ID{}
	}
	return nil
}
