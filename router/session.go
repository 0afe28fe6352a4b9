package router

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/format/database"
	"millrace/internal/protocol/acl"
	"millrace/internal/protocol/command"
	"millrace/router/internal/acllog"
	"millrace/router/internal/pubsub"
	"millrace/router/internal/socket"
	"millrace/router/internal/trail"
	"millrace/router/traffic"
)

// sessionHost is what a session needs from its connection.
type sessionHost interface {
	// authChanged is called when the client has logged in for the first time, or has logged out.
	authChanged(authed bool)
	// keep accounts for the bytes of the queued commands and the watched keys.
	keep(bytes int)
	// hold delays the reader for d, or until the client has left.
	hold(d time.Duration)
	// describe returns the connection's line of CLIENT LIST.
	describe() string
}

// A session is the state that a client builds up with its commands: its user, protocol, names and
// transaction. It decides whether a command is allowed, and sends no replies.
//
// The reader owns the session, and lends it to the writer while a serial request runs. The owner
// reads all fields without a lock.
type session struct {
	access  *access
	host    sessionHost
	sock    *socket.Socket         // for its address
	guest   *Guest                 // nil for a client from outside
	trail   *trail.Trail[*request] // nil without an audit log
	id      uint64
	created int64 // now()

	// Only the owner uses these.
	readOnly bool // READONLY: reads may be stale
	mute     muteMode
	tx       *transaction // nil outside of MULTI
	watched  watchSet
	failures int        // of AUTH
	seat     string     // the user among whose clients it counts; see package seats
	users    *acl.Users // the newest list at the last command
	user     *acl.User  // with the rules of users; see current

	// For CLIENT LIST and INFO.
	lastCmd  atomic.Pointer[command.Command]
	commands atomic.Int64
	queued   atomic.Int64 // commands queued by MULTI; -1 outside
	watching atomic.Int64 // keys

	subscriber atomic.Pointer[pubsub.Subscriber] // nil before the first SUBSCRIBE

	// The owner holds mu to change the fields below, and other goroutines hold it to read them.
	mu              sync.Mutex
	proto           uint8
	db              database.Number
	name            string
	libName, libVer string
	askedSlots      bool // the client has asked which nodes have the slots
	tracking        tracking
	as              string // name of the user
	asMade          uint64 // see acl.Rules; the user is another one if this differs
	authed          bool
	unverified      bool  // the client has yet to show a certificate; see conn.handle
	unauthedSince   int64 // when AuthTimeout began
	leaves          bool  // the client deletes its own user, so it is closed after the reply and not by review
	early           bool  // the client came before this node had the cluster map; only review uses it
}

// muteMode tells which replies CLIENT REPLY suppresses.
type muteMode uint8

const (
	muteNone     muteMode = iota
	muteAll               // CLIENT REPLY OFF
	muteSkipNext          // CLIENT REPLY SKIP, before the command it is for
	muteSkipping          // during that command
)

// newSession returns a session of the default user. It needs no password if open is true.
func newSession(a *access, host sessionHost, sock *socket.Socket, id uint64, open bool) *session {
	now := a.now()
	s := &session{
		access: a, host: host, sock: sock, trail: a.startTrail(), id: id, created: now, proto: 2, as: acl.Default,
		authed: open, unverified: sock.TLS != nil && open && !socket.FromLoopback(sock.Conn), unauthedSince: now,
	}
	s.queued.Store(-1)
	return s
}

// update changes fields that other goroutines read.
func (s *session) update(change func(*session)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(s)
}

// nextCommand is called before each command.
func (s *session) nextCommand() {
	s.commands.Add(1)
	switch s.mute {
	case muteSkipNext:
		s.mute = muteSkipping
	case muteSkipping:
		s.mute = muteNone
	}
}

// reset makes the session as new, but for the names of the client's library.
func (s *session) reset() {
	s.endTx()
	s.readOnly, s.mute = false, muteNone
	s.update(func(s *session) { s.proto, s.name, s.tracking, s.askedSlots = 2, "", tracking{}, false })
	s.access.seats.Leave(&s.seat)
	s.become(s.access.users().Get(acl.Default), s.access.open())
}

