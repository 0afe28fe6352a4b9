package backups

import (
	"context"
	"strconv"
	"sync"
	"time"

	"millrace/admin"
	"millrace/internal/protocol/command"
	"millrace/node/internal/gather"
	"millrace/node/internal/metrics"
	"millrace/node/internal/subcommand"
	"millrace/resp"
)

// An archive is written by a process outside of the cluster. It sends MILLRACE BACKUP ARCHIVED to one node as often as it
// writes a segment, and that node tells all. Nodes keep the report in memory only, so a restarted node waits for the next one.

// archiveSlack is the lag that is no problem yet, on top of twice the time between two segments.
const archiveSlack = 30 * time.Second

// archivePatience is the lag at which a vacuum ceases to wait for an archive. Otherwise an archive that was
// ended for good would prevent every erasure.
const archivePatience = 15 * time.Minute

// archiveReport holds the newest report of an archive.
type archiveReport struct {
	mu      sync.Mutex
	untilMS int64         // guarded by mu, as every is; zero: there was none
	every   time.Duration // between two segments
	lastMS  int64         // the time in the last report, which may lie ahead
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

// ArchiveLag returns the lag of the archive, and whether a vacuum must wait for that archive.
func (b *Service) ArchiveLag() (lag time.Duration, awaited bool) {
	a := b.ArchiveStatus()
	if a == nil {
		return 0, false
	}
	lag = time.Duration(a.LagMS) * time.Millisecond
	return lag, lag < archivePatience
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
	return subcommand.Reply(true, nil)
}

// Collect writes the lag of the archive.
func (b *Service) Collect(s metrics.Scrape) {
	if a := b.ArchiveStatus(); a != nil {
		s.Gauge("archive_lag_seconds", float64(a.LagMS)/1000, "Age of the newest moment that the archive can restore. It is missing until an archive has reported to this process.")
	}
}
