package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	lru "github.com/hashicorp/golang-lru/v2"

	"millrace/internal/format/cold"
	"millrace/internal/kv"
	"millrace/node/placement"
	"millrace/node/tier"
	"millrace/resp"
	"millrace/state"
)

// ErrNoTier is wrapped by the error of work that needs cold entries which the repository lacks, if it has no Tier.
var ErrNoTier = errors.New("cold entries that were not copied are only in the bucket of the cluster: name it with --tier")

// recentColdFiles is the number of files that a coldReader keeps in memory. It drops the least recently used one.
const recentColdFiles = 32

// coldReader reads blocks from their copies in the repository, and the others from Tier. It is safe for concurrent use.
type coldReader struct {
	repository *Repository
	files      func() (coldFiles, error)
	recent     *lru.Cache[string, func() ([]byte, error)] // the contents of files, by name
}

// newColdReader returns a reader that calls list when it first needs the files.
func (r *Repository) newColdReader(list func() (coldFiles, error)) coldReader {
	recent, _ := lru.New[string, func() ([]byte, error)](recentColdFiles) // fails only for another size
	return coldReader{r, sync.OnceValues(list), recent}
}

// block returns the stored bytes of a block, which it has verified.
func (c coldReader) block(ctx context.Context, ref cold.Ref) ([]byte, error) {
	files, err := c.files()
	if err != nil {
		return nil, err
	}
	f, ok := files.at(ref.Object, int64(ref.Offset))
	if !ok {
		return c.repository.tierBlock(ctx, ref)
	}
	read, ok := c.recent.Get(f.File)
	if !ok {
		read = sync.OnceValues(func() ([]byte, error) { return c.repository.getPiece(ctx, f.Piece) })
		if f.Bytes > int64(ref.Size) { // otherwise the file may be large, and has nothing for a further read
			if other, raced, _ := c.recent.PeekOrAdd(f.File, read); raced {
				read = other
			}
		}
	}
	content, err := read()
	if err != nil {
		return nil, err
	}
	stored := content[min(int64(ref.Offset)-f.offset, int64(len(content))):]
	stored = bytes.Clone(stored[:min(int(ref.Size), len(stored))]) // so that a cached block does not keep its file in memory
	if err := ref.Verify(stored); err != nil {
		return nil, damaged(f.File, err)
	}
	return stored, nil
}

// coldView is a rebuilt state. Its reads fetch cold blocks, if there is a source.
type coldView struct {
	kv.Reader
	done   <-chan struct{} // ends its iterators
	stored func(cold.Ref) ([]byte, error)
	source *tier.Source // decodes the blocks of stored
}

func (r *Repository) newColdView(ctx context.Context, state kv.Reader) coldView {
	blocks := r.newColdReader(func() (coldFiles, error) { return r.listCold(ctx) })
	stored := func(ref cold.Ref) ([]byte, error) { return blocks.block(ctx, ref) }
	return coldView{Reader: state, done: ctx.Done(), stored: stored, source: tier.NewSource(stored)}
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
	cause := v.source.Err()
	if errors.Is(cause, ErrNoTier) {
		return fmt.Errorf("%w: %w", err, cause)
	}
	return cmp.Or(cause, err)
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

// tierBlock returns a block as Tier has it.
func (r *Repository) tierBlock(ctx context.Context, ref cold.Ref) ([]byte, error) {
	if r.Tier == nil {
		return nil, ErrNoTier
	}
	stored, err := r.Tier.Get(ctx, ref)
	return stored, asDamage(r.Tier, err)
}

// expectMarker makes Tier refuse to work unless it is the bucket of the cluster with the map m. An archive may reach from
// before the first marker, and then any marker passes.
func (r *Repository) expectMarker(m *placement.Map) {
	if r.Tier != nil {
		r.Tier.Expect(m.Tier.Marker)
	}
}

// checkTier returns an error unless Tier is the bucket of the cluster with the map m. It does nothing without Tier.
func (r *Repository) checkTier(ctx context.Context, m *placement.Map) error {
	if r.Tier == nil {
		return nil
	}
	r.expectMarker(m)
	if err := r.Tier.Check(ctx); err != nil {
		return fmt.Errorf("--tier: %w", err)
	}
	return nil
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
