package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/internal/base/level"
	"millrace/internal/base/tick"
	"millrace/internal/kv"
	"millrace/node/placement"
)

const (
	// transfers is the number of pieces that are written or read at once.
	transfers = 8
	// keepEvery is the time between two renewals of views and locks.
	keepEvery = 5 * time.Second
	// maxSilence is how long views are renewed while the store takes no file. With their lease of 30 s, they end within a minute.
	maxSilence = 20 * time.Second
	// maxBegins is how often a backup begins, if it loses its views each time. A rolling restart of five nodes can take them five times.
	maxBegins = 6
	// fullPiece is less than the size of a piece of records that ends because it is full.
	fullPiece = 1 << 20
	// maxClockWait is the longest of the doubling pauses in which a backup waits for the clock of a shard. Together they take a minute.
	maxClockWait = 40 * time.Second
)

// run is a backup under way:
//
//  1. It opens a view of each shard. The latest of their clocks is the moment of the backup.
//  2. It copies the records that lead from each view to that moment.
//  3. It copies the parts of the views that the repository lacks, or has in damaged files (shared.go).
//  4. It copies the objects of tiered storage that the repository lacks.
//  5. It writes the manifest.
type run struct {
	*Repository
	cluster        *client
	bytesPerSecond int64
	m              Manifest
	earlier        []*Manifest // the backups that the repository had before, the oldest first
	views          []view
	nodes          []placement.Node
	layered        bool                       // the state is stored as spans
	withoutCold    bool                       // Source.WithoutCold
	coldUnserved   func()                     // Source.ColdUnserved
	copiesCold     bool                       // the backup and its archive copy cold entries
	coldPatience   time.Duration              // for which a read of cold entries is repeated
	tookFile       *atomic.Pointer[time.Time] // when the store last took a file
	silent         atomic.Bool                // the store has been silent for maxSilence
	held           atomic.Bool                // the nodes have written the hold
	unheld         func(error)                // Source.Unheld
	onDamage       func([]error)              // Source.Damaged
	damage         damagedFiles               // for onDamage
	holdErr        error                      // why the backup has begun without its hold
	read           map[uint32]int64           // the index up to which each shard's log is read
	archivedMS     atomic.Int64               // the end of the newest segment
	config         *placement.Map             // has the users and settings of the newest segment; owned by follow
	slips          slips                      // of the archive so far; owned by follow
	leaps          atomic.Pointer[leaps]      // written by follow; the next run of an archiver goes on from them
}

func (r *Repository) newRun(source Source) *run {
	watched, store := *r, &notingStore{Store: r.store}
	watched.store = store
	store.took.Store(new(time.Now()))
	b := &run{
		Repository: &watched, tookFile: &store.took, bytesPerSecond: source.BytesPerSecond, unheld: source.Unheld, onDamage: source.Damaged,
		coldPatience: patience, withoutCold: source.WithoutCold, coldUnserved: source.ColdUnserved,
		read:    make(map[uint32]int64),
		cluster: &client{nodes: source.Nodes, token: rand.Text(), idle: make(chan *link, transfers+1)},
	}
	b.leaps.Store(new(leaps))
	return b
}

// Create takes a backup. If it fails, the next one reads the changes again, but does not write a layer again whose records are the same.
func (r *Repository) Create(ctx context.Context, source Source) (*Manifest, error) {
	return r.createPatiently(ctx, source, func(*run) {})
}

// createPatiently is create that begins again after it has lost its views.
func (r *Repository) createPatiently(ctx context.Context, source Source, begun func(*run)) (m *Manifest, err error) {
	err = WithNewViews(func() error {
		m, err = r.create(ctx, source, begun)
		return err
	})
	return m, err
}

// WithNewViews calls read, which reads a cluster at one moment, and calls it again a few times if it has lost its views.
func WithNewViews(read func() error) error {
	for begins := 1; ; begins++ {
		if err := read(); !lostViews(err) || begins == maxBegins {
			return err
		}
	}
}

func lostViews(err error) bool { return errors.Is(err, errViewsLost) || errors.Is(err, errNodeLost) }

// errNodeLost means that a node with a view has restarted, stays away, or has closed the view.
var errNodeLost = errors.New("a node no longer has its view")

// errViewsLost means that the store has come back after the nodes had closed their views.
var errViewsLost = fmt.Errorf("the repository took no file for more than %v", maxSilence)

