package node

import (
	"context"
	"strconv"
	"sync"
	"time"

	"millrace/admin"
	"millrace/command"
	"millrace/resp"
)

// An archive is written by a process outside of the cluster. It sends MILLRACE BACKUP ARCHIVED to one node as often as it
// writes a segment, and that node tells all. Nodes keep the report in memory only, so a restarted node waits for the next one.

// archiveSlack is the lag that is no problem yet, on top of twice the time between two segments.
const archiveSlack = 30 * time.Second

// archiveReport holds the newest report of an archive.
type archiveReport struct {
	mu      sync.Mutex
	untilMS int64         // guarded by mu, as every is; zero: there was none
	every   time.Duration // between two segments
}

// note takes a report. An older one than the newest changes nothing, and a time of zero forgets the archive.
func (a *archiveReport) note(untilMS int64, every time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if untilMS == 0 || untilMS > a.untilMS {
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
	lagMS := max(nowMS-a.untilMS, 0)
	return &admin.ArchiveStatus{UntilMS: a.untilMS, LagMS: lagMS, Behind: lagMS > (2*a.every + archiveSlack).Milliseconds()}
}

func backupArchived(n *Node, ctx context.Context, argv []string) resp.Value {
	return gather(ctx, n, append([]string{"archived"}, argv...), func(map[string]bool, []string) any { return true })
}

func archivedPart(n *Node, _ context.Context, argv []string) resp.Value {
	untilMS, err := strconv.ParseUint(argv[0], 10, 63)
	everyMS, err2 := strconv.ParseUint(argv[1], 10, 32)
	if err != nil || err2 != nil {
		return command.ErrNotInteger
	}
	// A time in the future would make all later reports look older.
	n.archive.note(min(int64(untilMS), n.clock.nowMS()), time.Duration(everyMS)*time.Millisecond)
	return operated(true, nil)
}

func (n *Node) archiveMetrics(s scrape) {
	if a := n.archive.status(n.clock.nowMS()); a != nil {
		s.gauge("archive_lag_seconds", float64(a.LagMS)/1000, "Age of the newest moment that the archive can restore. It is missing until an archive has reported to this process.")
	}
}
