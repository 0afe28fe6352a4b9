package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"millrace/internal/format/cold"
	"millrace/internal/kv"
	"millrace/node/tier"
)

// ErrColdUnsure is wrapped by the error of a check that has found no damage, but cannot vouch for the cold entries.
var ErrColdUnsure = errors.New("the backup may not bring its cold entries back")

// coldCheck checks the cold entries of a point.
type coldCheck struct {
	repository *Repository
	point      *Point
	files      coldFiles
	blocks     coldReader
	listed     []Piece // those of the files that the backup and its archive have listed
	// copied says that the files have all that the backup and its archive have listed.
	copied bool
	// gone is the first Cold.Gone of the point.
	gone string
	// uncopied says that the state has live blocks which the files lack.
	uncopied bool
	read     int64 // bytes
}

// newColdCheck returns an ErrDamaged if the repository has lost a file that was copied for p.
func (r *Repository) newColdCheck(ctx context.Context, p *Point) (*coldCheck, error) {
	c := &coldCheck{repository: r, point: p}
	c.blocks = r.newColdReader(func() (coldFiles, error) { return c.files, nil })
	if p.Backup.Cold == nil { // the files of other backups do not count, because a prune would not keep them for this one
		return c, nil
	}
	listed, frozen, err := r.listByClass(ctx, coldDir)
	if err != nil {
		return nil, err
	}
	maps.Copy(listed, frozen)
	c.files = coldFilesOf(listed)
	var promised, others []Piece
	for _, s := range p.segments {
		if s.Cold == nil {
			continue
		}
		c.gone = cmp.Or(c.gone, s.Cold.Gone)
		if s.Cold.Lacks == "" {
			promised = append(promised, s.Cold.Lists...)
		} else {
			others = append(others, s.Cold.Lists...)
		}
	}
	var missing, toThaw []string
	note := func(e objectRange) {
		if !c.files.has(e) {
			missing = append(missing, e.Object)
		}
		for _, f := range c.files[e.Object] {
			c.listed = append(c.listed, f.Piece)
			if _, ok := frozen[f.File]; ok {
				toThaw = append(toThaw, f.File)
			}
		}
	}
	if err := r.eachRange(ctx, promised, note); err != nil {
		return nil, err
	}
	if len(missing) > 0 {
		return nil, damaged(coldDir+"/*/"+missing[0]+".*", fmt.Sprintf("a file is missing or has the wrong size, and so for %d other objects", len(missing)-1))
	}
	if err := r.eachRange(ctx, others, note); err != nil {
		return nil, err
	}
	c.copied = len(missing) == 0
	if len(toThaw) > 0 {
		return c, r.bucket.checkThawed(ctx, toThaw)
	}
	return c, nil
}

// verifyColdFiles is the part of Verify for cold entries. It reads no block from Tier.
func (r *Repository) verifyColdFiles(ctx context.Context, p *Point) error {
	c, err := r.newColdCheck(ctx, p)
	if err != nil {
		return err
	}
	if err := r.checkSums(ctx, distinct(c.listed)); err != nil {
		return err
	}
	if c.copied && c.gone == "" {
		return nil
	}
	switch tiered, err := r.mayHaveTier(ctx, p); {
	case err != nil || !tiered:
		return err
	case r.Tier == nil && !c.copied:
		return c.unsure("--tier checks them in the bucket of the cluster")
	case !r.Readable():
		return c.unsure("the repository is encrypted, so a further check needs --identity")
	}
	if err := c.findObjects(ctx); err != nil {
		return err
	}
	return c.verdict(ctx)
}

// mayHaveTier reports whether the cluster may have had a bucket at p. The file of the hold tells that also without an identity.
func (r *Repository) mayHaveTier(ctx context.Context, p *Point) (bool, error) {
	if _, err := r.store.Get(ctx, holdFile); !errors.Is(err, fs.ErrNotExist) {
		return true, err
	}
	if !r.Readable() {
		return p.Backup.Cold != nil, nil
	}
	m, err := r.Map(ctx, p)
	return err == nil && (m.Tier.Marker != "" || p.Backup.Cold != nil), err
}

func (c *coldCheck) unsure(remedy string) error {
	why := "it was taken with --without-cold, or with a tool or a node of release 1.2 or earlier"
	if c.gone != "" {
		why = "the bucket did not have " + c.gone
	}
	return fmt.Errorf("%w: they were not copied, because %s; %s", ErrColdUnsure, cmp.Or(c.point.coldLack(), why), remedy)
}

// findObjects notes the objects that the files lack, and returns an ErrDamaged if Tier lacks one too. It rebuilds the point, because only the state names them.
func (c *coldCheck) findObjects(ctx context.Context) error {
	r, p := c.repository, c.point
	var n ColdObjects
	var have map[string]tier.Object
	err := r.Visit(ctx, p, func(view kv.Reader, first, last uint16) (err error) {
		if have == nil && r.Tier != nil { // only now, because Visit has told the bucket its marker
			if have, err = r.Tier.List(ctx); err != nil {
				return fmt.Errorf("--tier: %w", err)
			}
		}
		return eachUsedSegment(view, first, last, p.Time.UnixMilli(), func(s *cold.UsedSegment) error {
			n.Needed++
			if len(c.files.without(s.LiveRefs())) > 0 {
				c.uncopied = true
				if _, ok := have[s.Object]; !ok {
					n.noteMissing(s.Object)
				}
			}
			return ctx.Err()
		})
	})
	if err == nil && n.Missing > 0 && r.Tier != nil {
		return bucketDamage{fmt.Errorf("the bucket %s lacks %d of %d objects that backup %s needs, such as %s", r.Tier.Address(), n.Missing, n.Needed, p.Backup.ID, n.FirstMissing)}
	}
	return err
}

// readBlocks reads each live cold block of a rebuilt shard, and checks its sum. Without Tier, it skips those that the files lack.
func (c *coldCheck) readBlocks(ctx context.Context, state kv.Reader, first, last uint16) error {
	reading, untilFailure := errgroup.WithContext(ctx)
	reading.SetLimit(transfers)
	err := eachUsedSegment(state, first, last, c.point.Time.UnixMilli(), func(s *cold.UsedSegment) error {
		for _, ref := range s.LiveRefs() {
			isCopied := c.files.has(rangeOf(ref))
			c.uncopied = c.uncopied || !isCopied
			if isCopied || c.repository.Tier != nil {
				reading.Go(func() error {
					_, err := c.blocks.block(untilFailure, ref)
					return err
				})
			}
		}
		c.read += s.Size()
		c.repository.report(c.read, 0)
		return untilFailure.Err()
	})
	return cmp.Or(reading.Wait(), err)
}

// verdict returns nil if the repository has all cold entries, or if the others were found in Tier and a hold protects them.
func (c *coldCheck) verdict(ctx context.Context) error {
	if !c.uncopied {
		return nil
	}
	if c.repository.Tier == nil {
		return c.unsure("--tier checks them in the bucket of the cluster")
	}
	holds, err := c.repository.Tier.Holds(ctx)
	atMS := uint64(c.point.Time.UnixMilli())
	if err != nil || slices.ContainsFunc(holds, func(h tier.Hold) bool { return h.Covers(atMS, atMS) }) {
		return err
	}
	return c.unsure("no hold in the bucket protects them, until the next backup writes one")
}
