package workload

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"millrace/admin"
	"millrace/internal/kv"
	"millrace/node/tier"
	"millrace/state"
	"millrace/test/chaos/replay"
	"millrace/transfer/backup"
)

const (
	// backupEvery is the pause between two backups, and archiveEvery between two segments of the archive.
	backupEvery  = 20 * time.Second
	archiveEvery = time.Second
	// archiveMoments is the number of random moments of the archive that are restored.
	archiveMoments = 4
)

// backups takes backups of the cluster and archives its records while faults are injected.
type backups struct {
	env   *Env
	repo  *backup.Repository
	began map[string]time.Duration // by ID: when a backup was asked for; owned by takeSome while the clients run
	last  string                   // the ID of the backup of takeLast, when the era has deleted its other streams
}

// newBackups makes a repository in dir.
func newBackups(ctx context.Context, env *Env, dir string) (*backups, error) {
	store, err := backup.OpenStore(dir)
	if err != nil {
		return nil, err
	}
	repo, err := backup.Init(ctx, store, nil)
	return &backups{env: env, repo: repo, began: map[string]time.Duration{}}, err
}

// source returns all nodes, in a random order.
func (b *backups) source() (s backup.Source) {
	for _, i := range rand.Perm(len(b.env.Addrs)) {
		s.Nodes = append(s.Nodes, func(ctx context.Context) (*admin.Conn, error) { return b.env.connect(ctx, b.env.Addrs[i]) })
	}
	return s
}

// connect returns an operator's connection to a node.
func (e *Env) connect(ctx context.Context, addr string) (*admin.Conn, error) {
	nc, err := net.DialTimeout("tcp", addr, dialTimeout)
	if err != nil {
		return nil, err
	}
	c := admin.NewConn(ctx, nc, 0)
	if e.Password != "" {
		if _, err := c.Do("AUTH", e.Password); err != nil {
			c.Close()
			return nil, err
		}
	}
	return c, nil
}

// archive is a client that archives the records of all shards.
func (b *backups) archive(ctx context.Context, _ uint64) {
	for ctx.Err() == nil {
		a := backup.Archive{Every: archiveEvery, BackupEvery: time.Hour, Log: slog.New(slog.DiscardHandler)}
		_ = b.repo.Archive(ctx, b.source(), a) // a fault has ended its first backup
		sleep(ctx, archiveEvery)
	}
}

// takeSome is a client that takes one backup after another.
func (b *backups) takeSome(ctx context.Context, _ uint64) {
	for sleep(ctx, rand.N(backupEvery)); ctx.Err() == nil; sleep(ctx, backupEvery) {
		_, _ = b.take(ctx) // a fault may end it
	}
}

func (b *backups) take(ctx context.Context) (id string, err error) {
	began := b.env.Book.Now()
	m, err := b.repo.Create(ctx, b.source())
	if err != nil {
		return "", err
	}
	b.began[m.ID] = began
	return m.ID, nil
}

// takeLast takes a backup that must succeed, because all faults are healed. It may have to wait
// until the nodes forget the views of backups that a fault has ended.
func (b *backups) takeLast(ctx context.Context) (err error) {
	for b.last, err = b.take(ctx); err != nil && ctx.Err() == nil; b.last, err = b.take(ctx) {
		sleep(ctx, time.Second)
	}
	if err != nil {
		return fmt.Errorf("no backup succeeds after healing: %w", err)
	}
	return nil
}

// restore restores each backup and some moments of the archive, and notes their data in r for [Recorded.Compare].
func (b *backups) restore(r *Recorded) error {
	ctx := context.Background()
	if b.env.Tier != "" {
		var err error
		if b.repo.Tier, err = tier.Open(b.env.Tier, ""); err != nil {
			return err
		}
	}
	points, err := b.points(ctx)
	for _, p := range points {
		err = errors.Join(err, b.repo.Visit(ctx, p, func(state kv.Reader, first, last uint16) error {
			for i := range r.Streams {
				if st := &r.Streams[i]; b.env.Slots[i].First == int(first) {
					return st.noteBackup(state, first, last, replay.Backup{
						Name: p.Backup.ID + " at " + p.Time.Format(time.RFC3339Nano), TimeMS: p.Time.UnixMilli(), Began: b.began[p.Backup.ID],
					})
				}
			}
			return fmt.Errorf("backup %s has a shard that begins with slot %d, and the cluster has none", p.Backup.ID, first)
		}))
	}
	if err != nil || r.keyed == nil {
		return err
	}
	return r.keyed.checkBackups(b.repo, slices.DeleteFunc(points, func(p *backup.Point) bool { return p.Backup.ID == b.last }))
}

// points returns the moments to restore.
func (b *backups) points(ctx context.Context) ([]*backup.Point, error) {
	all, err := b.repo.Backups(ctx)
	if err != nil {
		return nil, err
	}
	var points []*backup.Point
	moments := archiveMoments
	for _, m := range all {
		until, err := b.repo.ArchivedUntil(ctx, m)
		if err != nil {
			return nil, err
		}
		times := []time.Time{m.Time}
		for ; moments > 0 && until.After(m.Time) && len(times) <= archiveMoments/2; moments-- {
			times = append(times, m.Time.Add(rand.N(until.Sub(m.Time))))
		}
		if until.After(m.Time) {
			times = append(times, until)
		}
		for _, at := range times {
			p, err := b.repo.PointOf(ctx, m, at)
			if err != nil {
				return nil, err
			}
			points = append(points, p)
		}
	}
	return points, nil
}

// noteBackup reads r from the restored state of its shard, which must be consistent in itself.
func (r *RecordedStream) noteBackup(view kv.Reader, first, last uint16, b replay.Backup) error {
	if err := state.Check(view, first, last); err != nil {
		return fmt.Errorf("backup %s: %w", b.Name, err)
	}
	for _, words := range replay.Dump(r.Name) {
		argv := make([][]byte, len(words))
		for i, w := range words {
			argv[i] = []byte(w)
		}
		replies, refusal, err := state.New(first, last).Read(view, b.TimeMS, [][][]byte{argv})
		if err != nil || refusal != nil {
			return fmt.Errorf("backup %s: %q: %v, %w", b.Name, words, refusal, err)
		}
		b.Reads = append(b.Reads, replay.Reading{Words: words, Reply: replay.AsSent(replies[0])})
	}
	r.backups = append(r.backups, b)
	return nil
}
