package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/base/level"
	"millrace/internal/base/tick"
	"millrace/node/datadir"
	"millrace/node/internal/usage"
	"millrace/raftlog"
	"millrace/raftlog/disk"
	"millrace/shard"
)

// databases is the number of databases of a node.
const databases = 2

// reclaimEvery is the time between two rounds that give the space of deleted data back. Four rounds and their work take
// less than two minutes.
const reclaimEvery = 20 * time.Second

// Each share is one part in so many of the memory budget. With 512 MiB, the block cache and
// the log cache have 64 MiB each, a memtable 16 MiB, and the clients 128 MiB; the rest is for
// records and replies that are being made. A database may have four memtables while its flushes
// lag.
const (
	clientShare     = 4
	peerShare       = 8
	blockCacheShare = 8
	logCacheShare   = 8
	memTableShare   = 32 // for each database
	writeQueueShare = 32 // for each shard
	minWriteQueue   = 8 << 20
	maxWriteQueue   = 32 << 20
	minMemTable     = 4 << 20
	maxMemTable     = 64 << 20
)

// disks are the two databases of a node. Every write to the Raft logs is synced. The state
// has no WAL: the logs keep each record until its effects are flushed.
type disks struct {
	log   *raftlog.DB
	state *disk.DB
	cache *pebble.Cache
	files *pebble.FileCache
	fatal func(disk.Class, error) // see openDisks
	lost  error                   // says what the start found missing from the end of the log; nil if nothing
	used  usage.Databases         // of the state; see splitTables

	logFailure, stateFailure atomic.Pointer[disk.Failure] // nil unless the flushes of that database fail

	stalls atomic.Int64 // times that Pebble began to hold writes up
	awake  awake
	slowAt atomic.Int64 // ns since the Unix epoch: the last report that an operation hangs
}

// diskBudget is what the databases of a node may use.
type diskBudget struct {
	memory int64 // bytes, of which they take their shares
	tables int   // sstables and blob files kept open
}

// openDisks opens both databases below dir. fatal is called when a database fails and must not
// return; full is called when a flush or a compaction met a full disk.
func openDisks(fs vfs.FS, dir string, budget diskBudget, logger *slog.Logger, fatal func(disk.Class, error), full func(error)) (*disks, error) {
	memory := budget.memory
	memTable := uint64(min(max(memory/memTableShare, minMemTable), maxMemTable))
	d := &disks{cache: disk.NewCache(memory/blockCacheShare, memTable, databases), files: pebble.NewFileCache(1, budget.tables), fatal: fatal}
	events := disk.Events{
		BackgroundError: full,
		Stall: func(begin bool, _ string) {
			if begin {
				d.stalls.Add(1)
			}
		},
		Slow: func(operation string, took time.Duration) {
			switch took, hangs := d.noteSlow(time.Now(), took); {
			case took > stallExit:
				fatal(disk.Hung, fmt.Errorf("%s has hung for %v", operation, took.Round(time.Second)))
			case hangs:
				logger.Warn("the disk is slow", "operation", operation, "for", took)
			}
		},
	}
	logEvents, stateEvents := events, events
	logEvents.Failure, stateEvents.Failure = d.logFailure.Store, d.stateFailure.Store
	var err error
	d.log, err = raftlog.Open(filepath.Join(dir, datadir.RaftlogDir), raftlog.Options{
		FS: fs, Events: logEvents, Logger: logger, Fatal: fatal, CacheBytes: memory / logCacheShare, BlockCache: d.cache, FileCache: d.files, MemTableBytes: memTable,
		RenderCommand: shard.PrintRecord,
	})
	if err == nil {
		d.state, err = disk.Open(filepath.Join(dir, datadir.StateDir), disk.Options{
			Name: "state", FS: fs, Events: stateEvents, Logger: logger, Fatal: fatal, Cache: d.cache, FileCache: d.files, MemTableBytes: memTable,
			NoWAL: true, ReclaimEvery: reclaimEvery, Tune: d.splitTables,
		})
	}
	if err != nil {
		return nil, errors.Join(datadir.Classify(err), d.close())
	}
	return d, nil
}

