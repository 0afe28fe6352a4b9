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

	"millrace/internal/format/cold"
	"millrace/internal/state"
	"millrace/kv"
	"millrace/placement"
	"millrace/raftlog/disk"
	"millrace/shard"
)

// present returns an error that names the pieces which are in none of some directories, or cannot be read because of their storage class.
func (r *Repository) present(ctx context.Context, pieces []Piece, dirs ...string) error {
	var cold []string
	for _, dir := range dirs {
		warmFiles, coldFiles, err := r.listByClass(ctx, dir)
		if err != nil {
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

// Verify checks that all files of p are there, and not in cold storage. It reads no piece.
func (r *Repository) Verify(ctx context.Context, p *Point) error {
	return r.present(ctx, p.pieces(), piecesDir, logsDir+"/"+p.Backup.ID)
}

// Map returns the cluster map at the time of the backup that p begins with.
func (r *Repository) Map(ctx context.Context, p *Point) (*placement.Map, error) {
	b, err := r.getPiece(ctx, p.Backup.Map)
	if err != nil {
		return nil, err
	}
	return placement.DecodeMap(b)
}

// Rebuild writes the state of all shards at p into an empty database. It checks the sum of each piece.
func (r *Repository) Rebuild(ctx context.Context, p *Point, db *pebble.DB) error {
	m, err := r.Map(ctx, p)
	if err = cmp.Or(err, r.Verify(ctx, p)); err != nil {
		return err
	}
	done, total := p.Backup.Map.Bytes, int64(0)
	for _, piece := range p.pieces() {
		total += piece.Bytes
	}
	each := func(pieces []Piece, use func([]byte) error) error {
		return r.eachPiece(ctx, pieces, func(piece Piece, content []byte) error {
			if err := use(content); err != nil {
				return fmt.Errorf("%s: %w", piece.File, err)
			}
			done += piece.Bytes
			r.report(done, total)
			return nil
		})
	}
	for _, s := range m.Shards {
		b := shard.NewRebuilder(shard.Config{ID: s.ID, FirstSlot: s.First, LastSlot: s.Last, Machine: state.New(s.First, s.Last), State: db})
		if err := each(p.Backup.State[s.ID], b.State); err != nil {
			return err
		}
		var records []Piece
		for _, segment := range p.segments {
			records = append(records, segment.Records[s.ID]...)
		}
		if err := each(records, func(piece []byte) error { return b.Records(piece, p.Time.UnixMilli()) }); err != nil {
			return err
		}
		if err := keepAhead(db, s, p); err != nil {
			return err
		}
	}
	return nil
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

// Visit rebuilds p in a temporary directory, and calls visit with the state and the slots of each shard. The state reads cold entries from Tier.
func (r *Repository) Visit(ctx context.Context, p *Point, visit func(state kv.Reader, first, last uint16) error) error {
	return r.visit(ctx, p, false, visit)
}

// VisitSettled is Visit for a state without half a transaction or half a change of a partitioned stream: it finishes those
// that are under way at p. Each state can read the keys of all shards.
func (r *Repository) VisitSettled(ctx context.Context, p *Point, visit func(state kv.Reader, first, last uint16) error) error {
	return r.visit(ctx, p, true, visit)
}

func (r *Repository) visit(ctx context.Context, p *Point, settled bool, visit func(state kv.Reader, first, last uint16) error) (err error) {
	m, err := r.Map(ctx, p)
	if err == nil {
		err = r.checkTier(ctx, m)
	}
	if err != nil {
		return err
	}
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
	view := r.newColdView(ctx, db.DB)
	if err = r.Rebuild(ctx, p, db.DB); err == nil && settled {
		c := newScratchCluster(db.DB, m, p.Time.UnixMilli())
		c.view, c.stored = view, func(ref cold.Ref) ([]byte, error) { return r.storedBlock(ctx, ref) }
		err = c.settle(ctx)
	}
	for i := 0; err == nil && i < len(m.Shards); i++ {
		err = visit(view, m.Shards[i].First, m.Shards[i].Last)
	}
	return view.explain(err)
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

// VerifyDeep rebuilds p, and checks that the counts and indexes of all values agree. With Tier, it also reads all cold blocks.
func (r *Repository) VerifyDeep(ctx context.Context, p *Point) error {
	return r.Visit(ctx, p, func(view kv.Reader, first, last uint16) error {
		if err := state.Check(view, first, last); err != nil {
			return damaged(manifestFile(p.Backup.ID), err)
		}
		if r.Tier == nil {
			return nil
		}
		return r.verifyCold(ctx, view, first, last, p.Time.UnixMilli())
	})
}
