package purge

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"millrace/internal/format/remains"
	"millrace/internal/protocol/call"
)

// maxOrderBytes is the size of names at which an order takes no further one.
const maxOrderBytes = 64 << 10

var errNoRoom = errors.New("the disks are nearly full, and blocks with deleted entries take room to be rewritten; " +
	"add room or delete whole keys, and then repeat the vacuum")

// maxWalks bounds the walks over all keys. A further one is needed only after errLostTrack.
const maxWalks = 3

var errLostTrack = errors.New("too many streams were renamed or copied during the purge, or its leaders have restarted; repeat the vacuum")

// keys drops the remains of all keys. It tells progress how many keys it has looked at.
func (p *purge) keys(ctx context.Context, progress func(looked int64)) (err error) {
	var looked int64
	for range maxWalks {
		err = p.walk(ctx, func(keys int) {
			looked += int64(keys)
			progress(looked)
		})
		if !errors.Is(err, errLostTrack) {
			break
		}
	}
	return err
}

// walk drops the remains of all keys, page by page. It tells done the number of keys in each page.
func (p *purge) walk(ctx context.Context, done func(keys int)) error {
	var before remains.Page
	var followed uint64 // no move up to this modification number has taken remains into an earlier page
	for !before.Last {
		page, _, err := p.page(ctx, remains.Query{From: before.Next})
		if err != nil {
			return err
		}
		if before.InSlot { // a stream may have moved from this page into an earlier one
			_, followed, err = p.page(ctx, remains.Query{MovedAfter: followed})
			if err != nil {
				return err
			}
		} else {
			followed = page.Modified
		}
		done(page.Looked)
		before = page
	}
	return nil
}

// value identifies a key that needs only one order; see remains.Key.
type value struct {
	name   string
	number uint64
}

// page drops the remains of the keys that q finds, and repeats q until it finds none. It returns the first answer, and the
// modification number of the last one.
func (p *purge) page(ctx context.Context, q remains.Query) (first remains.Page, cleanAt uint64, err error) {
	q.StartMS = p.start.NowMS
	if first, err = ask[remains.Page](ctx, p, call.Read, q.Command()); err != nil {
		return first, 0, err
	}
	q.Until, q.HorizonMS = first.Next, first.HorizonMS
	cleanAt, err = p.clear(ctx, &q, first)
	return first, cleanAt, err
}

// clear does the work of page, from the first answer on.
func (p *purge) clear(ctx context.Context, q *remains.Query, page remains.Page) (cleanAt uint64, err error) {
	var rewrites stall
	var awaited []string // the objects of the last round
	ordered := make(map[value]bool)
	for {
		if page.Forgotten {
			return 0, errLostTrack
		}
		found := slices.DeleteFunc(page.Keys, func(k remains.Key) bool { return ordered[value{string(k.Name), k.Number}] })
		if len(found) == 0 {
			return page.Modified, nil
		}
		var names [][]byte
		var objects []string
		for _, k := range found {
			if k.Object == "" {
				names = append(names, k.Name)
			} else {
				objects = append(objects, k.Object)
			}
			if k.Number != 0 {
				ordered[value{string(k.Name), k.Number}] = true
			}
		}
		if err := p.order(ctx, names); err != nil {
			return 0, err
		}
		if len(names) == 0 {
			moved := !slices.Equal(objects, awaited)
			if rewrites.lasts(p.Clock.Now(), moved) {
				return 0, fmt.Errorf("the segment %s of %.200q has deleted entries, and was not replaced within %v; "+
					"millrace tier status and millrace tier verify show why", objects[0], found[0].Name, stallTimeout)
			}
			awaited = objects
			if err := p.awaitBucket(ctx, found[0].Name); err != nil {
				return 0, err
			}
		}
		page, err = ask[remains.Page](ctx, p, call.Read, q.Command())
		if err != nil {
			return 0, err
		}
	}
}

// order sends orders until all these keys are finished.
func (p *purge) order(ctx context.Context, names [][]byte) error {
	var loads stall
	for o := (remains.Order{StartMS: p.start.NowMS}); len(names) > 0; {
		o.NoSpace = p.NoSpace(p.shard)
		step, err := ask[remains.Step](ctx, p, call.Write, o.Command(firstNames(names)))
		if err != nil {
			return err
		}
		names, o.Resume = names[step.Finished:], step.Resume
		needsBucket := step.Obstacle == remains.NeedsBucket
		switch {
		case step.Obstacle == remains.NeedsRoom:
			return errNoRoom
		case loads.lasts(p.Clock.Now(), step.Finished > 0 || !needsBucket):
			return fmt.Errorf("a trim of %.200q needs cold entries that cannot be read; millrace tier verify shows why", names[0])
		case needsBucket:
			if err := p.awaitBucket(ctx, names[0]); err != nil {
				return err
			}
		}
	}
	return nil
}

// firstNames returns the names for one order.
func firstNames(names [][]byte) [][]byte {
	n := 0
	for size := 0; n < min(len(names), remains.MaxNames) && size < maxOrderBytes; n++ {
		size += len(names[n])
	}
	return names[:n]
}

// awaitBucket pauses while the shard's leader works on the cold entries of a stream. It fails at once if the bucket is away.
func (p *purge) awaitBucket(ctx context.Context, name []byte) error {
	if err := p.Bucket.CheckBucket(ctx); err != nil {
		return fmt.Errorf("%.200q has deleted entries in the bucket, which cannot be used (%w); repeat the vacuum when it is back", name, err)
	}
	return p.sleep(ctx, pollInterval)
}