// splitTables ends the tables of the state at the borders of the numbered databases that are in use.
func (d *disks) splitTables(o *pebble.Options) {
	o.Experimental.SpanPolicyFunc = func(start []byte) (pebble.SpanPolicy, []byte, error) {
		_, border := d.used.Next(start)
		return pebble.SpanPolicy{}, border, nil
	}
}

// raise raises the formats of the databases to those of a feature level, unless they have them. The identity file
// must have the level already, so that an older version refuses the directory before it opens a database.
func (d *disks) raise(to uint8) error {
	if to < level.BlobFiles {
		return nil
	}
	if err := d.state.SeparateValues(); err != nil {
		return datadir.Classify(err)
	}
	return d.log.UseSegments()
}

func (d *disks) close() error {
	var errs []error
	if d.state != nil {
		errs = append(errs, d.state.Close())
	}
	if d.log != nil {
		errs = append(errs, d.log.Close())
	}
	d.files.Unref()
	d.cache.Unref()
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("close databases: %w", err)
	}
	return nil
}

// noteSlow takes Pebble's report of a slow operation, and returns the part of its time in which this process has run. If
// that part is short, the process was suspended, and the disk does not hang.
func (d *disks) noteSlow(now time.Time, took time.Duration) (_ time.Duration, hangs bool) {
	took = d.awake.atMost(now, took)
	if hangs = took >= stallWithhold/2; hangs {
		d.slowAt.Store(now.UnixNano())
	}
	return took, hangs
}

// failure returns the graver failure of the two databases, or nil if both can flush.
func (d *disks) failure() *disk.Failure {
	log := d.logFailure.Load()
	if log != nil && log.HoldsWrites {
		return log
	}
	return cmp.Or(d.stateFailure.Load(), log)
}

// stalled reports whether a sync of the log, or an operation on any file of the databases,
// hangs. Pebble reports a hanging operation about every two seconds, so a report counts for
// one second longer than that. Writes that wait for a failing flush hang too: a leader could then not even hand over.
func (d *disks) stalled() bool {
	if f := d.failure(); f != nil && f.HoldsWrites {
		return true
	}
	return d.log.SyncPending() > stallWithhold || time.Since(time.Unix(0, d.slowAt.Load())) < stallWithhold+time.Second
}

const (
	// stallWithhold is the age of a log sync at which this node stops sending heartbeats,
	// so that other nodes take over its shards.
	stallWithhold = 2 * time.Second
	// stallExit is the age of a disk operation at which the process ends, because its
	// replicas are of no use without the disk.
	stallExit = 10 * time.Second
	// stallInterval is the time between two checks for a hanging log sync.
	stallInterval = time.Second
)

// watchStalls ends the process when a sync of the Raft log has hung for stallExit. By then
// other nodes lead its shards, and a supervisor starts it again, because the disk may only have paused.
func (d *disks) watchStalls(ctx context.Context) error {
	for tick.Sleep(ctx, tick.Until(stallInterval)) {
		if took := d.awake.atMost(time.Now(), d.log.SyncPending()); took > stallExit {
			d.fatal(disk.Hung, fmt.Errorf("a sync of the raft log has hung for %v", took.Round(time.Second)))
		}
	}
	return nil
}

// sleepAfter is the gap between two calls of atMost that means the process was stopped in
// between. While an operation hangs, somebody calls atMost every two seconds.
const sleepAfter = 3 * time.Second

// awake knows how long the process has run without a pause. If the process or its machine
// was suspended for 25 seconds, a sync that was under way seems to have taken 25 seconds,
// although nothing is wrong with the disk. So an operation counts as hanging only for the
// time that the process has run since. Any goroutine may use awake.
type awake struct {
	mu        sync.Mutex
	since     time.Time // end of the last pause; guarded by mu
	lastAsked time.Time // last call of atMost; guarded by mu
}

// atMost returns the smaller of took and the time for which the process has run, at now,
// since its last pause.
func (a *awake) atMost(now time.Time, took time.Duration) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	if now.Sub(a.lastAsked) > sleepAfter {
		a.since = now
	}
	a.lastAsked = now
	return min(took, now.Sub(a.since))
}
