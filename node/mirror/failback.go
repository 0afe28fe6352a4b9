package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"millrace/admin"
	"millrace/internal/base/tick"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/stream/protocol"
)

// FailBack moves the writes from a promoted cluster back to its former source:
//
//	   here       there
//	1  following  promoted   clients write there
//	2  following  draining   workers get no jobs there, and finish those that they have
//	3  following  paused     nobody writes, and the last entries arrive
//	4  promoted   paused     clients write here
//	5  promoted   following
//
// After an interruption it goes on from the states that it finds.
type FailBack struct {
	Name        string
	Here, There *admin.Conn
	From        string        // the addresses of There, for the nodes of Here
	Grace       time.Duration // bounds step 2, because a pending job may have no worker
	Confirm     func(Stakes) error
	Progress    func(format string, args ...any)
	Unfinished  func(Groups) // tells that the Grace has ended while workers held jobs of these groups

	reached stage
}

// stage says what a failback may have changed, in this run or in an earlier one.
type stage int

const (
	unchanged    stage = iota
	hereFollows        // step 1
	thereStopped       // steps 2 and 3
	herePromoted       // step 4
)

// Groups counts some groups, and names the first maxNamedGroups of them with their streams.
type Groups struct {
	Count int
	Names []string
}

func groupName(stream, group []byte) string {
	return fmt.Sprintf("%.100q of %.100q", group, stream)
}

// Stakes tells an operator what a failback does not keep as it is.
type Stakes struct {
	Prefix  string
	Partial bool // see Progress.Partial; the delayed entries there then stay there
	// DelayedHere and DelayedThere count the delayed and repeating entries.
	DelayedHere, DelayedThere uint64
	// Groups counts the groups that only this side has, and GroupNames has the first maxNamedGroups.
	Groups     int
	GroupNames []string
}

const maxNamedGroups = 100

// add counts a stream.
func (s *Stakes) add(p pair) {
	s.Partial = s.Partial || !p.carries
	s.DelayedHere += p.here.Scheduled
	s.DelayedThere += p.there.Scheduled
	for _, g := range p.here.Groups {
		kept := slices.ContainsFunc(p.there.Groups, func(o protocol.FeedGroup) bool { return sameGroup(g, o) })
		if kept || p.here.IsPartition() {
			continue
		}
		if s.Groups++; s.Groups <= maxNamedGroups {
			s.GroupNames = append(s.GroupNames, groupName(p.here.Name, g.Name))
		}
	}
}

// stakesOf compares the streams of a mirror on both sides. It fails if one has groups that cannot be copied, because the failback
// would then never catch up.
func stakesOf(ctx context.Context, here, source Feed, m protocol.Mirror) (Stakes, error) {
	s := Stakes{Prefix: m.Prefix}
	for cursor := uint64(0); cursor < protocol.SlotCursor(kv.Slots); {
		l, err := list(ctx, here, source, m, cursor)
		if err != nil {
			return s, err
		}
		cursor = l.next
		for name, p := range l.pairs {
			if p.there.MoreGroups || p.here.MoreGroups && p.there.Number != 0 {
				return s, fmt.Errorf("%.100q has too many groups to be copied; destroy some, and fail back again", name)
			}
			s.add(p)
		}
	}
	slices.Sort(s.GroupNames)
	return s, nil
}

// Advice tells an operator how a Run that has failed leaves the clusters, and how to go on. It is empty if nothing was changed.
func (f *FailBack) Advice() string {
	switch f.reached {
	case hereFollows:
		return "The other cluster still takes the writes, and this one may be its mirror by now. Run the command again to go on."
	case thereStopped:
		return fmt.Sprintf("The other cluster may give out no jobs and refuse writes by now. Run the command again to go on. "+
			"To give up, run millrace mirror promote %v on the other cluster.", admin.Text(f.Name))
	case herePromoted:
		return "The other cluster refuses writes. Do not promote it, because this one may take them already. Run the command again to finish."
	}
	return ""
}

