package router

import (
	"slices"
	"strconv"
	"sync"
	"time"

	"millrace/internal/protocol/command"
	"millrace/resp"
)

// slowlogLines are SLOWLOG and its subcommands: the slow commands of this node.
func slowlogLines() []line {
	return []line{container("slowlog", "server", "2.2.12", "Commands about the log of slow commands.",
		serverLine("get [count:int]", -2, command.Admin, "2.2.12", "Shows slow commands, the newest first.", runSlowlogGet).
			costs("O(N) for N commands in the reply.").tips("nondeterministic_output").history(
			"4.0.0 Each entry tells the client's address and name."),
		serverLine("len", 2, command.Admin, "2.2.12", "Counts the commands in the slow log.", func(c *conn, q *request, _ [][]byte) {
			c.answer(q, resp.Int(int64(c.r.slowlog.len(int(c.r.settings.slowLen.Load())))))
		}).tips("nondeterministic_output"),
		serverLine("reset", 2, command.Admin, "2.2.12", "Empties the slow log.", func(c *conn, q *request, _ [][]byte) {
			c.r.slowlog.reset()
			c.answer(q, resp.OK)
		}).costs("O(N) for N commands in the slow log."),
		helpLine("6.2.0", slowlogHelp),
	)}
}

var slowlogHelp = []string{
	"SLOWLOG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
	"GET [<count>]",
	"    Shows up to <count> slow commands of this node, the newest first (default: 10; -1: all).",
	"    Each entry has a number, the time in seconds, the duration in microseconds, the words",
	"    of the command, and the client's address and name.",
	"LEN",
	"    Counts the commands in the slow log.",
	"RESET",
	"    Empties the slow log.",
	"HELP",
	"    Shows this list.",
}

// defaultSlowCount is how many entries SLOWLOG GET returns without a count.
const defaultSlowCount = 10

// SLOWLOG GET [count]
func runSlowlogGet(c *conn, q *request, argv [][]byte) {
	count := int64(defaultSlowCount)
	switch len(argv) {
	case 2:
	case 3:
		var ok bool
		if count, ok = command.ParseInt(argv[2]); !ok || count < -1 {
			c.refuse(q, "ERR count should be greater than or equal to -1")
			return
		}
	default:
		c.refuse(q, badSubcommand(argv))
		return
	}
	var out []resp.Value
	for _, e := range c.r.slowlog.newest(int(count), int(c.r.settings.slowLen.Load())) {
		words := make([]resp.Value, len(e.argv))
		for i, w := range e.argv {
			words[i] = resp.BulkString(w)
		}
		out = append(out, resp.Array(resp.Int(e.id), resp.Int(e.at.Unix()), resp.Int(e.micros), resp.Array(words...),
			resp.BulkString(e.addr), resp.BulkString(e.name)))
	}
	c.answer(q, resp.Array(out...))
}

// A slowlog keeps the last slow commands of this node. A command's duration is its workTime.
// Blocking calls are left out. An EXEC is one entry.
type slowlog struct {
	mu     sync.Mutex
	recent []slowEntry // oldest first
	nextID int64
}

// slowEntry is one command of the slow log.
type slowEntry struct {
	id     int64
	at     time.Time
	micros int64
	argv   []string // shortened, without passwords
	addr   string
	name   string // from CLIENT SETNAME
}

// An entry keeps at most slowArgs words of at most slowWord bytes; Redis's bounds.
const (
	slowArgs = 32
	slowWord = 128
)

// add appends an entry, and drops the oldest beyond limit.
func (l *slowlog) add(e slowEntry, limit int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e.id = l.nextID
	l.nextID++
	l.recent = append(l.recent, e)
	l.trim(limit)
}

// trim drops the oldest entries beyond limit. l.mu is held.
func (l *slowlog) trim(limit int) {
	if over := len(l.recent) - limit; over > 0 {
		clear(l.recent[:over])
		l.recent = l.recent[over:]
	}
}

// newest returns at most n entries, or all if n is negative, the newest first.
func (l *slowlog) newest(n, limit int) []slowEntry {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.trim(limit)
	if n < 0 || n > len(l.recent) {
		n = len(l.recent)
	}
	out := make([]slowEntry, n)
	for i := range out {
		out[i] = l.recent[len(l.recent)-1-i]
	}
	return out
}

func (l *slowlog) len(limit int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.trim(limit)
	return len(l.recent)
}

// reset drops all entries. The numbers of later entries go on from there.
func (l *slowlog) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.recent = nil
}

