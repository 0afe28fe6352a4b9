package router

import (
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/format/database"
	"millrace/internal/protocol/acl"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/internal/redact"
)

// monitorLines is MONITOR.
func monitorLines() []line {
	return []line{serverLine("monitor", 1, operator, "1.0.0",
		"Sends this connection a line for each command that this node's clients send.", runMonitor).inGroup("server")}
}

// MONITOR. From now on, this connection gets a line for each command that a client of this
// node sends. Commands with the flag Admin are left out, and so are passwords. RESET ends
// it.
func runMonitor(c *conn, q *request, _ [][]byte) {
	if q.inExec {
		c.refuse(q, "ERR MONITOR isn't allowed for DENY BLOCKING client")
		return
	}
	c.r.monitors.add(c.pipe, func(ok bool) {
		switch {
		case !ok:
			c.refuse(q, fmt.Sprintf("ERR Too many connections are in MONITOR: a node allows %d", maxMonitors))
		case c.monitorRevoked(c.session.current()): // Router.review may have run just before the monitor was listed
			c.pipe.kill()
		default:
			c.answer(q, resp.OK)
		}
	})
}

// monitorRevoked reports whether the connection is in MONITOR although the rules of u forbid that.
// It is false for a nil u, because Router.review ends all connections of a deleted user.
func (c *conn) monitorRevoked(u *acl.User) bool {
	return u != nil && c.r.monitors.has(c.pipe) && u.Check(c.r.table["monitor"], [][]byte{[]byte("MONITOR")}).Reason != acl.Allowed
}

// showQueued shows the commands of a transaction to the monitors, except those with the flag Admin.
func (c *conn) showQueued(db database.Number, queue ...queued) {
	for _, it := range queue {
		if !it.cmd.Is(command.Admin) {
			c.r.monitors.show(db, c.sock.Addr, it.sent)
		}
	}
}

// monitors are the connections in MONITOR. Mostly there are none, and then they cost a
// command one look at a pointer.
type monitors struct {
	mu   sync.Mutex                  // held while a line is pushed, so that no push overlaps add or remove
	list atomic.Pointer[[]*pipeline] // replaced as a whole, under mu; nil if it is empty
}

// maxMonitors bounds the connections in MONITOR, because each command is written to all.
const maxMonitors = 16

func (m *monitors) all() []*pipeline {
	if list := m.list.Load(); list != nil {
		return *list
	}
	return nil
}

func (m *monitors) has(p *pipeline) bool { return slices.Contains(m.all(), p) }

// add makes p a monitor if there is room for one more. It calls said with the answer
// after p is listed, so that p misses no later command, and before the first line can reach p.
// said runs with m.mu held.
func (m *monitors) add(p *pipeline, said func(ok bool)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	known, room := m.has(p), len(m.all()) < maxMonitors
	if !known && room {
		m.list.Store(new(append(slices.Clone(m.all()), p)))
	}
	said(known || room)
}

// remove takes p out of the monitors, if it is one. No line reaches p afterwards.
func (m *monitors) remove(p *pipeline) {
	if !m.has(p) { // every connection ends here, and need not wait for the pushes
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if list := slices.DeleteFunc(slices.Clone(m.all()), func(o *pipeline) bool { return o == p }); len(list) > 0 {
		m.list.Store(&list)
	} else {
		m.list.Store(nil)
	}
}

// show sends the monitors a command of the client at addr.
func (m *monitors) show(db database.Number, addr string, argv [][]byte) {
	if m.all() == nil {
		return
	}
	line := monitorLine(time.Now(), db, addr, redact.Secrets(argv))
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.all() {
		p.push(line)
	}
}

// monitorLine is the line about a command: +1700000000.000123 [0 127.0.0.1:4711] "GET" "a".
func monitorLine(now time.Time, db database.Number, addr string, argv [][]byte) []byte {
	b := []byte{'+'}
	b = strconv.AppendInt(b, now.Unix(), 10)
	b = append(b, '.')
	micros := strconv.Itoa(1_000_000 + now.Nanosecond()/1000)
	b = append(b, micros[1:]...)
	b = strconv.AppendInt(append(b, " ["...), int64(db), 10)
	b = append(append(b, ' '), addr...)
	b = append(b, ']')
	for _, w := range argv {
		b = appendQuoted(append(b, ' '), w)
	}
	return append(b, "\r\n"...)
}

// appendQuoted appends w as Redis shows strings: in quotes, with escapes.
func appendQuoted(b, w []byte) []byte {
	const hex = "0123456789abcdef"
	b = append(b, '"')
	for _, x := range w {
		switch {
		case x == '\\' || x == '"':
			b = append(b, '\\', x)
		case x == '\n':
			b = append(b, '\\', 'n')
		case x == '\r':
			b = append(b, '\\', 'r')
		case x == '\t':
			b = append(b, '\\', 't')
		case x == '\a':
			b = append(b, '\\', 'a')
		case x == '\b':
			b = append(b, '\\', 'b')
		case x < ' ' || x > '~':
			b = append(b, '\\', 'x', hex[x>>4], hex[x&15])
		default:
			b = append(b, x)
		}
	}
	return append(b, '"')
}