// create calls begun once the moment of the backup is fixed, and before the state is read.
func (r *Repository) create(ctx context.Context, source Source, begun func(*run)) (*Manifest, error) {
	b := r.newRun(source)
	err := b.withViews(ctx, func(ctx context.Context) error {
		defer b.damage.report(b.onDamage)
		begun(b)
		if err := b.copyState(ctx); err != nil {
			return err
		}
		if err := b.copyCold(ctx); err != nil {
			return err
		}
		if err := b.present(ctx, b.m.pieces(), piecesDir, layersDir); err != nil {
			return err
		}
		if err := b.publish(ctx, manifestFile(b.m.ID), &b.m); err != nil {
			return err
		}
		b.holdAfterwards(ctx)
		return nil
	})
	if b.silent.Load() && admin.Refused(err, "ERR") { // a node has probably closed its views, and cannot know why
		err = fmt.Errorf("%w, and then: %w", errViewsLost, err)
	}
	if err == nil && !r.Temporary {
		b.cluster.reportBackups(ctx, r.address(), append(b.earlier, &b.m))
	}
	return &b.m, err
}

// withViews does steps 1 and 2, and calls do while the views are open.
func (b *run) withViews(ctx context.Context, do func(context.Context) error) error {
	return b.locked(ctx, lockBackup, lockPrune, func(ctx context.Context) error {
		defer b.closeViews(ctx)
		defer b.cluster.hangUp()
		stopKeeping := every(ctx, keepEvery, b.keepViews)
		defer stopKeeping()
		if err := b.begin(ctx); err != nil {
			return err
		}
		err := do(ctx)
		viewIsGone := admin.Refused(err, "ERR the view of this backup is closed") || admin.Refused(err, "TRYAGAIN node ")
		if viewIsGone && ctx.Err() == nil {
			return fmt.Errorf("%w: %w", errNodeLost, err)
		}
		return err
	})
}

// keepViews renews the lease of the views, unless the store hangs. Views keep deleted data on the disks of the nodes.
// The renewals of the lock count as files, so that a backup without new pieces keeps its views.
func (b *run) keepViews(ctx context.Context) {
	if time.Since(*b.tookFile.Load()) < maxSilence {
		b.cluster.keep(ctx)
	} else {
		b.silent.Store(true)
	}
}

func (b *run) closeViews(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), keepEvery)
	defer cancel()
	if len(b.views) > 0 {
		b.cluster.close(ctx)
	}
}

// begin does steps 1 and 2.
func (b *run) begin(ctx context.Context) error {
	cluster, err := b.cluster.overview(ctx)
	if err != nil {
		return err
	}
	earlier, _ := b.Backups(ctx) // a damaged manifest must not prevent a new backup
	if len(earlier) > 0 && earlier[0].Cluster != cluster.ClusterID {
		return fmt.Errorf("the repository has backups of cluster %.8s, and this is %.8s: give each cluster its own", earlier[0].Cluster, cluster.ClusterID)
	}
	b.earlier, b.nodes, b.layered = earlier, cluster.Nodes, cluster.Level >= level.LayeredBackups
	b.copiesCold = !b.withoutCold && b.allServe(level.BackupRanges)
	if unserved := !b.withoutCold && !b.copiesCold && cluster.Tier.Marker != ""; unserved && b.coldUnserved != nil {
		b.coldUnserved()
	}
	b.config = cluster.Map
	b.noteTime(cluster)
	if err := b.holdBefore(ctx, cluster.Map); err != nil { // before the views, so that no object of theirs is deleted meanwhile
		return err
	}
	if b.m.Map, err = b.putPiece(ctx, piecesDir, cluster.encoded); err != nil {
		return err
	}
	momentMS := int64(0)
	for _, s := range cluster.Shards {
		v, err := b.cluster.open(ctx, s)
		if err != nil {
			return err
		}
		b.views = append(b.views, v)
		b.read[s.ID] = v.index
		momentMS = max(momentMS, v.clockMS)
	}
	b.m.Segment, err = b.copySegment(ctx, piecesDir, momentMS)
	b.m.ID, b.m.Taken = b.m.Time.Format(idLayout), cluster.taken(b.m.Time)
	b.m.Cluster = cluster.ClusterID
	return err
}

// allServe reports whether all nodes serve a feature level, which need not be active.
func (b *run) allServe(wanted uint8) bool {
	return !slices.ContainsFunc(b.nodes, func(n placement.Node) bool { return n.Levels.Max < wanted })
}

// copySegment writes the next records of all shards into dir, up to a time.
func (b *run) copySegment(ctx context.Context, dir string, untilMS int64) (Segment, error) {
	s := Segment{Time: time.UnixMilli(untilMS).UTC(), Records: make(map[uint32][]Piece)}
	for _, v := range b.views {
		if err := b.copyRecords(ctx, dir, v.shard, &s); err != nil {
			return s, err
		}
	}
	return s, nil
}

