// Package unitwarn logs the mistakes that package timeunit finds, at a bounded rate.
package unitwarn

import (
	"log/slog"
	"sync"
	"time"

	"millrace/command"
	"millrace/internal/base/repeat"
	"millrace/internal/format/database"
	"millrace/internal/format/timeunit"
)

// In each period, a Warner logs one warning for each stream and option, and drops those beyond maxWarnings.
const (
	period      = 10 * time.Minute
	maxWarnings = 32
)

// maxShownName is how many bytes of a stream's name a warning has.
const maxShownName = 200

// Warner logs mistakes at a bounded rate. Any goroutine may use it.
type Warner struct {
	log *slog.Logger

	mu     sync.Mutex
	began  time.Time        // of the period; guarded by mu
	warned map[subject]bool // in the period; guarded by mu
}

type subject struct {
	key    string
	option string
}

// New returns a Warner that writes to log.
func New(log *slog.Logger) *Warner {
	return &Warner{log: log, warned: make(map[subject]bool)}
}

// Warn logs a mistake in a command on the stream with this key, unless the rate forbids it.
func (w *Warner) Warn(key []byte, m timeunit.Mistake) {
	if !w.admit(subject{string(key), m.Option()}) {
		return
	}
	db := database.Of(key)
	log := w.log
	if db != 0 {
		log = log.With("db", int(db))
	}
	log.Log(repeat.Bounded(), slog.LevelWarn, "probably the wrong unit", "stream", command.Printable(db.Name(key), maxShownName),
		"option", m.Option(), "value", m.Number, "read_as", m.ReadAs(), "looks_like", m.Meant)
}

func (w *Warner) admit(s subject) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.began) >= period {
		w.began = time.Now()
		clear(w.warned)
	}
	if w.warned[s] || len(w.warned) == maxWarnings {
		return false
	}
	w.warned[s] = true
	return true
}