// counts returns the traffic of the connection so far. Any goroutine may call it.
func (s *session) counts() traffic.Counts {
	return traffic.Counts{Commands: s.commands.Load(), BytesIn: s.sock.BytesIn.Load(), BytesOut: s.sock.BytesOut.Load()}
}

// clientName returns the name that CLIENT SETNAME gave. Any goroutine may call it.
func (s *session) clientName() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.name
}

// userName returns the name of the session's user. Any goroutine may call it.
func (s *session) userName() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.as
}

// authOverdue reports whether the client has failed to authenticate in time. Any goroutine may call it.
func (s *session) authOverdue(now int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return (!s.authed || s.unverified) && now-s.unauthedSince > int64(s.access.lim.AuthTimeout)
}

// endTx ends the transaction, if there is one, and forgets the watched keys.
func (s *session) endTx() {
	s.tx, s.watched = nil, watchSet{}
	s.trail.Discard()
	s.noteKept()
}

// noteKept is called after a change of tx or watched. It publishes their sizes.
func (s *session) noteKept() {
	n := -1
	if s.tx != nil {
		n = len(s.tx.queue)
	}
	s.queued.Store(int64(n))
	s.watching.Store(int64(len(s.watched.list)))
	s.host.keep(s.kept())
}

// kept returns the memory of the queued commands and the watched keys.
func (s *session) kept() int {
	if s.tx == nil {
		return s.watched.memory()
	}
	return s.watched.memory() + s.tx.memory
}

// writes reports whether a command may change data; for EXEC, whether a queued one may.
func (s *session) writes(cmd *command.Command) bool {
	if cmd.Name != "exec" || s.tx == nil {
		return mayWrite(cmd)
	}
	return slices.ContainsFunc(s.tx.queue, func(it queued) bool { return mayWrite(it.cmd) })
}

// current returns the session's user as its rules are now, or nil if it was deleted.
func (s *session) current() *acl.User {
	if users := s.access.users(); users != s.users {
		s.users, s.user = users, s.userIn(users)
	}
	return s.user
}

// clientUser is current for the rules that adapt the server to a client's library. The console needs none, so it gets nil.
func (s *session) clientUser() *acl.User {
	if s.guest != nil {
		return nil
	}
	return s.current()
}

// userIn returns the session's user in a list, or nil if it was deleted. Another user may have
// its name by now. The caller is the owner, or holds s.mu.
func (s *session) userIn(users *acl.Users) *acl.User {
	if u := users.Get(s.as); u != nil && u.Made == s.asMade {
		return u
	}
	return nil
}

// login makes the session the user's if the password is right. It returns the text of a refusal, or "".
// After maxAuthFailures wrong passwords, q is the last request of the connection.
func (s *session) login(q *request, user, pass []byte) (refusal string) {
	if s.failures < maxAuthFailures { // an EXEC may have many more log-ins
		if u := s.access.verify(s.sock.From, user, pass, s.host.hold); u != nil {
			q.closes = closesOnError(u, q.cmd) // otherwise a client without a seat would go on as another user
			return s.enter(u)
		}
		s.access.log.Warn("log-in refused: wrong user or password", "client", s.sock.Addr)
		s.auditDenial(q.cmd, q.argv, string(cut(user, maxEcho)), "auth")
		s.noteDenial(q, "auth", strings.ToUpper(q.cmd.Name), string(cut(user, maxEcho)))
		s.failures++
	}
	q.last = s.failures >= maxAuthFailures
	return textWrongPass
}

const textNoSeat = "OVERLOADED The user has reached its limit of clients on this node (limit:clients)."

// enter logs in as a user whose password was checked. It returns the text of a refusal, or "".
func (s *session) enter(u *acl.User) (refusal string) {
	if !s.access.seats.Take(&s.seat, u) {
		s.access.stats.beyondQuota.Add(1)
		return textNoSeat
	}
	s.become(u, true)
	return ""
}

// become sets the user of the session, and whether it has authenticated.
func (s *session) become(user *acl.User, authed bool) {
	changed := authed != s.authed
	s.update(func(s *session) {
		s.as, s.asMade, s.authed = user.Name, user.Made, authed
		if changed && !authed {
			s.unauthedSince = s.access.now()
		}
	})
	s.users = nil
	s.access.traffic.Assign(s.id, user)
	if changed {
		s.host.authChanged(authed)
	}
}

