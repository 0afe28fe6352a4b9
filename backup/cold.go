package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"golang.org/x/sync/errgroup"

	"millrace/internal/format/cold"
	"millrace/internal/service/tier"
	"millrace/internal/state"
	"millrace/kv"
	"millrace/kv/pebblekv"
	"millrace/placement"
	"millrace/resp"
)

// ErrNoTier is wrapped by the error of work that needs cold entries, in a repository without Tier.
var ErrNoTier = errors.New("a backup does not contain cold entries: name the bucket of the cluster with --tier")

// coldView is a rebuilt state. Its reads fetch cold blocks, if there is a source.
type coldView struct {
	kv.Reader
	done   <-chan struct{} // ends its iterators
	bucket *tier.Bucket
	source *tier.Source
}

func (r *Repository) newColdView(ctx context.Context, state kv.Reader) coldView {
	v := coldView{Reader: state, done: ctx.Done(), bucket: r.Tier}
	if r.Tier != nil {
		v.source = r.Tier.Source(ctx)
	}
	return v
}

// Iter implements kv.Reader.
func (v coldView) Iter(lo, hi []byte) (kv.Iterator, error) {
	it, err := v.Reader.Iter(lo, hi)
	if err != nil {
		return nil, err
	}
	return &endingIter{Iterator: it, done: v.done}, nil
}

// endingIter fails once done is closed, so that a check of gigabytes can be interrupted.
type endingIter struct {
	kv.Iterator
	done <-chan struct{}
	err  error
}

func (it *endingIter) Next() bool {
	select {
	case <-it.done:
		it.err = context.Canceled
		return false
	default:
		return it.Iterator.Next()
	}
}

func (it *endingIter) Valid() bool  { return it.err == nil && it.Iterator.Valid() }
func (it *endingIter) Error() error { return cmp.Or(it.err, it.Iterator.Error()) }

// ColdBlock implements cold.Source.
func (v coldView) ColdBlock(ref cold.Ref) *cold.Block {
	if v.source == nil {
		return nil
	}
	return v.source.ColdBlock(ref)
}

// explain adds the cause to an error that is a miss.
func (v coldView) explain(err error) error {
	if _, missed := errors.AsType[*cold.Miss](err); !missed {
		return err
	}
	if v.source == nil {
		return fmt.Errorf("%w: %w", err, ErrNoTier)
	}
	return asDamage(v.bucket, cmp.Or(v.source.Err(), err))
}

// bucketDamage is an ErrDamaged whose text blames the bucket of tiered storage, because the repository is sound.
type bucketDamage struct{ error }

func (d bucketDamage) Unwrap() []error { return []error{d.error, ErrDamaged} }

// asDamage makes the error of a lost block an ErrDamaged, unless the tool only lacks the identity for it.
func asDamage(b *tier.Bucket, err error) error {
	if _, lost := errors.AsType[*cold.Lost](err); lost && !tier.LacksIdentity(err) {
		return bucketDamage{fmt.Errorf("the bucket %s has lost a segment: TIERLOST %w", b.Address(), err)}
	}
	return err
}

// storedBlock returns a block as Tier has it.
func (r *Repository) storedBlock(ctx context.Context, ref cold.Ref) ([]byte, error) {
	if r.Tier == nil {
		return nil, ErrNoTier
	}
	stored, err := r.Tier.Get(ctx, ref)
	return stored, asDamage(r.Tier, err)
}

// checkTier returns an error unless Tier is the bucket of the cluster with the map m. It does nothing without Tier.
func (r *Repository) checkTier(ctx context.Context, m *placement.Map) error {
	if r.Tier == nil {
		return nil
	}
	if m.Tier.Marker != "" { // an archive may reach from before the first marker
		r.Tier.Expect(m.Tier.Marker)
	}
	if err := r.Tier.Check(ctx); err != nil {
		return fmt.Errorf("--tier: %w", err)
	}
	return nil
}

// HadTier reports whether the cluster had a bucket at the time of the backup that p begins with.
func (r *Repository) HadTier(ctx context.Context, p *Point) (bool, error) {
	m, err := r.Map(ctx, p)
	return err == nil && m.Tier.Marker != "", err
}

// IsHeld reports whether a hold in Tier protects the cold entries of p. If the repository is readable, it also checks that Tier is the right bucket.
func (r *Repository) IsHeld(ctx context.Context, p *Point) (bool, error) {
	if r.Readable() {
		m, err := r.Map(ctx, p)
		if err == nil {
			err = r.checkTier(ctx, m)
		}
		if err != nil {
			return false, err
		}
	}
	holds, err := r.Tier.Holds(ctx)
	atMS := uint64(p.Time.UnixMilli())
	return slices.ContainsFunc(holds, func(h tier.Hold) bool { return h.Covers(atMS, atMS) }), err
}