// observe counts an answered request, ends its trace, and charges its reply to the user's quota. If the
// request ran long enough, it goes into the slow log. If its client waited long enough, it is a latency event.
func (r *Router) observe(q *request, reply []byte) {
	r.stats.answered(q)
	q.c.session.trail.answered(q, reply)
	if q.span != nil {
		q.span.End(reply, time.Duration(r.now()-q.end))
	}
	if q.quota != nil {
		q.quota.TakeReply(r.now(), len(reply))
	}
	if q.cmd == nil || q.blocks {
		return
	}
	micros, nanos := q.runMicros(), q.end-q.start
	if limit := r.settings.slowMicros.Load(); limit >= 0 && micros >= limit {
		r.noteSlow(q, micros)
	}
	if limit := r.settings.latencyMS.Load(); limit > 0 && nanos/1e6 >= limit {
		name := eventCommand
		if q.cmd.Is(command.Fast) {
			name = eventFast
		}
		r.events.add(name, time.Now(), nanos/1e6)
	}
}

// noteSlow puts a request that ran for micros into the slow log.
func (r *Router) noteSlow(q *request, micros int64) {
	r.slowlog.add(slowEntry{
		at: time.Now(), micros: micros, argv: shortened(withoutSecrets(q.argv)), addr: q.c.sock.addr, name: q.c.session.clientName(),
	}, int(r.settings.slowLen.Load()))
}

// shortened returns the words of a command as the slow log shows them. They share one allocation,
// because a limit of 0 logs every command.
func shortened(argv [][]byte) []string {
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

// redacted replaces a secret where commands are shown.
var redacted = []byte("(redacted)")

// withoutSecrets returns argv, or a copy in which passwords are replaced.
func withoutSecrets(argv [][]byte) [][]byte {
	all, first := argv, 0
	for i := inner(argv); i > 0; i = inner(argv) {
		argv, first = argv[i:], first+i
	}
	var hide []int
	switch {
	case len(argv) < 2:
	case command.IsWord(argv[0], "AUTH"):
		for i := 1; i < len(argv); i++ {
			hide = append(hide, i)
		}
	case command.IsWord(argv[0], "HELLO"), command.IsWord(argv[0], "MIGRATE"):
		// What follows AUTH is hidden even if the user's name is missing: HELLO 3 AUTH pw.
		for i := 1; i < len(argv); i++ {
			if command.IsWord(argv[i], "AUTH") || command.IsWord(argv[i], "AUTH2") {
				hide = append(hide, i+1, i+2)
				i += 2
			}
		}
	case command.IsWord(argv[0], "ACL") && command.IsWord(argv[1], "SETUSER"):
		for i := 3; i < len(argv); i++ {
			hide = append(hide, i)
		}
	case command.IsWord(argv[0], "MILLRACE") && command.IsWord(argv[1], "SECRET"):
		for i := 3; i < len(argv); i++ { // marks of secrets, with which somebody could test guesses
			hide = append(hide, i)
		}
	case command.IsWord(argv[0], "CONFIG") && command.IsWord(argv[1], "SET"):
		for i := 2; i+1 < len(argv); i += 2 {
			if secretParameters[string(lowered(argv[i]))] {
				hide = append(hide, i+1)
			}
		}
	}
	if len(hide) == 0 {
		return all
	}
	out := slices.Clone(all)
	for _, i := range hide {
		if i < len(argv) {
			out[first+i] = redacted
		}
	}
	return out
}

// inner returns where the command begins that argv has as arguments, or 0 if there is none.
// COMMAND GETKEYS, COMMAND GETKEYSANDFLAGS and ACL DRYRUN have one.
func inner(argv [][]byte) int {
	switch {
	case len(argv) > 2 && command.IsWord(argv[0], "COMMAND"):
		return 2
	case len(argv) > 3 && command.IsWord(argv[0], "ACL") && command.IsWord(argv[1], "DRYRUN"):
		return 3
	}
	return 0
}

// secretParameters are the parameters of Redis's CONFIG SET whose values are passwords.
// Millrace knows only requirepass, but a client that sends another still sends a secret.
var secretParameters = map[string]bool{
	"requirepass": true, "masterauth": true, "masteruser": true, "tls-key-file-pass": true, "tls-client-key-file-pass": true,
}

// lowered returns at most maxEcho bytes of w in lower case.
func lowered(w []byte) []byte {
	out := append([]byte(nil), cut(w, maxEcho)...)
	for i, b := range out {
		if 'A' <= b && b <= 'Z' {
			out[i] = b + 'a' - 'A'
		}
	}
	return out
}
