package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"millrace/admin"
	"millrace/internal/base/tick"
	"millrace/internal/format/partition"
	"millrace/internal/state/streams"
	"millrace/kv"
)

// FailBack moves the writes from a promoted cluster back to its former source:
//
//	   here       there
//	1  following  promoted   clients write there
//	2  following  paused     nobody writes, and the last entries arrive
//	3  promoted   paused     clients write here
//	4  promoted   following
//
// After an interruption it goes on from the states that it finds.
type FailBack struct {
	Name        string
	Here, There *admin.Conn
	From        string                                      // the addresses of There, for the nodes of Here
	Confirm     func(prefix string, scheduled uint64) error // scheduled entries stay there
	Progress    func(format string, args ...any)
}

// Run does the steps that are left.
func (f *FailBack) Run(ctx context.Context) error {
	here, there, err := f.mirrors()
	if err != nil {
		return err
	}
	here.State, there.State = here.Ordered(), there.Ordered()
	switch {
	case there.State == streams.MirrorPromoted:
		return f.follow(ctx, there)
	case there.State == streams.MirrorFollowing && here.State == streams.MirrorPromoted:
		return nil
	case there.State == streams.MirrorFollowing || here.State == "":
		return errors.New("the mirror of the other cluster is not promoted, so there is nothing to move back")
	case here.State == streams.MirrorFollowing:
		return f.drain(ctx, there)
	case here.State == streams.MirrorPaused:
		return errors.New("the mirror of this cluster is paused: resume it first")
	}
	return f.takeOver()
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
	if err = f.Here.Operate(&self, "FEED", "ID"); err == nil && there.Cluster != self {
		err = fmt.Errorf("the other cluster has no mirror %q of this one", f.Name)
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
	if err := f.confirm(ctx, streams.Mirror{Prefix: there.Prefix, Tagged: there.Tagged}, there.Cluster); err != nil {
		return err
	}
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
	if err := f.create(f.There, there.From, there, "PAUSED"); err != nil {
		return err
	}
	if err := f.catchUp(ctx); err != nil {
		return err
	}
	return f.takeOver()
}

// takeOver does steps 3 and 4.
func (f *FailBack) takeOver() error {
	if err := f.change(f.Here, "PROMOTE"); err != nil {
		return err
	}
	return f.change(f.There, "RESUME")
}

// refuseDelayed fails if a stream here has delayed entries, and other partitions than at the source. A mirror can neither
// scale nor replace such a stream, so the failback would never end.
func refuseDelayed(ctx context.Context, here, source Feed, m streams.Mirror) (err error) {
	for page := (streams.FeedHeads{}); page.Next < streams.SlotCursor(kv.Slots); {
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

// confirm checks the scheduled entries of this side, whose ID is self, counts those of the other, and asks the operator.
func (f *FailBack) confirm(ctx context.Context, m streams.Mirror, self string) error {
	cluster, scheduled := "", uint64(0)
	err := f.There.Operate(&cluster, "FEED", "ID")
	if err == nil {
		err = refuseDelayed(ctx, Over(f.Here, self), Over(f.There, cluster), m)
	}
	for page := (streams.FeedHeads{}); err == nil && page.Next < streams.SlotCursor(kv.Slots); {
		page, err = Over(f.There, cluster).heads(ctx, m, page.Next)
		for _, h := range page.Heads {
			scheduled += h.Scheduled
		}
	}
	if err != nil {
		return err
	}
	return f.Confirm(m.Prefix, scheduled)
}

// catchUp waits until this side has all that the other one has now.
func (f *FailBack) catchUp(ctx context.Context) error {
	for began := time.Now(); tick.Sleep(ctx, 100*time.Millisecond); {
		waited := time.Since(began)
		m, err := f.Here.Mirror(f.Name)
		switch {
		case admin.Refused(err, "TRYAGAIN", "OVERLOADED"):
		case err != nil || m.Ordered() != streams.MirrorFollowing:
			return cmp.Or(err, errChanged)
		case m.LagMS >= 0 && m.LagMS < waited.Milliseconds():
			return nil
		}
		f.Progress("%d entries are missing here. %s", m.LagEntries, m.Problem)
	}
	return ctx.Err()
}
