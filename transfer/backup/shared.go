package backup

import (
	"context"
	"errors"
	"hash/crc32"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/internal/objstore"
)

// A backup reads the files that it shares with earlier ones, and stores the data of a damaged one again. Otherwise
// one flipped bit would spoil all later backups, although the cluster still has the data.

const (
	// checkAllBytes is the size up to which each backup reads all state, or all cold entries, in a directory.
	checkAllBytes = 16 << 30
	// checkCycle is the time in which backups read each file once, in a bucket or beyond checkAllBytes. So the
	// traffic does not grow with the number of backups.
	checkCycle = 30 * 24 * time.Hour
)

// A checkPeriod selects the files that a backup reads. The name of a file gives it a fixed time in each checkCycle,
// and the first backup after that time reads it. The zero value selects all files.
type checkPeriod struct{ since, until time.Time }

// includes reports whether the time of a file is after since, and not after until.
func (p checkPeriod) includes(file string) bool {
	cycle := int64(checkCycle / time.Second)
	elapsed := p.until.Unix() - p.since.Unix()
	if p.since.IsZero() || elapsed < 0 { // the clocks were set back, so nothing tells which files were read
		return true
	}
	offset := int64(crc32.ChecksumIEEE([]byte(file)))
	return (p.since.Unix()+offset)/cycle != (p.until.Unix()+offset)/cycle
}

// periodSince returns the period for the files in a listing. last is the backup that has checked them before, or nil.
func (b *run) periodSince(last *Manifest, listed map[string]objstore.File) checkPeriod {
	size := int64(0)
	for _, f := range listed {
		size += f.Bytes
	}
	isCheap := b.bucket == nil && size <= checkAllBytes
	if last == nil || isCheap {
		return checkPeriod{}
	}
	return checkPeriod{since: last.byClocks(), until: b.m.byClocks()}
}

// lastBackup returns the newest earlier backup, or nil.
func (b *run) lastBackup() *Manifest {
	if len(b.earlier) == 0 {
		return nil
	}
	return b.earlier[len(b.earlier)-1]
}

// lastWithCold returns the newest earlier backup with all its cold entries, or nil. A later one may have found a damaged
// file that it could not replace, so its checks must be repeated.
func (b *run) lastWithCold() *Manifest {
	for _, m := range slices.Backward(b.earlier) {
		if m.point().HasCold() {
			return m
		}
	}
	return nil
}

// checkFiles calls isSound for those of some files that are in a period.
func (b *run) checkFiles(ctx context.Context, files []Piece, period checkPeriod) error {
	reading, ctx := errgroup.WithContext(ctx)
	reading.SetLimit(transfers)
	for _, f := range files {
		if period.includes(f.File) && ctx.Err() == nil {
			reading.Go(func() error {
				_, err := b.isSound(ctx, f)
				return err
			})
		}
	}
	return reading.Wait()
}

// isSound reads a file, and notes it if it is damaged. It needs no private key. An encrypted piece has no
// sum of its stored bytes, because release 1.2 must read it, and passes unread.
func (b *run) isSound(ctx context.Context, f Piece) (bool, error) {
	var err error
	switch {
	case !b.encrypts(f):
		_, err = b.getPiece(ctx, f)
	case hasTrailer(f):
		_, err = b.getFile(ctx, f)
	}
	if _, unreadable := errors.AsType[*fs.PathError](err); unreadable { // a bad sector must not fail all later backups
		err = damaged(f.File, err)
	}
	if errors.Is(err, ErrDamaged) {
		b.damage.note(f, err)
		return false, nil
	}
	return err == nil, err
}

// damagedFiles are the files that a backup must not share. It is safe for concurrent use.
type damagedFiles struct {
	mu  sync.Mutex
	why map[string]error // by file; guarded by mu
}

// note remembers why f is damaged, unless why is nil.
func (d *damagedFiles) note(f Piece, why error) {
	if why == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.why == nil {
		d.why = make(map[string]error)
	}
	d.why[f.File] = why
}

func (d *damagedFiles) has(f Piece) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.why[f.File] != nil
}

// report calls a Source.Damaged, unless it is nil or no file is damaged.
func (d *damagedFiles) report(hear func([]error)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var files []error
	for _, name := range slices.Sorted(maps.Keys(d.why)) {
		files = append(files, d.why[name])
	}
	if len(files) > 0 && hear != nil {
		hear(files)
	}
}