// eachPage reads a list of a rebuilt shard, page by page. take returns the cursor of the next page, which is empty after the last.
func eachPage(view kv.Reader, first, last uint16, nowMS int64, command func(cursor []byte) [][]byte, take func(resp.Value) ([]byte, error)) error {
	s := state.New(first, last)
	for cursor := []byte(nil); ; {
		replies, refusal, err := s.Read(view, nowMS, [][][]byte{command(cursor)})
		if err != nil {
			return err
		}
		if refusal != nil {
			return fmt.Errorf("list the segments: %s", refusal.Str)
		}
		if cursor, err = take(replies[0]); err != nil || len(cursor) == 0 {
			return err
		}
	}
}

// eachSegment calls visit with the segments of a rebuilt shard, also those that wait to be deleted. It leaves out uploads that were under way.
func eachSegment(view kv.Reader, first, last uint16, nowMS int64, visit func(*cold.Segment)) error {
	return eachPage(view, first, last, nowMS, cold.SegmentsCommand, func(v resp.Value) ([]byte, error) {
		page, err := cold.ParseSegments(v)
		for i := range page.Segments {
			if len(page.Segments[i].Rows) > 0 {
				visit(&page.Segments[i])
			}
		}
		return page.Next, err
	})
}

// eachUsedSegment is eachSegment for those with live entries. The others may be lost without harm, as after a tier drop.
func eachUsedSegment(view kv.Reader, first, last uint16, nowMS int64, visit func(*cold.UsedSegment) error) error {
	return eachPage(view, first, last, nowMS, cold.UsedCommand, func(v resp.Value) ([]byte, error) {
		page, err := cold.ParseUsed(v)
		for i := 0; err == nil && i < len(page.Segments); i++ {
			if len(page.Segments[i].LiveRefs()) > 0 {
				err = visit(&page.Segments[i])
			}
		}
		return page.Next, err
	})
}

// ColdObjects counts the objects with cold entries that a state needs.
type ColdObjects struct {
	Needed, Missing int
	FirstMissing    string
}

// count adds a segment. have lists the bucket, and is nil without one.
func (n *ColdObjects) count(s *cold.UsedSegment, have map[string]tier.Object) {
	n.Needed++
	if _, ok := have[s.Object]; !ok && have != nil {
		n.Missing, n.FirstMissing = n.Missing+1, cmp.Or(n.FirstMissing, s.Object)
	}
}

// VerifyObjects checks that Tier has each object that p needs, and returns an ErrDamaged otherwise. It reads no object,
// but rebuilds p as Visit does, because only the state names them.
func (r *Repository) VerifyObjects(ctx context.Context, p *Point) error {
	if r.Tier == nil {
		return ErrNoTier
	}
	var n ColdObjects
	var have map[string]tier.Object
	err := r.Visit(ctx, p, func(view kv.Reader, first, last uint16) (err error) {
		if have == nil { // only now, because Visit has checked that the bucket is the right one
			if have, err = r.Tier.List(ctx); err != nil {
				return err
			}
		}
		return eachUsedSegment(view, first, last, p.Time.UnixMilli(), func(s *cold.UsedSegment) error {
			n.count(s, have)
			return ctx.Err()
		})
	})
	if err == nil && n.Missing > 0 {
		return bucketDamage{fmt.Errorf("the bucket %s lacks %d of %d objects that backup %s needs, such as %s", r.Tier.Address(), n.Missing, n.Needed, p.Backup.ID, n.FirstMissing)}
	}
	return err
}

// countCold counts the objects that the state of p in db needs. With Tier, it also counts those that the bucket lacks.
// inherited has the other clusters that have uploaded some of them, each with the time at which its last such upload began.
func (r *Repository) countCold(ctx context.Context, p *Point, m *placement.Map, db *pebble.DB) (n ColdObjects, inherited map[string]int64, err error) {
	inherited = make(map[string]int64)
	var have map[string]tier.Object
	if r.Tier != nil {
		have, err = r.Tier.List(ctx)
	}
	for i := 0; err == nil && i < len(m.Shards); i++ {
		view, first, last := pebblekv.Reader{R: db}, m.Shards[i].First, m.Shards[i].Last
		err = eachSegment(view, first, last, p.Time.UnixMilli(), func(s *cold.Segment) {
			if uploader, _, _ := strings.Cut(s.Object, "/"); uploader != m.ClusterID {
				inherited[uploader] = max(inherited[uploader], s.BornMS)
			}
		})
		if err == nil {
			err = eachUsedSegment(view, first, last, p.Time.UnixMilli(), func(s *cold.UsedSegment) error {
				n.count(s, have)
				return ctx.Err()
			})
		}
	}
	return n, inherited, err
}

// verifyCold reads each live cold block of a rebuilt shard from Tier, and checks its sum.
func (r *Repository) verifyCold(ctx context.Context, state kv.Reader, first, last uint16, nowMS int64) error {
	read := int64(0)
	return eachUsedSegment(state, first, last, nowMS, func(s *cold.UsedSegment) error {
		reading, ctx := errgroup.WithContext(ctx)
		reading.SetLimit(transfers)
		for _, ref := range s.LiveRefs() {
			reading.Go(func() error {
				_, err := r.storedBlock(ctx, ref)
				return err
			})
		}
		err := reading.Wait()
		read += s.Size()
		r.report(read, 0)
		return err
	})
}
