package router

import (
	"bytes"
	"strings"
	"time"

	"millrace/internal/format/database"
	"millrace/internal/protocol/acl"
	"millrace/internal/protocol/command"
	"millrace/router/dispatch"
	"millrace/router/internal/encoded"
)

// Some clients mishandle an error that a later try may not get, but all connect again after a close, and know that a
// command without a reply may have been done. So the connection is closed in place of such an error:
//
//   - In a numbered database, for CLUSTERDOWN, TRYAGAIN and INDOUBT. A standalone Redis never answers these, and
//     its clients take them for fatal. A guest, such as the console, gets the error and shows it.
//   - For a user with the rule errors:close, also for OVERLOADED, NOSPACE and FULL, in every database, and
//     anywhere in the reply of an EXEC or a script. Its clients take every reply for success.
//
// The client gets the replies to all earlier commands. Later commands that were sent to a shard already may be done.
//
// The exception is an AUTH that arrives together with the next command. rsyslog 8.2302 takes its reply for that to the next
// command, and would lose a line with each reconnect. So for a user with the rule, these two are answered together or not at all.

// closePause is the time between the last reply and such a close. It bounds how often a client connects that tries
// again at once. It also lets the replies arrive, because the system drops them if it closes a socket with unread input.
const closePause = 100 * time.Millisecond

// closesOnError reports whether the rule errors:close holds for a command of a user. Either may be nil. Commands about
// the server are exempt, so that an operator is told why they fail.
func closesOnError(u *acl.User, cmd *command.Command) bool {
	return u != nil && u.CloseOnError && cmd != nil && !aboutCluster(cmd)
}

// wantsRequestID reports whether a write comes from a client that is never told INDOUBT, so that a doubt is better settled.
func wantsRequestID(sent *dispatch.Job) bool {
	if j, ok := sent.Owner.(*job); ok && j.req.closes {
		return j.Shard != metaShard
	}
	_, db := database.Unwrap(sent.Cmds[0])
	return db != 0
}

// closesFor reports whether the connection is closed in place of an error whose first word is code.
func (q *request) closesFor(code string) bool {
	switch code {
	case "CLUSTERDOWN", "TRYAGAIN", "INDOUBT":
		likeRedis := q.db != 0 && !q.scriptReplied() && q.c.session.guest == nil
		return q.closes || likeRedis && !q.noTakes // the earlier commands of its batch have run
	case "OVERLOADED", "NOSPACE", "FULL":
		return q.closes
	}
	return false
}

// withheld returns the error in the reply to q for which the connection is closed, or nil.
func (q *request) withheld(reply []byte) []byte {
	if q.code == nil && !q.closes {
		return nil
	}
	for text, rest := nextError(reply); text != nil; text, rest = nextError(rest) {
		cause := text
		if q.closes {
			cause = bytes.TrimPrefix(text, []byte(textExecRefused))
		}
		if code, _, _ := strings.Cut(string(cut(cause, encoded.MaxCode)), " "); q.closesFor(code) {
			return text
		}
	}
	return nil
}

// nextError returns the text of the first error in encoded values, at any depth, and the bytes behind it. The text
// is nil if there is none.
func nextError(b []byte) (text, rest []byte) {
	const end = "\r\n"
	for len(b) > 0 {
		kind := b[0]
		text, b, _ = bytes.Cut(b[1:], []byte(end))
		switch kind {
		case '-':
			return text, b
		case '$', '=':
			if n, ok := command.ParseInt(text); ok && n >= 0 {
				b = b[min(int(n)+len(end), len(b)):]
			}
		}
	}
	return nil, nil
}

// halt begins the close in place of the error that q has got: no more commands are read, and no more calls are sent.
func (p *pipeline) halt(q *request, text []byte) {
	if !q.isTried() {
		p.stats.closedOnError.Add(1)
		p.log.Warn("client closed in place of an error reply", "client", p.sock.Addr, "user", q.c.session.userName(), "error", string(cut(text, maxEcho)))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.drainLocked()
	p.calls.Close()
}