// copyRecords adds the next records of one shard to s, up to the first one that is stamped later than s.
func (b *run) copyRecords(ctx context.Context, dir string, shard uint32, s *Segment) error {
	wait := time.Millisecond
	for {
		r, err := b.cluster.records(ctx, shard, b.read[shard], s.Time.UnixMilli())
		if err != nil {
			return err
		}
		b.read[shard] = r.last
		if len(r.piece) > 0 {
			p, err := b.putPiece(ctx, dir, r.piece)
			if err != nil {
				return err
			}
			commits, err := commitsIn(r.piece)
			if err != nil {
				return err
			}
			s.Records[shard], s.commits = append(s.Records[shard], p), append(s.commits, commits...)
		}
		if r.complete {
			return nil
		}
		if len(r.piece) < fullPiece { // all is read, and the shard's clock has yet to reach the time
			if wait *= 2; wait > maxClockWait {
				return fmt.Errorf("the clock of shard %d is more than a minute behind another one: see millrace doctor", shard)
			}
			tick.Sleep(ctx, wait)
		}
	}
}

// copyState does step 3.
func (b *run) copyState(ctx context.Context) error {
	if !b.layered {
		return b.copyPieces(ctx)
	}
	if err := b.raiseFormat(ctx); err != nil {
		return err
	}
	return b.copySpans(ctx)
}

// copyPieces is copyState below level.LayeredBackups. It stores each new piece whole.
func (b *run) copyPieces(ctx context.Context) error {
	have, _, err := b.listByClass(ctx, piecesDir) // a cold piece is written again, even if it is thawed for some days
	if err != nil {
		return err
	}
	period := b.periodSince(b.lastBackup(), have)
	uploading, ctx := errgroup.WithContext(ctx)
	uploading.SetLimit(transfers)
	b.m.State = make(map[uint32][]Piece)
	for _, v := range b.views {
		err := b.eachViewPiece(ctx, v, func(p viewPiece) {
			if _, ok := have[p.File]; !ok {
				b.m.NewBytes += p.Bytes
				uploading.Go(func() error { return b.copyPiece(ctx, v, p.from) })
			} else if period.includes(p.File) {
				uploading.Go(func() error { return b.mendPiece(ctx, v, p) })
			}
			b.m.State[v.shard] = append(b.m.State[v.shard], p.Piece)
		})
		if err != nil {
			return cmp.Or(uploading.Wait(), err) // a failed upload has ended ctx, and is the cause
		}
	}
	return uploading.Wait()
}

// A viewPiece is a piece that a node has described.
type viewPiece struct {
	Piece
	from string // the key at which it begins
}

// eachViewPiece calls use with each piece of v, at the rate of the backup.
func (b *run) eachViewPiece(ctx context.Context, v view, use func(viewPiece)) error {
	lo, _ := kv.SlotBounds(v.first, v.last)
	for from := string(lo); from != ""; {
		began := time.Now()
		p, next, err := b.cluster.describe(ctx, v, from)
		if err != nil {
			return err
		}
		use(viewPiece{p, from})
		b.noteRead(ctx, p.Bytes, began)
		from = next
	}
	return nil
}

// noteRead counts bytes that a node has read since began, and waits for as long as the rate demands.
func (b *run) noteRead(ctx context.Context, bytes int64, began time.Time) {
	b.countRead(bytes)
	b.keepRate(ctx, bytes, began)
}

func (b *run) countRead(bytes int64) {
	b.m.Bytes += bytes
	b.report(b.m.Bytes, 0)
}

func (b *run) keepRate(ctx context.Context, bytes int64, began time.Time) {
	if b.bytesPerSecond > 0 {
		tick.Sleep(ctx, time.Duration(bytes*int64(time.Second)/b.bytesPerSecond)-time.Since(began))
	}
}

// mendPiece writes a piece again if its file is damaged.
func (b *run) mendPiece(ctx context.Context, v view, p viewPiece) error {
	if sound, err := b.isSound(ctx, p.Piece); sound || err != nil {
		return err
	}
	return b.copyPiece(ctx, v, p.from)
}

// copyPiece writes a piece under the sum of the bytes that arrive. If they are not the node's, the manifest misses its piece.
func (b *run) copyPiece(ctx context.Context, v view, from string) error {
	content, err := b.cluster.read(ctx, v, from)
	if err != nil {
		return err
	}
	_, err = b.putPiece(ctx, piecesDir, content)
	return err
}
