package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"millrace/admin"
	"millrace/internal/tick"
	"millrace/kv"
	"millrace/stream"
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
	var self string
	here, err := f.Here.Mirror(f.Name)
	there, err2 := f.There.Mirror(f.Name)
	switch err = cmp.Or(err, err2, f.Here.Operate(&self, "FEED", "ID")); {
	case err != nil:
		return err
	case there.Cluster != self:
		return fmt.Errorf("the other cluster has no mirror %q of this one", f.Name)
	}
	change := func(c *admin.Conn, verb string, words ...string) func() error {
		return func() error { return c.Operate(new(string), append([]string{"MIRROR", verb, f.Name}, words...)...) }
	}
	catchUp := func() error { return f.catchUp(ctx) }
	steps := []func() error{
		func() error { return f.confirm(ctx, there.Prefix) }, change(f.Here, "CREATE", f.From, there.Prefix), catchUp,
		change(f.There, "CREATE", there.From, there.Prefix, "PAUSED"), catchUp,
		change(f.Here, "PROMOTE"), change(f.There, "RESUME"),
	}
	switch {
	case there.State == stream.MirrorPromoted:
	case there.State == stream.MirrorFollowing && here.State == stream.MirrorPromoted:
		return nil
	case there.State == stream.MirrorFollowing || here.State == "":
		return errors.New("the mirror of the other cluster is not promoted, so there is nothing to move back")
	case here.State == stream.MirrorFollowing:
		steps = steps[3:]
	case here.State == stream.MirrorPaused:
		return errors.New("the mirror of this cluster is paused: resume it first")
	default:
		steps = steps[5:]
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func (f *FailBack) confirm(ctx context.Context, prefix string) error {
	cluster, scheduled := "", uint64(0)
	err := f.There.Operate(&cluster, "FEED", "ID")
	for page := (stream.FeedHeads{}); err == nil && page.Next < stream.SlotCursor(kv.Slots); {
		err = Over(f.There, cluster)(ctx, &page, "HEADS", fmt.Sprint(page.Next), prefix)
		for _, h := range page.Heads {
			scheduled += h.Scheduled
		}
	}
	if err != nil {
		return err
	}
	return f.Confirm(prefix, scheduled)
}

// catchUp waits until this side has all that the other one has now.
func (f *FailBack) catchUp(ctx context.Context) error {
	for began := time.Now(); tick.Sleep(ctx, 100*time.Millisecond); {
		waited := time.Since(began)
		m, err := f.Here.Mirror(f.Name)
		switch {
		case admin.Refused(err, "TRYAGAIN", "OVERLOADED"):
		case err != nil || m.State != stream.MirrorFollowing:
			return cmp.Or(err, errChanged)
		case m.LagMS >= 0 && m.LagMS < waited.Milliseconds():
			return nil
		}
		f.Progress("%d entries are missing here. %s", m.LagEntries, m.Problem)
	}
	return ctx.Err()
}
