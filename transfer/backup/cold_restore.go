package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"golang.org/x/sync/errgroup"

	"millrace/internal/format/cold"
	"millrace/internal/kv/pebblekv"
	"millrace/node/placement"
	"millrace/node/tier"
)

// objectWriters is the number of objects that a restore writes at once. Each takes 8 MiB of memory on its way to S3.
const objectWriters = 4

var errWouldDecrypt = errors.New("the bucket of the cluster was encrypted, and a restore writes no cold entries in the clear: " +
	"give it the --tier-identity-file of the new nodes, which may hold a new identity")

// ColdObjects counts the objects with cold entries that a state needs.
type ColdObjects struct {
	Needed       int
	Written      int // from the repository into the bucket
	Missing      int // in both, as a whole or in part
	FirstMissing string
}

func (n *ColdObjects) noteMissing(object string) {
	n.Missing, n.FirstMissing = n.Missing+1, cmp.Or(n.FirstMissing, object)
}

// coldRestore gives the bucket of a restored cluster its objects. It deletes nothing, and replaces only an object that is cut short,
// because the old cluster may still use the bucket.
type coldRestore struct {
	repository *Repository
	files      coldFiles
	blocks     coldReader
	newBucket  bool
}

// newColdRestore checks that Tier can serve p. If Tier is another bucket than that of the map m, it gets a marker, which
// m then names. That is never a copy of the old marker, so that the old cluster cannot mistake this bucket for its own.
func (r *Repository) newColdRestore(ctx context.Context, p *Point, m *placement.Map) (c *coldRestore, err error) {
	c = &coldRestore{repository: r}
	if r.Tier == nil {
		return c, nil
	}
	if c.files, err = r.listCold(ctx); err != nil {
		return nil, err
	}
	c.blocks = r.newColdReader(func() (coldFiles, error) { return c.files, nil })
	err = r.checkTier(ctx, m)
	if !errors.Is(err, tier.ErrNoMarker) {
		return c, err
	}
	if !p.HasCold() && len(c.files) == 0 {
		return nil, fmt.Errorf("%w. The repository has no cold entries to fill another one with", err)
	}
	for object := range c.files {
		if c.wouldDecrypt(object) {
			return nil, errWouldDecrypt
		}
	}
	marker, err := r.Tier.CreateMarker(ctx)
	if err != nil {
		return nil, fmt.Errorf("--tier: %w", err)
	}
	r.Tier.Expect(marker)
	if m.Tier.Marker != "" { // otherwise the first node takes that of the bucket
		m.Tier.Marker = marker
	}
	c.newBucket = true
	return c, nil
}

func (c *coldRestore) wouldDecrypt(object string) bool {
	return !c.repository.Tier.Encrypted() && slices.ContainsFunc(c.files[object], func(f coldFile) bool { return f.encrypted })
}

// fillTier writes the objects that the state of p in db needs and Tier lacks. Without Tier, it only counts them.
func (c *coldRestore) fillTier(ctx context.Context, p *Point, m *placement.Map, db *pebble.DB) (n ColdObjects, err error) {
	r := c.repository
	var have map[string]tier.Object
	if r.Tier != nil {
		have, err = r.Tier.List(ctx)
	}
	writing, ctx := errgroup.WithContext(ctx)
	writing.SetLimit(objectWriters)
	written := int64(0)
	restore := func(s *cold.UsedSegment) error {
		n.Needed++
		if r.Tier == nil {
			return ctx.Err()
		}
		live, uncopied := s.LiveRefs(), c.files.without(s.LiveRefs())
		object, exists := have[s.Object]
		replace := object.Bytes < s.Size() && len(uncopied) == 0
		switch {
		case exists && !replace:
			return c.checkExisting(ctx, s, uncopied, &n)
		case len(uncopied) == len(live):
			n.noteMissing(s.Object)
			return ctx.Err()
		case c.wouldDecrypt(s.Object):
			return errWouldDecrypt
		case len(uncopied) > 0:
			n.noteMissing(s.Object)
		}
		n.Written++
		writing.Go(func() error { return c.write(ctx, &s.Segment) })
		written += s.Size()
		r.report(written, 0)
		return ctx.Err()
	}
	for i := 0; err == nil && i < len(m.Shards); i++ {
		err = eachUsedSegment(pebblekv.Reader{R: db}, m.Shards[i].First, m.Shards[i].Last, p.Time.UnixMilli(), restore)
	}
	return n, cmp.Or(writing.Wait(), err)
}

// checkExisting counts an object of the bucket as missing, if it has lost a block that a partial copy lacks too. An earlier
// restore may have written it from that copy.
func (c *coldRestore) checkExisting(ctx context.Context, s *cold.UsedSegment, uncopied []cold.Ref, n *ColdObjects) error {
	if len(uncopied) == 0 || len(c.files[s.Object]) == 0 {
		return ctx.Err()
	}
	_, err := c.repository.tierBlock(ctx, uncopied[0])
	if errors.Is(err, ErrDamaged) {
		n.noteMissing(s.Object)
		return nil
	}
	return err
}

// write writes an object from its copy. Zeros stand for a block that the copy lacks, so that the others keep their offsets.
func (c *coldRestore) write(ctx context.Context, s *cold.Segment) error {
	return c.repository.Tier.Put(ctx, s.Object, func(w io.Writer) (err error) {
		for _, ref := range s.Refs() {
			var stored []byte
			if !c.files.has(rangeOf(ref)) {
				stored = make([]byte, ref.Size)
			} else if stored, err = c.blocks.block(ctx, ref); err != nil {
				return err
			}
			if _, err := w.Write(stored); err != nil {
				return err
			}
		}
		return nil
	})
}

// inheritedObjects returns the other clusters that have uploaded objects of the state of p in db, each with the time at
// which its last such upload began.
func inheritedObjects(p *Point, m *placement.Map, db *pebble.DB) (inherited map[string]int64, err error) {
	inherited = make(map[string]int64)
	for i := 0; err == nil && i < len(m.Shards); i++ {
		err = eachSegment(pebblekv.Reader{R: db}, m.Shards[i].First, m.Shards[i].Last, p.Time.UnixMilli(), func(s *cold.Segment) {
			if uploader, _, _ := strings.Cut(s.Object, "/"); uploader != m.ClusterID {
				inherited[uploader] = max(inherited[uploader], s.BornMS)
			}
		})
	}
	return inherited, err
}
