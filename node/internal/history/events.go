package history

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sort"
	"strings"
	"sync"

	"millrace/admin"
)

// MaxEvents is the number of events that a node keeps.
const MaxEvents = 1000

// Events keeps the last lines of a node's log, from level Info on. The log already says everything that an
// operator should know, so no code has to report an event twice. The zero Events is empty.
type Events struct {
	mu   sync.Mutex
	list []admin.Event // guarded by mu; IDs rise
}

// Handler returns a handler that adds to e.
func (e *Events) Handler() slog.Handler { return handler{events: e} }

// After returns the events with an ID above id, the oldest first.
func (e *Events) After(id int64) []admin.Event {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.list[sort.Search(len(e.list), func(i int) bool { return e.list[i].ID > id }):])
}

type handler struct {
	events *Events
	detail string
}

func (handler) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelInfo }
func (h handler) WithGroup(string) slog.Handler              { return h }

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	for _, a := range attrs {
		if a.Key != "node" { // each event has a field for it
			h.add(a)
		}
	}
	return h
}

func (h *handler) add(a slog.Attr) bool {
	h.detail += fmt.Sprintf(" %s=%.200s", a.Key, a.Value.Resolve().String())
	return len(h.detail) < 400
}

func (h handler) Handle(_ context.Context, r slog.Record) error {
	if r.Level < slog.LevelWarn && strings.HasPrefix(r.Message, "raft: ") {
		return nil // Raft repeats these lines while a node is down, and would push out all others
	}
	r.Attrs(h.add)
	event := admin.Event{ID: r.Time.UnixMicro(), Level: r.Level.String(), Text: fmt.Sprintf("%.200s", r.Message), Detail: strings.TrimSpace(h.detail)}
	e := h.events
	e.mu.Lock()
	defer e.mu.Unlock()
	if n := len(e.list); n > 0 {
		event.ID = max(event.ID, e.list[n-1].ID+1)
	}
	e.list = push(e.list, event, MaxEvents)
	return nil
}
