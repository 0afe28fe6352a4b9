package acllog

import (
	"sync"
	"time"

	"millrace/resp"
)

// aclLogSame is how long equal refusals count as one entry.
const aclLogSame = time.Minute

// Log keeps the last refused commands and logins, the newest first.
type Log struct {
	mu      sync.Mutex
	nextID  int64
	entries []Entry
}

// Entry is one refusal, or several equal ones.
type Entry struct {
	id             int64
	Count          int64
	Reason         string // auth, command or key
	Context        string // toplevel or multi
	Object         string
	User           string
	Client         string
	created, again time.Time
}

// Add adds a refusal. If the log has more than limit entries then, it drops the oldest.
func (l *Log) Add(e Entry, now time.Time, limit int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer func() { l.entries = l.entries[:min(len(l.entries), limit)] }()
	for i := range l.entries {
		old := l.entries[i]
		if old.Reason != e.Reason || old.Context != e.Context || old.Object != e.Object || old.User != e.User || now.Sub(old.created) > aclLogSame {
			continue
		}
		old.Count++
		old.again, old.Client = now, e.Client
		copy(l.entries[1:i+1], l.entries[:i])
		l.entries[0] = old
		return
	}
	e.id, e.created, e.again = l.nextID, now, now
	l.nextID++
	l.entries = append([]Entry{e}, l.entries...)
}

// Reset drops all entries.
func (l *Log) Reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = nil
}

// Show returns the newest n entries as ACL LOG answers them; all if n is negative.
func (l *Log) Show(n int64) resp.Value {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n < 0 || n > int64(len(l.entries)) {
		n = int64(len(l.entries))
	}
	out := make([]resp.Value, n)
	text := resp.BulkString
	for i, e := range l.entries[:n] {
		out[i] = resp.Map(
			text("count"), resp.Int(e.Count),
			text("reason"), text(e.Reason),
			text("context"), text(e.Context),
			text("object"), text(e.Object),
			text("username"), text(e.User),
			text("age-seconds"), resp.Double(float64(time.Since(e.created).Milliseconds())/1000),
			text("client-info"), text(e.Client),
			text("entry-id"), resp.Int(e.id),
			text("timestamp-created"), resp.Int(e.created.UnixMilli()),
			text("timestamp-last-updated"), resp.Int(e.again.UnixMilli()),
		)
	}
	return resp.Array(out...)
}