// Run does the steps that are left.
func (f *FailBack) Run(ctx context.Context) error {
	here, there, err := f.mirrors()
	if err != nil {
		return err
	}
	here.State, there.State = here.Ordered(), there.Ordered()
	switch {
	case there.State == protocol.MirrorPromoted:
		return f.follow(ctx, there)
	case there.State == protocol.MirrorDraining:
		f.reached = thereStopped
		return f.follow(ctx, there)
	case there.State == protocol.MirrorFollowing && here.State == protocol.MirrorPromoted:
		return nil
	case there.State == protocol.MirrorFollowing || here.State == "":
		return errors.New("the mirror of the other cluster is not promoted, so there is nothing to move back")
	case here.State == protocol.MirrorFollowing:
		return f.drain(ctx, there)
	case here.State == protocol.MirrorPaused:
		return errors.New("the mirror of this cluster is paused: resume it first")
	case here.State == protocol.MirrorPromoted:
		return f.takeOver()
	}
	// The shards here disagree. Unless one of them is promoted, they may still lack writes.
	switch err := f.change(f.Here, "RESUME"); {
	case wasPromoted(err):
		return f.takeOver()
	case err != nil:
		return err
	}
	return f.drain(ctx, there)
}

// wasPromoted reports whether a shard has refused a RESUME because it takes the writes of clients.
func wasPromoted(err error) bool {
	return admin.Refused(err, "ERR") && strings.Contains(err.Error(), "or it was promoted")
}

// mirrors returns the mirror of each side. It fails unless the other side mirrors this one.
func (f *FailBack) mirrors() (here, there admin.Mirror, err error) {
	if here, err = f.Here.Mirror(f.Name); err != nil {
		return here, there, err
	}
	if there, err = f.There.Mirror(f.Name); err != nil {
		return here, there, err
	}
	var self string
	if err := f.Here.Operate(&self, "FEED", "ID"); err != nil {
		return here, there, err
	}
	switch {
	case there.State == "":
		err = fmt.Errorf("the other cluster has no mirror %q", f.Name)
	case there.Cluster != self:
		err = fmt.Errorf("the source of the mirror %q was another cluster than this one. To fill a new or restored cluster, "+
			"create a mirror in it and promote that; see docs/how-to/mirrors.md", f.Name)
	}
	return here, there, err
}

// change sends MILLRACE MIRROR with a verb to one side.
func (f *FailBack) change(c *admin.Conn, verb string, words ...string) error {
	return c.Operate(new(string), append([]string{"MIRROR", verb, f.Name}, words...)...)
}

// create makes one side a mirror of the same names that the promoted side has copied.
func (f *FailBack) create(c *admin.Conn, from string, like admin.Mirror, words ...string) error {
	words = append([]string{from, like.Prefix}, words...)
	if !like.Tagged {
		words = append(words, "EXACT")
	}
	return f.change(c, "CREATE", words...)
}

// follow does step 1 and the rest.
func (f *FailBack) follow(ctx context.Context, there admin.Mirror) error {
	if err := f.confirm(ctx, protocol.Mirror{Prefix: there.Prefix, Tagged: there.Tagged}, there.Cluster); err != nil {
		return err
	}
	f.reached = max(f.reached, hereFollows)
	if err := f.create(f.Here, f.From, there); err != nil {
		return err
	}
	if err := f.catchUp(ctx); err != nil {
		return err
	}
	return f.drain(ctx, there)
}

