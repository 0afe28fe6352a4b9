package router

import (
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/format/database"
	"millrace/resp"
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
		if !ok {
			c.refuse(q, fmt.Sprintf("ERR Too many connections are in MONITOR: a node allows %d", maxMonitors))
			return
		}
		c.answer(q, resp.OK)
	})
}

// monitors are the connections in MONITOR. Mostly there are none, and then they cost a
// command one look at a pointer.
type monitors struct {
	mu   sync.Mutex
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
// before the first line can reach p.
func (m *monitors) add(p *pipeline, said func(ok bool)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	known, room := m.has(p), len(m.all()) < maxMonitors
	said(known || room)
	if !known && room {
		m.list.Store(new(append(slices.Clone(m.all()), p)))
	}
}

// remove takes p out of the monitors, if it is one.
func (m *monitors) remove(p *pipeline) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if list := slices.DeleteFunc(slices.Clone(m.all()), func(o *pipeline) bool { return o == p }); len(list) > 0 {
		m.list.Store(&list)
	} else {
		m.list.Store(nil)
	}
}

// show sends the monitors a command from addr that is about to run.
func (m *monitors) show(db database.Number, addr string, argv [][]byte) {
	if list := m.all(); list != nil {
		line := monitorLine(time.Now(), db, addr, withoutSecrets(argv))
		for _, p := range list {
			p.push(line)
		}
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
