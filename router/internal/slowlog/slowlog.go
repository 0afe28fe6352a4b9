package slowlog

import (
	"strconv"
	"sync"
	"time"
)

// A Log keeps the last slow commands of this node.
// Blocking calls are left out. An EXEC is one entry.
type Log struct {
	mu     sync.Mutex
	recent []Entry // oldest first
	nextID int64
}

// Entry is one command of the slow log.
type Entry struct {
	ID     int64
	At     time.Time
	Micros int64
	Argv   []string // shortened, without passwords
	Addr   string
	Name   string // from CLIENT SETNAME
}

// An entry keeps at most slowArgs words of at most slowWord bytes; Redis's bounds.
const (
	slowArgs = 32
	slowWord = 128
)

// Add appends an entry, and drops the oldest beyond limit.
func (l *Log) Add(e Entry, limit int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e.ID = l.nextID
	l.nextID++
	l.recent = append(l.recent, e)
	l.trim(limit)
}

// trim drops the oldest entries beyond limit. l.mu is held.
func (l *Log) trim(limit int) {
	if over := len(l.recent) - limit; over > 0 {
		clear(l.recent[:over])
		l.recent = l.recent[over:]
	}
}

// Newest returns at most n entries, or all if n is negative, the newest first.
func (l *Log) Newest(n, limit int) []Entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.trim(limit)
	if n < 0 || n > len(l.recent) {
		n = len(l.recent)
	}
	out := make([]Entry, n)
	for i := range out {
		out[i] = l.recent[len(l.recent)-1-i]
	}
	return out
}

// Len returns the number of entries, after it has dropped those beyond limit.
func (l *Log) Len(limit int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.trim(limit)
	return len(l.recent)
}

// Reset drops all entries. The numbers of later entries go on from there.
func (l *Log) Reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.recent = nil
}

// Shortened returns the words of a command as the slow log shows them. They share one allocation,
// because a limit of 0 logs every command.
func Shortened(argv [][]byte) []string {
	var ends [slowArgs]int
	text := make([]byte, 0, 4*slowWord)
	out := make([]string, min(len(argv), slowArgs))
	for i, w := range argv[:len(out)] {
		switch {
		case i == slowArgs-1 && len(argv) > slowArgs:
			text = appendMore(text, len(argv)-slowArgs+1, "arguments")
		case len(w) > slowWord:
			text = appendMore(append(text, w[:slowWord]...), len(w)-slowWord, "bytes")
		default:
			text = append(text, w...)
		}
		ends[i] = len(text)
	}
	all, from := string(text), 0
	for i := range out {
		out[i], from = all[from:ends[i]], ends[i]
	}
	return out
}

// appendMore appends the remark that n things are left out: "... (72 more bytes)".
func appendMore(b []byte, n int, things string) []byte {
	b = strconv.AppendInt(append(b, "... ("...), int64(n), 10)
	return append(append(append(b, " more "...), things...), ')')
}