// drain does step 2 and the rest.
func (f *FailBack) drain(ctx context.Context, there admin.Mirror) error {
	f.reached = thereStopped
	if there.State == protocol.MirrorDraining { // another DRAIN would undo a promotion that came during step 1
		if err := f.checkNotGivenUp(ctx, protocol.MirrorDraining); err != nil {
			return err
		}
	}
	if there.State != protocol.MirrorPaused {
		if err := f.awaitWorkers(ctx, there); err != nil {
			return err
		}
	}
	if err := f.create(f.There, there.From, there, "PAUSED"); err != nil {
		return err
	}
	if err := f.catchUp(ctx); err != nil {
		return err
	}
	if err := f.checkNotGivenUp(ctx, protocol.MirrorPaused); err != nil {
		return err
	}
	// Delayed entries may run here before the other side follows again. Without this note it would take them for lost ones.
	err := f.change(f.There, "COPIED")
	if err != nil && !admin.Refused(err, "ERR unknown subcommand") { // below level.FailbacksConfirmCopies they are not copied
		return err
	}
	return f.takeOver()
}

var (
	errUnreached = errors.New("the other cluster does not reach this one; docs/how-to/mirrors.md has the steps for new addresses")
	errGivenUp   = errors.New("the other cluster was promoted again, which gives up the failback")
)

// awaitWorkers stops the deliveries of the other side, and waits until its workers hold no jobs or the Grace is over.
func (f *FailBack) awaitWorkers(ctx context.Context, there admin.Mirror) error {
	err := f.change(f.There, "DRAIN")
	switch {
	case admin.Refused(err, "ERR unknown subcommand"): // it is below level.FailbacksDrain, and Stakes.Partial has said so
		return nil
	case admin.Refused(err, "ERR the source"):
		if there.State == protocol.MirrorPromoted {
			f.reached = hereFollows
		}
		return fmt.Errorf("%w (%w)", errUnreached, err)
	case err != nil:
		return err
	}
	var cluster string
	if err := f.There.Operate(&cluster, "FEED", "ID"); err != nil {
		return err
	}
	feed, m := Over(f.There, cluster).patient(), protocol.Mirror{Prefix: there.Prefix, Tagged: there.Tagged}
	for end := time.Now().Add(f.Grace); ; {
		busy, err := busyGroups(ctx, feed, m)
		if err == nil { // a promoted shard calls no group busy
			err = f.checkNotGivenUp(ctx, protocol.MirrorDraining, there.State)
		}
		if err != nil || busy.Count == 0 {
			return err
		}
		if !time.Now().Before(end) {
			f.Unfinished(busy)
			return nil
		}
		f.Progress("Workers of the other cluster hold jobs of %d groups, such as %s.", busy.Count, busy.Names[0])
		if !tick.Sleep(ctx, roundPause) {
			return ctx.Err()
		}
	}
}

// checkNotGivenUp returns errGivenUp if the other side is promoted, or has none of the expected states, as in a partial promotion.
func (f *FailBack) checkNotGivenUp(ctx context.Context, expected ...string) error {
	var m admin.Mirror
	err := persist(ctx, writePatience, func() (err error) {
		m, err = f.There.Mirror(f.Name)
		return err
	})
	switch {
	case err != nil:
		return err
	case m.State == protocol.MirrorPromoted:
		f.reached = hereFollows
		return errGivenUp
	case !slices.Contains(expected, m.State):
		return errGivenUp
	}
	return nil
}

// busyGroups returns the groups of a draining mirror of which a worker holds a job. A partitioned stream counts once, under its own name.
func busyGroups(ctx context.Context, f Feed, m protocol.Mirror) (_ Groups, err error) {
	type group struct{ stream, name string }
	busy := make(map[group]bool)
	for page := (protocol.FeedHeads{}); page.Next < protocol.SlotCursor(kv.Slots); {
		if page, err = f.heads(ctx, m, page.Next); err != nil {
			return Groups{}, err
		}
		for _, h := range page.Heads {
			stream := h.Name
			if h.IsPartition() {
				stream, _, _ = partition.ParseName(h.Name)
			}
			for _, g := range h.Groups {
				if g.Busy {
					busy[group{string(stream), string(g.Name)}] = true
				}
			}
		}
	}
	var names []string
	for g := range busy {
		names = append(names, groupName([]byte(g.stream), []byte(g.name)))
	}
	slices.Sort(names)
	return Groups{Count: len(names), Names: names[:min(len(names), maxNamedGroups)]}, nil
}

