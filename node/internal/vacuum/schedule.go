package vacuum

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"time"

	"millrace/admin"
	"millrace/internal/base/durable"
	"millrace/internal/base/tick"
	"millrace/node/datadir"
)

// retryAfter is the longest time after which the schedule repeats a vacuum that has failed.
const retryAfter = 10 * time.Minute

// schedule starts a vacuum of this node whenever the last one began Every ago, until ctx ends. A file keeps that time, because a
// node that restarts more often would otherwise never have its turn.
func (s *Service) schedule(ctx context.Context) {
	path := filepath.Join(s.DataDir, datadir.VacuumFile)
	wait := untilDue(readTime(path), time.Now(), s.Every)
	for tick.Sleep(ctx, wait) {
		if s.checkLevel() != nil {
			wait = time.Second
			continue
		}
		began := time.Now()
		if !s.vacuumOnce(ctx) {
			wait = min(retryAfter, s.Every)
			continue
		}
		_ = durable.WriteFile(path, []byte(began.UTC().Format(time.RFC3339)+"\n")) // without it, the next start vacuums at once
		wait = untilDue(began, time.Now(), s.Every)
	}
}

// untilDue returns the time from now until the next vacuum. It is at most every, also if the clock was set back.
func untilDue(last, now time.Time, every time.Duration) time.Duration {
	return min(max(last.Add(every).Sub(now), 0), every)
}

// readTime returns the time in a file, or the zero time if the file is missing or damaged.
func readTime(path string) time.Time {
	text, _ := os.ReadFile(path)
	at, _ := time.Parse(time.RFC3339, strings.TrimSpace(string(text)))
	return at
}

// vacuumOnce runs a vacuum of this node, and reports whether it has succeeded.
func (s *Service) vacuumOnce(ctx context.Context) bool {
	for ticket := s.own.request(); tick.Sleep(ctx, time.Second); {
		if v, _ := s.own.status(ticket); v.State != admin.VacuumRunning {
			return v.State == admin.VacuumDone
		}
	}
	return false
}
