package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/internal/objstore"
	"millrace/node/machine"
	"millrace/node/placement"
	"millrace/raftlog/disk"
	"millrace/shard"
	"millrace/state"
)

// present returns an error that names the pieces which are in none of some directories, have the wrong size, or cannot be read because of their storage class.
func (r *Repository) present(ctx context.Context, pieces []Piece, dirs ...string) error {
	var cold []string
	for _, dir := range dirs {
		warmFiles, coldFiles, err := r.listByClass(ctx, dir)
		if err != nil {
			return err
		}
		if err := r.checkSizes(ctx, pieces, warmFiles); err != nil {
			return err
		}
		pieces = slices.DeleteFunc(pieces, func(p Piece) bool {
			_, isWarm := warmFiles[p.File]
			_, isCold := coldFiles[p.File]
			if isCold {
				cold = append(cold, p.File)
			}
			return isWarm || isCold
		})
	}
	if len(pieces) > 0 {
		return damaged(pieces[0].File, fmt.Sprintf("it is missing, and %d others", len(pieces)-1))
	}
	if len(cold) > 0 {
		return r.bucket.checkThawed(ctx, cold)
	}
	return nil
}

// checkSizes returns an error for the first listed piece with the wrong size. A later release may have written the file
// again and compressed it differently, so its checksum decides if r can read it.
func (r *Repository) checkSizes(ctx context.Context, pieces []Piece, listed map[string]objstore.File) error {
	for _, p := range pieces {
		f, ok := listed[p.File]
		if !ok {
			continue
		}
		err := p.checkSize(f)
		if err != nil && (p.Plain || r.Readable()) {
			_, err = r.getPiece(ctx, p)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Verify checks that all files of p are there, have their sizes, and are not in cold storage. If r is Readable, it checks their sums too.
// If the repository lacks cold entries of p, it rebuilds p as Visit does, and looks for their objects in Tier. The error wraps
// ErrColdUnsure if it cannot.
func (r *Repository) Verify(ctx context.Context, p *Point) error {
	if err := r.hasFiles(ctx, p, p.pieces()); err != nil {
		return err
	}
	if err := r.checkSums(ctx, p.pieces()); err != nil {
		return err
	}
	return r.verifyColdFiles(ctx, p)
}

// checkSums reads files, unless r lacks the identity for them.
func (r *Repository) checkSums(ctx context.Context, files []Piece) error {
	if !r.Readable() {
		return nil
	}
	done := int64(0)
	return r.eachContent(ctx, files, func(content []byte) error {
		done += int64(len(content))
		r.report(done, 0)
		return nil
	})
}

func (r *Repository) hasFiles(ctx context.Context, p *Point, files []Piece) error {
	return r.present(ctx, files, piecesDir, layersDir, logsDir+"/"+p.Backup.ID)
}

// Map returns the cluster map of the backup that p begins with, and in it the users, settings and feature level of p.
func (r *Repository) Map(ctx context.Context, p *Point) (*placement.Map, error) {
	m, err := r.getMap(ctx, p.Backup.Map)
	changed := p.config()
	if err != nil || changed == nil {
		return m, err
	}
	later, err := r.getMap(ctx, changed.Map)
	if err != nil {
		return nil, err
	}
	return placement.WithConfig(m, later), nil
}

func (r *Repository) getMap(ctx context.Context, piece Piece) (*placement.Map, error) {
	b, err := r.getPiece(ctx, piece)
	if err != nil {
		return nil, err
	}
	return placement.DecodeMap(b)
}

// Rebuild writes the state of all shards at p into an empty database. It checks the sum of each piece.
func (r *Repository) Rebuild(ctx context.Context, p *Point, db *pebble.DB) error {
	m, err := r.Map(ctx, p)
	if err = cmp.Or(err, r.hasFiles(ctx, p, p.needs())); err != nil {
		return err
	}
	done, total := int64(0), p.Backup.Bytes
	for _, s := range m.Shards {
		for _, piece := range p.records(s.ID) {
			total += piece.Bytes
		}
	}
	counted := func(use func([]byte) error) func([]byte) error {
		return func(piece []byte) error {
			if err := use(piece); err != nil {
				return err
			}
			done += int64(len(piece))
			r.report(done, total)
			return nil
		}
	}
	for _, s := range m.Shards {
		b := newRebuilder(s, db)
		if err := r.eachContent(ctx, p.Backup.State[s.ID], counted(b.State)); err != nil {
			return err
		}
		if err := r.eachSpanPiece(ctx, p.Backup.Spans[s.ID], counted(b.State)); err != nil {
			return err
		}
		if err := r.eachContent(ctx, p.records(s.ID), counted(func(piece []byte) error { return b.Records(piece, p.Time.UnixMilli()) })); err != nil {
			return err
		}
		if err := keepAhead(writerOf(db), s, p); err != nil {
			return err
		}
	}
	return nil
}

func newRebuilder(s placement.Shard, db *pebble.DB) *shard.Rebuilder {
	return shard.NewRebuilder(shard.Config{ID: s.ID, FirstSlot: s.First, LastSlot: s.Last, Machine: machine.Plain(state.New(s.First, s.Last)), State: db})
}

// records returns the pieces that lead from the state of a shard in the backup to p.
func (p *Point) records(shard uint32) (pieces []Piece) {
	for _, segment := range p.segments {
		pieces = append(pieces, segment.Records[shard]...)
	}
	return pieces
}

// A writer runs fill on a batch, and commits that unless fill fails.
type writer func(fill func(kv.Batch) error) error

func writerOf(db *pebble.DB) writer {
	return func(fill func(kv.Batch) error) error {
		b := db.NewIndexedBatch()
		defer b.Close()
		if err := fill(pebblekv.NewBatch(b)); err != nil {
			return err
		}
		return b.Commit(pebble.NoSync)
	}
}

// eachContent is eachPiece that adds the name of the file to an error of use.
func (r *Repository) eachContent(ctx context.Context, pieces []Piece, use func([]byte) error) error {
	return r.eachPiece(ctx, pieces, func(piece Piece, content []byte) error {
		if err := use(content); err != nil {
			return fmt.Errorf("%s: %w", piece.File, err)
		}
		return nil
	})
}

// eachPiece calls use with pieces in their order. It reads ahead, because a bucket takes long to begin each file.
func (r *Repository) eachPiece(ctx context.Context, pieces []Piece, use func(Piece, []byte) error) error {
	type result struct {
		content []byte
		err     error
	}
	var reading sync.WaitGroup
	defer reading.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var ahead []chan result // of pieces[i] and those after it
	for i, piece := range pieces {
		for _, next := range pieces[i+len(ahead) : min(i+transfers, len(pieces))] {
			arrives := make(chan result, 1)
			ahead = append(ahead, arrives)
			reading.Go(func() {
				content, err := r.getPiece(ctx, next)
				arrives <- result{content, err}
			})
		}
		got := <-ahead[0]
		ahead = ahead[1:]
		if got.err != nil {
			return got.err
		}
		if err := use(piece, got.content); err != nil {
			return err
		}
	}
	return nil
}

// Visit rebuilds p in a temporary directory, and calls visit with the state and the slots of each shard. The state reads the cold entries that the repository lacks from Tier.
func (r *Repository) Visit(ctx context.Context, p *Point, visit func(state kv.Reader, first, last uint16) error) error {
	return r.inScratch(ctx, p, func(m *placement.Map, _ string, db *pebble.DB) error {
		view := r.newColdView(ctx, pebblekv.Reader{R: db})
		err := r.Rebuild(ctx, p, db)
		for i := 0; err == nil && i < len(m.Shards); i++ {
			err = visit(view, m.Shards[i].First, m.Shards[i].Last)
		}
		return view.explain(err)
	})
}

// inScratch calls use with the map of p, and an empty database in a temporary directory.
func (r *Repository) inScratch(ctx context.Context, p *Point, use func(m *placement.Map, dir string, db *pebble.DB) error) (err error) {
	m, err := r.Map(ctx, p)
	if err != nil {
		return err
	}
	r.expectMarker(m) // but the bucket may be lost, as long as nothing is read from it
	dir, err := os.MkdirTemp("", "millrace-state-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	db, err := disk.Open(dir, disk.Options{Name: "state", NoWAL: true, NoRetry: true, Fatal: r.abandon(dir)})
	if err != nil {
		return err
	}
	defer db.Close()
	return use(m, dir, db.DB)
}

// abandon returns the function for a failure of the database in dir. It removes dir, so that the disk does not stay full, and calls r.Fatal.
func (r *Repository) abandon(dir string) func(disk.Class, error) {
	var first sync.Once // the removal causes further failures, which wait here
	return func(_ disk.Class, err error) {
		first.Do(func() {
			if os.RemoveAll(dir) != nil {
				_ = os.RemoveAll(dir) // the database has made a file meanwhile
			}
			if r.Fatal != nil {
				r.Fatal(fmt.Errorf("the data cannot be rebuilt in TMPDIR: %w", err))
			}
		})
	}
}

// VerifyDeep rebuilds p, and checks that the counts and indexes of all values agree. It reads all cold blocks, from Tier if the
// repository lacks them. Without Tier, the error then wraps ErrColdUnsure.
func (r *Repository) VerifyDeep(ctx context.Context, p *Point) error {
	if err := r.eachContent(ctx, p.Backup.aids(), func([]byte) error { return nil }); err != nil {
		return err
	}
	check, err := r.newColdCheck(ctx, p)
	if err != nil {
		return err
	}
	err = r.Visit(ctx, p, func(view kv.Reader, first, last uint16) error {
		if err := state.Check(view, first, last); err != nil {
			return cmp.Or(ctx.Err(), damaged(manifestFile(p.Backup.ID), err))
		}
		return check.readBlocks(ctx, view, first, last)
	})
	if err != nil {
		return err
	}
	return check.verdict(ctx)
}