// takeOver does steps 4 and 5.
func (f *FailBack) takeOver() error {
	f.reached = herePromoted
	if err := f.change(f.Here, "PROMOTE"); err != nil {
		return err
	}
	err := f.change(f.There, "RESUME")
	if wasPromoted(err) {
		f.reached = unchanged
		return errors.New("both clusters take writes, because the other one is promoted at least in part: promote it again, and then fail back")
	}
	return err
}

// refuseDelayed fails if a stream here has delayed entries, and other partitions than at the source. Without their state a mirror can neither
// scale nor replace such a stream, so the failback would never end.
func refuseDelayed(ctx context.Context, here, source Feed, m protocol.Mirror) (err error) {
	for page := (protocol.FeedHeads{}); page.Next < protocol.SlotCursor(kv.Slots); {
		if page, err = here.heads(ctx, m, page.Next); err != nil {
			return err
		}
		for _, h := range page.Heads {
			if h.Scheduled == 0 {
				continue
			}
			there, err := source.head(ctx, h.Name)
			if err != nil && !unserved(err) { // a source below level 3 has no partitions
				return err
			}
			name, fits := h.Name, there.Part == nil
			if h.IsPartition() {
				name, _, _ = partition.ParseName(h.Name)
				fits = isOrigin(&h) || there.IsPartition() && slices.Equal(there.Part.Cuts, h.Part.Cuts)
			}
			if fits && h.IsPartition() {
				if fits, err = rootFits(ctx, here, source, name); err != nil {
					return err
				}
			}
			if !fits {
				return fmt.Errorf("%q has delayed entries here, and other partitions in the other cluster; nothing was changed. "+
					"List them with XSCHED LIST, cancel them with XSCHED CANCEL, and fail back again", name)
			}
		}
	}
	return nil
}

// rootFits reports whether the partitioned stream here can become a copy of the source's without being replaced.
func rootFits(ctx context.Context, here, source Feed, name []byte) (_ bool, err error) {
	var p pair
	if p.here, err = here.head(ctx, name); err == nil {
		p.there, err = source.head(ctx, name)
	}
	if unserved(err) { // a source below level 3 has no partitions
		return false, nil
	}
	if err == nil {
		err = p.skipEmptyOrigin(ctx, source)
	}
	return err == nil && p.here.IsRoot() && p.there.IsRoot() && grewFrom(p.there.Part.Layout, p.here.Part.Layout), err
}

// confirm asks the operator, unless the delayed entries of this side forbid the failback. self is the ID of this side.
func (f *FailBack) confirm(ctx context.Context, m protocol.Mirror, self string) error {
	var cluster string
	if err := f.There.Operate(&cluster, "FEED", "ID"); err != nil {
		return err
	}
	here, there := Over(f.Here, self), Over(f.There, cluster)
	stakes, err := stakesOf(ctx, here, there, m)
	if err == nil && stakes.Partial {
		err = refuseDelayed(ctx, here, there, m)
	}
	if err != nil {
		return err
	}
	return f.Confirm(stakes)
}

// catchUp waits until this side has all that the other one has now.
func (f *FailBack) catchUp(ctx context.Context) error {
	for began := time.Now(); tick.Sleep(ctx, 100*time.Millisecond); {
		waited := time.Since(began)
		m, err := f.Here.Mirror(f.Name)
		switch {
		case admin.Refused(err, "TRYAGAIN", "OVERLOADED"):
		case err != nil || m.Ordered() != protocol.MirrorFollowing:
			return cmp.Or(err, errChanged)
		case m.LagMS >= 0 && m.LagMS < waited.Milliseconds():
			return nil
		}
		f.Progress("%d entries are missing here. %s", m.LagEntries, m.Problem)
	}
	return ctx.Err()
}
