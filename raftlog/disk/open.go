package disk

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/base/wake"
)

var (
	// ErrLocked is returned by Open when the database is already open, in another process
	// or in this one.
	ErrLocked = errors.New("the data directory is in use by another process")
	// ErrNewerFormat is returned by Open when a newer version wrote the database. Nothing
	// was changed.
	ErrNewerFormat = errors.New("the data directory was written by a newer version")
	// ErrMissing is returned by a read-only Open when there is no database.
	ErrMissing = errors.New("no database in the data directory")
)

// DB is an open database. Close the DB rather than the pebble.DB inside.
type DB struct {
	*pebble.DB
	name  string
	dir   string
	files vfs.FS // Options.FS, without the wrappers around it
	fatal func(Class, error)
	armed atomic.Bool // set between Open and Close, when a failing WAL is fatal
	dying atomic.Bool // Fatal has been called
	lock  *pebble.Lock
	slow  io.Closer // stops the reports of slow operations; nil without them

	background    func(error)  // gets the errors of work in the background
	rewrites      atomic.Int64 // blob files that Pebble may still rewrite
	flushed       flushMeter   // for the reclaimer
	stopReclaimer func()       // nil without a reclaimer

	compacting         sync.Mutex           // held by the reclaimer or a vacuum, from the choice of spans until they are compacted
	fence              atomic.Pointer[span] // see useFence; nil unless a vacuum compacts
	freshWALs          atomic.Bool          // a vacuum is replacing the files of the WALs
	rewrittenBlobBytes atomic.Uint64        // of the blob files that were replaced since Open

	// Flusher forces flushes. It is nil unless the database is written without a WAL.
	Flusher  *Flusher
	stopping atomic.Bool // see StopRetrying
}

// Open opens the database in dir, and creates directory and database if they do not
// exist. It returns the named errors of this package, or an error of Pebble, which
// Classify sorts into classes. Failures after Open go to o.Fatal.
func Open(dir string, o Options) (*DB, error) {
	db, err := open(dir, o)
	if err != nil {
		return nil, fmt.Errorf("open %s database %s: %w", o.Name, dir, err)
	}
	return db, nil
}

func open(dir string, o Options) (_ *DB, err error) {
	o.setDefaults()
	if o.ReadOnly {
		if _, err := o.FS.Stat(dir); errors.Is(err, os.ErrNotExist) {
			return nil, fmt.Errorf("%w: %w", ErrMissing, err)
		}
	} else if err := mkdirSynced(o.FS, dir); err != nil {
		return nil, err
	}

	db := &DB{name: o.Name, dir: dir, files: o.FS, fatal: o.Fatal, flushed: flushMeter{grown: wake.NewSignal()}}
	db.lock, err = pebble.LockDirectory(dir, o.FS)
	if err != nil {
		return nil, lockError(err)
	}
	defer func() {
		if err != nil {
			_ = db.release()
		}
	}()
	format, err := inspect(dir, o)
	if err != nil {
		return nil, err
	}
	if !o.ReadOnly {
		o.FS = db.watch(o)
	}
	o.FS = &blobFS{FS: o.FS, fail: db.Fail, report: func(err error) { db.background(err) }} // which openPebble sets
	if err := db.openPebble(o, format); err != nil {
		return nil, err
	}
	if err = db.checkBlobFiles(); err == nil && o.ReadOnly {
		err = db.verifyNewest(o.VerifyBytes)
	}
	if err != nil {
		return nil, errors.Join(err, db.DB.Close())
	}
	db.armed.Store(true)
	if o.ReclaimEvery > 0 && !o.ReadOnly {
		db.stopReclaimer = db.startReclaimer(o.ReclaimEvery)
	}
	return db, nil
}

// watch wraps o.FS, so that failures of the WAL go to db.Fail, and slow operations to
// o.Events.Slow.
func (db *DB) watch(o Options) vfs.FS {
	var fs vfs.FS = &walFS{FS: tableFS{markerFS{o.FS}}, armed: &db.armed, fail: db.Fail, fill: o.Synced, fresh: &db.freshWALs}
	if slow := o.Events.Slow; slow != nil {
		fs, db.slow = vfs.WithDiskHealthChecks(fs, o.SlowAfter, nil, func(i vfs.DiskSlowInfo) {
			slow(fmt.Sprintf("%s %s", i.OpType, o.FS.PathBase(i.Path)), i.Duration)
		})
	}
	return fs
}

// openPebble opens the database, whose files have the given format.
func (db *DB) openPebble(o Options, format pebble.FormatMajorVersion) (err error) {
	opts := o.pebbleOptions(db.Fail, db.retries)
	opts.Lock = db.lock
	db.useBlobs(opts)
	db.useFence(opts)
	logFlush := opts.EventListener.FlushEnd
	opts.EventListener.FlushEnd = func(i pebble.FlushInfo) {
		logFlush(i)
		db.flushed.add(i)
		if db.Flusher != nil && i.Err == nil {
			db.Flusher.ended()
		}
	}
	if opts.DisableWAL {
		db.Flusher = &Flusher{flush: func() error { return db.DB.Flush() }}
		opts.EventListener.FlushBegin = func(pebble.FlushInfo) { db.Flusher.began() }
	}
	if db.DB, err = pebble.Open(db.dir, opts); err != nil {
		return openError(err, o.ReadOnly)
	}
	if format >= Format || o.ReadOnly {
		return nil
	}
	// Pebble creates a new database in its oldest format and raises the format
	// afterwards. Its open WAL keeps the old format, which has no sync chunks to tell
	// damage from a torn tail. A second opening begins a new WAL.
	if err := db.DB.Close(); err != nil {
		return err
	}
	if db.DB, err = pebble.Open(db.dir, opts); err != nil {
		return openError(err, o.ReadOnly)
	}
	return nil
}

