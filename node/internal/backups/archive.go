package backups

import (
	"context"
	"encoding/binary"
	"strconv"
	"sync"
	"time"

	"millrace/admin"
	"millrace/internal/base/level"
	"millrace/internal/protocol/command"
	"millrace/node/internal/gather"
	"millrace/node/internal/metrics"
	"millrace/node/internal/subcommand"
	"millrace/node/placement"
	"millrace/resp"
)

// An archive is written by a process outside of the cluster. It sends MILLRACE BACKUP ARCHIVED to one node as often as it
// writes a segment, and that node tells all. Each node stores the report. Otherwise a vacuum right after a restart would drop
// records that the archive has yet to save, and the status would overlook an archive that has died meanwhile.

// archiveKey has a report in the stable store of the meta group. Numbers are big-endian, and the time zero means no archive.
//
//	+---------------+---------------+
//	| until, ms u64 | every, ms u64 |
//	+---------------+---------------+
var archiveKey = []byte("ArchiveReport")

const archiveBytes = 16

// archiveStoreStep is how far a report must be from the stored one to replace it, because that costs an fsync. It is well below archiveSlack.
const archiveStoreStep = 10 * time.Second

// archiveSlack is the lag that is no problem yet, on top of twice the time between two segments.
const archiveSlack = 30 * time.Second

// archivePatience is the lag at which a vacuum ceases to wait for an archive. Otherwise an archive that was
// ended for good would prevent every erasure. After a restart, it counts from the start, because the archive needs its nodes to catch up.
const archivePatience = 15 * time.Minute

// archiveReport holds the newest report of an archive.
type archiveReport struct {
	mu      sync.Mutex
	untilMS int64         // guarded by mu, as every is; zero: there was none
	every   time.Duration // between two segments
	lastMS  int64         // the time in the last report, which may lie ahead
	// resumedMS is when this process has loaded a stored report, or zero.
	resumedMS int64

	storing  sync.Mutex // is taken before mu, so that an fsync holds up no reader
	storedMS int64      // the untilMS on disk; guarded by storing
}

// stableStore is the part of a raftlog.Store that keeps the report.
type stableStore interface {
	Get(key []byte) ([]byte, error)
	Set(key, value []byte) error
}

// load takes the stored report, if there is one. It is called before all other methods.
func (a *archiveReport) load(from stableStore, nowMS int64) {
	b, err := from.Get(archiveKey)
	if err != nil || len(b) != archiveBytes { // the only error is that there is none
		return
	}
	a.untilMS = int64(binary.BigEndian.Uint64(b))
	a.every = time.Duration(binary.BigEndian.Uint64(b[8:])) * time.Millisecond
	a.lastMS, a.storedMS = a.untilMS, a.untilMS
	if a.untilMS != 0 {
		a.resumedMS = nowMS
	}
}

// store writes the report, unless the stored one is nearly the same.
func (a *archiveReport) store(to stableStore) error {
	a.storing.Lock()
	defer a.storing.Unlock()
	a.mu.Lock()
	untilMS, every := a.untilMS, a.every
	a.mu.Unlock()
	beginsOrEnds := (untilMS == 0) != (a.storedMS == 0)
	hasMoved := max(untilMS-a.storedMS, a.storedMS-untilMS) >= archiveStoreStep.Milliseconds()
	if !beginsOrEnds && !hasMoved {
		return nil
	}
	b := binary.BigEndian.AppendUint64(nil, uint64(untilMS))
	b = binary.BigEndian.AppendUint64(b, uint64(every.Milliseconds()))
	if err := to.Set(archiveKey, b); err != nil {
		return err
	}
	a.storedMS = untilMS
	return nil
}

// isResuming reports whether the node has started with a stored report less than archivePatience ago.
func (a *archiveReport) isResuming(nowMS int64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.resumedMS = min(a.resumedMS, nowMS) // this node's clock may have been set back
	return a.resumedMS != 0 && nowMS-a.resumedMS < archivePatience.Milliseconds()
}

// note takes a report. An older one than the newest changes nothing, and a time of zero forgets the archive.
// A time in the future counts as the present, but only once, because an archive that is stuck repeats it.
func (a *archiveReport) note(untilMS, nowMS int64, every time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if untilMS == a.lastMS {
		return
	}
	a.lastMS, untilMS = untilMS, min(untilMS, nowMS)
	if untilMS == 0 || untilMS > a.untilMS || a.untilMS > nowMS { // the last: this node's clock was set back
		a.untilMS, a.every = untilMS, every
	}
}

// status returns nil if no archive has reported.
func (a *archiveReport) status(nowMS int64) *admin.ArchiveStatus {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.untilMS == 0 {
		return nil
	}
	a.untilMS = min(a.untilMS, nowMS) // this node's clock may have been set back
	lagMS := nowMS - a.untilMS
	return &admin.ArchiveStatus{UntilMS: a.untilMS, LagMS: lagMS, Behind: lagMS > (2*a.every + archiveSlack).Milliseconds()}
}

// ArchiveStatus returns nil if no archive has reported.
func (b *Service) ArchiveStatus() *admin.ArchiveStatus { return b.archive.status(b.NowMS()) }

// ArchiveLag returns the lag of the archive, and whether a vacuum must wait for that archive. Without an archive, the lag is zero.
func (b *Service) ArchiveLag() (lag time.Duration, awaited bool) {
	a := b.ArchiveStatus()
	if a == nil {
		return 0, false
	}
	lag = time.Duration(a.LagMS) * time.Millisecond
	return lag, lag < archivePatience || b.archive.isResuming(b.NowMS())
}

func (b *Service) archived(ctx context.Context, argv []string) resp.Value {
	return gather.All(ctx, b.Gatherer, append([]string{"archived"}, argv...), func(map[string]bool, []string) any { return true })
}

func (b *Service) archivedPart(_ context.Context, argv []string) resp.Value {
	untilMS, err := strconv.ParseUint(argv[0], 10, 63)
	everyMS, err2 := strconv.ParseUint(argv[1], 10, 32)
	if err != nil || err2 != nil {
		return command.ErrNotInteger
	}
	b.archive.note(int64(untilMS), b.NowMS(), time.Duration(everyMS)*time.Millisecond)
	if b.Members.Level() < level.ArchivesAreRemembered {
		return subcommand.Reply(true, nil)
	}
	return subcommand.Reply(true, b.archive.store(b.Log.Store(placement.MetaShard)))
}

// Collect writes the lag of the archive.
func (b *Service) Collect(s metrics.Scrape) {
	if a := b.ArchiveStatus(); a != nil {
		s.Gauge("archive_lag_seconds", float64(a.LagMS)/1000, "Age of the newest moment that the archive can restore. It is missing until an archive has reported to this node.")
	}
}
