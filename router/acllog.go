package router

import (
	"sync"
	"time"

	"millrace/resp"
)

// aclLogSame is how long equal refusals count as one entry.
const aclLogSame = time.Minute

// aclLog keeps the last refused commands and logins, the newest first.
type aclLog struct {
	mu      sync.Mutex
	nextID  int64
	entries []aclEntry
}

// aclEntry is one refusal, or several equal ones.
type aclEntry struct {
	id             int64
	count          int64
	reason         string // auth, command or key
	context        string // toplevel or multi
	object         string
	user           string
	client         string
	created, again time.Time
}

// add adds a refusal. If the log has more than limit entries then, it drops the oldest.
func (l *aclLog) add(e aclEntry, now time.Time, limit int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer func() { l.entries = l.entries[:min(len(l.entries), limit)] }()
	for i := range l.entries {
		old := l.entries[i]
		if old.reason != e.reason || old.context != e.context || old.object != e.object || old.user != e.user || now.Sub(old.created) > aclLogSame {
			continue
		}
		old.count++
		old.again, old.client = now, e.client
		copy(l.entries[1:i+1], l.entries[:i])
		l.entries[0] = old
		return
	}
	e.id, e.created, e.again = l.nextID, now, now
	l.nextID++
	l.entries = append([]aclEntry{e}, l.entries...)
}

func (l *aclLog) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = nil
}

// show returns the newest n entries as ACL LOG answers them; all if n is negative.
func (l *aclLog) show(n int64) resp.Value {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n < 0 || n > int64(len(l.entries)) {
		n = int64(len(l.entries))
	}
	out := make([]resp.Value, n)
	text := resp.BulkString
	for i, e := range l.entries[:n] {
		out[i] = resp.Map(
			text("count"), resp.Int(e.count),
			text("reason"), text(e.reason),
			text("context"), text(e.context),
			text("object"), text(e.object),
			text("username"), text(e.user),
			text("age-seconds"), resp.Double(float64(time.Since(e.created).Milliseconds())/1000),
			text("client-info"), text(e.client),
			text("entry-id"), resp.Int(e.id),
			text("timestamp-created"), resp.Int(e.created.UnixMilli()),
			text("timestamp-last-updated"), resp.Int(e.again.UnixMilli()),
		)
	}
	return resp.Array(out...)
}