// permit returns the text of a refusal if the command of q must not run, or "". The caller has made
// sure with current that the user exists.
func (s *session) permit(q *request) (refusal string) {
	if s.user.Quota != nil {
		if refusal := s.takeQuota(q); refusal != "" {
			s.access.stats.beyondQuota.Add(1)
			s.auditRefusal(q, s.user.Name, "limit")
			return refusal
		}
	}
	switch d := s.check(q, s.place(q.db), q.cmd, q.argv); {
	case d.Reason != acl.Allowed:
		return "NOPERM " + denial(s.user.Name, d, false)
	case s.guest.refuses(q.cmd):
		s.auditRefusal(q, s.user.Name, "read-only")
		return textReadOnlyGuest
	case !s.auditAllowed(q):
		return textNoAudit
	}
	return ""
}

// stillPermits reports whether the user may run the command of q by the newest rules. Any goroutine may call it.
func (s *session) stillPermits(q *request) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	u := s.userIn(s.access.users())
	return u != nil && (u.Unlimited() || u.CheckAt(s.place(q.db), q.cmd, q.argv).Reason == acl.Allowed)
}

// deniedLater returns the text of a refusal if the user may no longer run a command that MULTI has queued, or "".
func (s *session) deniedLater(q *request, cmd *command.Command, argv [][]byte) string {
	why := ""
	switch s.check(q, s.place(q.db), cmd, argv).Reason {
	case acl.Allowed:
		return ""
	case acl.NoCommand:
		why = "no permission to execute the command or subcommand"
	case acl.NoKey:
		why = "no permission to touch the specified keys"
	case acl.NoChannel:
		why = "no permission to access one of the channels used as arguments"
	}
	return "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. " +
		"This command is no longer allowed for the following reason: " + why
}

// place returns where the session's commands in db run. The console starts in database 0 on every node, which must not
// open that database to its user. The caller is the owner, or holds s.mu.
func (s *session) place(db database.Number) acl.Place {
	if s.guest != nil && db == 0 {
		return s.access.overview
	}
	return acl.In(db)
}

// check asks whether the user, as current has found it, may run cmd. It counts and logs a refusal.
func (s *session) check(q *request, at acl.Place, cmd *command.Command, argv [][]byte) acl.Denial {
	u := s.user
	if u.Unlimited() {
		return acl.Denial{}
	}
	d := u.CheckAt(at, cmd, argv)
	switch d.Reason {
	case acl.Allowed:
		return d
	case acl.NoKey:
		s.access.stats.deniedKeys.Add(1)
	case acl.NoChannel:
		s.access.stats.deniedChannels.Add(1)
	default:
		s.access.stats.deniedCommands.Add(1)
	}
	if q.cmd.Name != "exec" { // an EXEC runs without the refused command; any other request is refused itself
		cmd, argv = q.cmd, q.argv
	}
	s.auditDenial(cmd, argv, u.Name, d.Reason.String())
	s.noteDenial(q, d.Reason.String(), d.Object, u.Name)
	return d
}

// denial describes what a user lacks. Only the answer to ACL DRYRUN names the key or the channel.
func denial(user string, d acl.Denial, verbose bool) string {
	switch {
	case d.Reason == acl.NoCommand:
		return "User " + user + " has no permissions to run the '" + d.Object + "' command"
	case verbose:
		return "User " + user + " has no permissions to access the '" + command.Printable([]byte(d.Object), maxEcho) + "' " + d.Reason.String()
	}
	return "No permissions to access a " + d.Reason.String()
}

// noteDenial puts a refusal into ACL LOG.
func (s *session) noteDenial(q *request, reason, object, user string) {
	e := acllog.Entry{
		Count: 1, Reason: reason, Context: "toplevel", Object: string(cut([]byte(object), maxEcho)),
		User: user, Client: strings.TrimSpace(s.host.describe()),
	}
	if s.tx != nil || q.cmd.Name == "exec" {
		e.Context = "multi"
	}
	s.access.denials.Add(e, time.Now(), int(s.access.settings.aclLogLen.Load()))
}