// Fail ends the process because of err: it calls Options.Fatal with the class of err,
// and does not return. Every failed read or write of the database ends here.
func (db *DB) Fail(err error) {
	db.dying.Store(true)
	err = fmt.Errorf("%s database: %w", db.name, err)
	db.fatal(Classify(err), err)
	panic(fmt.Errorf("disk: Fatal returned after: %w", err))
}

// Commit commits b, with a sync if o asks for it, and returns once that is done. A
// failure ends in Fail.
func (db *DB) Commit(b *pebble.Batch, o *pebble.WriteOptions) {
	db.mustCommit(func() error { return db.Apply(b, o) })
}

// CommitSoon commits b, but returns before it is on disk. The caller must call wait, which
// returns once it is, before it closes b. Later commits with a sync are on disk no sooner
// than b. A failure ends in Fail.
//
// Pebble made the two calls below for CockroachDB, which writes its Raft logs in this way.
func (db *DB) CommitSoon(b *pebble.Batch) (wait func()) {
	db.mustCommit(func() error { return db.ApplyNoSyncWait(b, pebble.Sync) })
	return func() { db.mustCommit(b.SyncWait) }
}

// mustCommit runs a step of a commit. A failure ends in Fail.
func (db *DB) mustCommit(step func() error) {
	defer func() {
		// Pebble panics when its WAL fails. A panic of Fatal itself passes through.
		if p := recover(); p != nil {
			if db.dying.Load() {
				panic(p)
			}
			if err, ok := p.(error); ok {
				db.Fail(fmt.Errorf("commit: %w", err))
			}
			db.Fail(fmt.Errorf("commit: %v", p))
		}
	}()
	if err := step(); err != nil {
		db.Fail(fmt.Errorf("commit: %w", err))
	}
}

// Close closes the database and unlocks the directory. All iterators and views must be
// closed before. A database without a WAL is flushed first; a failure of that ends in Fail.
func (db *DB) Close() (err error) {
	if db.stopReclaimer != nil {
		db.stopReclaimer()
	}
	db.armed.Store(false)
	if db.Flusher != nil {
		err = db.Flusher.Close()
	}
	return errors.Join(err, db.DB.Close(), db.release())
}

// release stops the reports of slow operations and unlocks the directory.
func (db *DB) release() error {
	var err error
	if db.slow != nil {
		err = db.slow.Close()
	}
	return errors.Join(err, db.lock.Close())
}

// lockError returns ErrLocked if the lock is held, and not if the lock file cannot be
// created. When another process holds the lock, fcntl returns a bare error number; when
// this process does, Pebble returns a text. A lock file that cannot be created gives a
// path error.
func lockError(err error) error {
	var path *os.PathError
	held := errors.Is(err, syscall.EAGAIN) || errors.Is(err, syscall.EACCES)
	if held && !errors.As(err, &path) || strings.Contains(err.Error(), "lock held by current process") {
		return fmt.Errorf("%w (%w)", ErrLocked, err)
	}
	return fmt.Errorf("lock: %w", err)
}

// openError wraps Pebble's refusals to open a database in errors of this package: an
// unknown format in ErrNewerFormat, and a table that is missing or has another length
// than in the manifest in ErrCorrupt. Pebble does not mark the latter as corruption, so
// only the texts show these cases.
//
// Pebble has many more such texts, as for a marker file with a damaged name. If it only reads and the system
// has reported no error, it can only have refused the content of the files.
func openError(err error, readOnly bool) error {
	switch text := err.Error(); {
	case strings.Contains(text, "unknown format major version"):
		return fmt.Errorf("%w (%w)", ErrNewerFormat, err)
	case strings.Contains(text, "object size mismatch"), strings.Contains(text, "unknown to the objstorage provider"),
		readOnly && !isSystemError(err):
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return err
}

// isSystemError reports whether err comes from the operating system.
func isSystemError(err error) bool {
	_, errno := errors.AsType[syscall.Errno](err)
	_, path := errors.AsType[*os.PathError](err)
	return errno || path
}

// mkdirSynced creates dir and its missing parents. It syncs each directory that got a new
// entry, because otherwise a power cut could remove the entry, and the database with it.
func mkdirSynced(fs vfs.FS, dir string) error {
	var parents []string
	for d := dir; ; {
		if _, err := fs.Stat(d); err == nil {
			break
		}
		up := fs.PathDir(d)
		if up == d {
			break
		}
		parents = append(parents, up)
		d = up
	}
	if err := fs.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for _, p := range parents {
		if p == "" {
			p = "."
		}
		if err := syncDir(fs, p); err != nil {
			return err
		}
	}
	return nil
}
