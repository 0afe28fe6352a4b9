package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/internal/tick"
	"millrace/placement"
	"millrace/resp"
)

const (
	// uploads is the number of pieces that are written at once.
	uploads = 4
	// patience is how long a command is repeated while a node or a leader is away.
	patience = 20 * time.Second
	// keepEvery is the time between two renewals of views and locks.
	keepEvery = 5 * time.Second
)

// Source is a cluster.
type Source struct {
	// Connect returns a connection to any node, which ends with ctx.
	Connect func(ctx context.Context) (*admin.Conn, error)
	// BytesPerSecond bounds how fast the state is read; 0: no bound.
	BytesPerSecond int64
}

// ask runs a subcommand of MILLRACE BACKUP; node/backup.go draws the replies. All of them may be repeated.
func (s Source) ask(ctx context.Context, args ...any) ([]resp.Value, error) {
	words := []string{"MILLRACE", "BACKUP"}
	for _, a := range args {
		words = append(words, fmt.Sprint(a))
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		var v resp.Value
		c, err := s.Connect(ctx)
		if err == nil {
			v, err = c.Do(words...)
			c.Close()
		}
		if !admin.Passing(err) || !tick.Sleep(ctx, 200*time.Millisecond) {
			return v.Elems, err
		}
	}
}

// view is an open view of a shard.
type view struct {
	shard uint32
	node  string
}

// run is a backup under way.
type run struct {
	*Repository
	source Source
	token  string
	m      Manifest
	views  []view
	read   map[uint32]int64 // the index up to which each shard's log is read
}

// Create takes a backup. If it fails, the next one uses the pieces that were written.
func (r *Repository) Create(ctx context.Context, source Source) (*Manifest, error) {
	return r.create(ctx, source, func(*run) {})
}

// create calls begun once the moment of the backup is fixed, and before the state is read.
func (r *Repository) create(ctx context.Context, source Source, begun func(*run)) (*Manifest, error) {
	b := &run{Repository: r, source: source, token: rand.Text(), read: make(map[uint32]int64)}
	err := r.locked(ctx, lockBackup, lockPrune, func(ctx context.Context) error {
		defer b.closeViews(ctx)
		defer every(ctx, keepEvery, func(ctx context.Context) { _, _ = source.ask(ctx, "KEEP", b.token) })() // a lost view fails the next read
		if err := b.begin(ctx); err != nil {
			return err
		}
		begun(b)
		if err := b.copyState(ctx); err != nil {
			return err
		}
		if err := r.present(ctx, b.m.pieces(), piecesDir); err != nil {
			return err
		}
		return r.putJSON(ctx, manifestFile(b.m.ID), &b.m)
	})
	return &b.m, err
}

func (b *run) closeViews(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), keepEvery)
	defer cancel()
	if len(b.views) > 0 {
		_, _ = b.source.ask(ctx, "CLOSE", b.token) // otherwise their lease ends them
	}
}

// begin opens a view of each shard. They are not of the same moment, so it adds the records up to the clock of the last one.
func (b *run) begin(ctx context.Context) error {
	reply, err := b.source.ask(ctx, "MAP")
	if err != nil {
		return err
	}
	cluster, err := placement.DecodeMap(reply[0].Str)
	if err != nil {
		return err
	}
	if earlier, _ := b.Backups(ctx); len(earlier) > 0 && earlier[0].Cluster != cluster.ClusterID {
		return fmt.Errorf("the repository has backups of cluster %.8s, and this is %.8s: give each cluster its own", earlier[0].Cluster, cluster.ClusterID)
	}
	if b.m.Map, err = b.putPiece(ctx, piecesDir, reply[0].Str); err != nil {
		return err
	}
	momentMS := int64(0)
	for _, s := range cluster.Shards {
		v, err := b.source.ask(ctx, "OPEN", b.token, s.ID)
		if err != nil {
			return err
		}
		b.views, b.read[s.ID], momentMS = append(b.views, view{s.ID, string(v[0].Str)}), v[1].Int, max(momentMS, v[2].Int)
	}
	b.m.Segment, err = b.copyRecords(ctx, piecesDir, momentMS)
	b.m.ID, b.m.Cluster = b.m.Time.Format("20060102-150405.000"), cluster.ClusterID
	return err
}

// copyRecords writes the next records of all shards, up to a time.
func (b *run) copyRecords(ctx context.Context, dir string, untilMS int64) (Segment, error) {
	s := Segment{time.UnixMilli(untilMS).UTC(), make(map[uint32][]Piece)}
	for _, v := range b.views {
		for complete, ticks := false, 0; !complete; {
			reply, err := b.source.ask(ctx, "LOG", v.shard, b.read[v.shard], untilMS)
			if err != nil {
				return s, err
			}
			piece := reply[0].Str
			b.read[v.shard], complete = reply[1].Int, reply[2].Int == 1
			if len(piece) > 0 {
				p, err := b.putPiece(ctx, dir, piece)
				if err != nil {
					return s, err
				}
				s.Records[v.shard] = append(s.Records[v.shard], p)
			}
			if !complete && len(piece) < 1<<20 { // all is read, and the shard's clock has yet to reach the time
				if ticks++; ticks > 15 {
					return s, fmt.Errorf("the clock of shard %d is more than a minute behind another one: see millrace doctor", v.shard)
				}
				tick.Sleep(ctx, time.Millisecond<<ticks)
			}
		}
	}
	return s, nil
}

// copyState writes the pieces of all views that the repository lacks.
func (b *run) copyState(ctx context.Context) error {
	have, err := b.store.List(ctx, piecesDir)
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(uploads)
	b.m.State = make(map[uint32][]Piece)
	for _, v := range b.views {
		for from, more := "", true; more; more = from != "" {
			began := time.Now()
			reply, err := b.source.ask(ctx, "SUM", b.token, v.shard, v.node, from)
			if err != nil {
				return cmp.Or(g.Wait(), err)
			}
			p, key := pieceIn(piecesDir, string(reply[0].Str), reply[1].Int), from
			if _, ok := have[p.File]; !ok {
				b.m.NewBytes += p.Bytes
				g.Go(func() error { return b.copyPiece(ctx, v, key) })
			}
			b.m.State[v.shard], b.m.Bytes, from = append(b.m.State[v.shard], p), b.m.Bytes+p.Bytes, string(reply[2].Str)
			b.report(b.m.Bytes, 0)
			if rate := b.source.BytesPerSecond; rate > 0 {
				tick.Sleep(ctx, time.Duration(p.Bytes*int64(time.Second)/rate)-time.Since(began))
			}
		}
	}
	return g.Wait()
}

// copyPiece writes a piece under the sum of the bytes that arrive. If they are not the node's, the manifest misses its piece.
func (b *run) copyPiece(ctx context.Context, v view, from string) error {
	reply, err := b.source.ask(ctx, "READ", b.token, v.shard, v.node, from)
	if err == nil {
		_, err = b.putPiece(ctx, piecesDir, reply[0].Str)
	}
	return err
}
