package router

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"millrace/internal/base/lobby"
	"millrace/internal/format/database"
	"millrace/internal/protocol/acl"
	"millrace/internal/protocol/command"
)

// Guest is a client inside this process: the console, on behalf of a browser. Rules, limits, the slow log and the audit
// log hold for it as for any other client.
type Guest struct {
	// User has logged in before, when it had Stamp. If it is empty, the connection begins like one from outside.
	User, Stamp string
	// ReadOnly refuses all commands that change data or the server.
	ReadOnly bool
}

const textReadOnlyGuest = "NOPERM The console is read-only."

// refuses reports whether g, which may be nil, must not run cmd.
func (g *Guest) refuses(cmd *command.Command) bool {
	return g != nil && g.ReadOnly && (mayWrite(cmd) || cmd.Is(command.Admin) && !looks[cmd.Name])
}

// looks are administrative commands that the console sends, and that change nothing.
var looks = map[string]bool{
	"client|list": true, "millrace|clients": true, "slowlog|get": true, "config|get": true, "acl|list": true,
	"millrace|events": true, "millrace|backups": true, "millrace|mirrors": true, "millrace|tiering": true, "millrace|scripts": true,
}

// guestConn is the router's end of a guest's connection.
type guestConn struct {
	net.Conn
	from net.Addr
}

func (c guestConn) RemoteAddr() net.Addr { return c.from }

// Connect returns a connection for a guest whose browser is at from. Its errors have the text of a reply.
func (r *Router) Connect(from netip.AddrPort, g Guest) (net.Conn, error) {
	u := r.access.users().Get(g.User)
	if g.User != "" && (g.Stamp == "" || g.Stamp != stampOf(u)) {
		return nil, errors.New("NOAUTH the user has changed since its log-in")
	}
	ours, theirs := net.Pipe()
	c, refusal := r.register(guestConn{ours, net.TCPAddrFromAddrPort(from)}, false, func() bool { return g.User != "" })
	if c == nil {
		return nil, errors.New(cmp.Or(refusal, "TRYAGAIN The node is stopping."))
	}
	c.session.update(func(s *session) { s.guest = &g })
	c.scope.guest = true
	c.use(c.firstDatabase())
	defer r.launch(c)
	if g.User != "" {
		if refusal := c.session.enter(u); refusal != "" {
			c.pipe.kill()
			return nil, errors.New(refusal)
		}
	}
	return theirs, nil
}

// Stamp returns a secret text that changes with the passwords of a user. It is empty if the user cannot log in.
func (r *Router) Stamp(user string) string { return stampOf(r.access.users().Get(user)) }

func stampOf(u *acl.User) string {
	if u == nil || !u.Enabled {
		return ""
	}
	return fmt.Sprint(u.Made, u.NoPass, u.Passwords)
}

// May reports whether a guest may run a command. An empty first argument stands for a key that the guest has yet to
// name, so the user's key patterns do not count then.
func (r *Router) May(g Guest, argv [][]byte) bool {
	cmd, refusal := r.table.Lookup(argv)
	u := r.access.users().Get(g.User)
	if cmd == nil || refusal != nil || u == nil || g.refuses(cmd) {
		return false
	}
	at := acl.In(0) // a plain name may be meant for any database that the guest has entered
	if slices.ContainsFunc(argv, database.IsStoredName) {
		at = r.access.overview
	}
	reason := u.CheckAt(at, cmd, argv).Reason
	return reason == acl.Allowed || reason == acl.NoKey && len(argv[1]) == 0
}

// MayUseDatabaseZero reports whether a user starts in database 0 as a client, or may select it.
func (r *Router) MayUseDatabaseZero(user string) bool {
	u := r.access.users().Get(user)
	return u != nil && u.Enters(r.defaultDB, 0)
}

// The reasons why Authorize refuses somebody.
var (
	ErrWrongPassword = errors.New("wrong user or password")
	ErrNoPermission  = errors.New("this user may not see the page")
)

// NeedsPassword reports whether clients must log in to run a command, which must need no arguments.
func (r *Router) NeedsPassword(command string) bool {
	u := r.access.users().Get(acl.Default)
	return !r.Open() || u.Check(r.table[command], [][]byte{[]byte(command)}).Reason != acl.Allowed
}

// Authorize checks the password of a user who does not come with Redis's protocol, and whether the
// user may run a command, which must need no arguments. Wrong passwords count against the address
// like those of Redis clients, and the next ones wait as long.
func (r *Router) Authorize(ctx context.Context, from netip.Addr, user, password, command string) error {
	hold := func(d time.Duration) {
		if d == 0 {
			return
		}
		select {
		case <-time.After(d):
		case <-ctx.Done():
		case <-r.ctx.Done():
		}
	}
	u := r.access.verify(lobby.Network(from), []byte(user), []byte(password), hold)
	if u == nil {
		r.log.Warn("log-in over HTTP refused: wrong user or password", "client", from)
		r.access.auditPage(from, user, "auth", command)
		return ErrWrongPassword
	}
	if u.Check(r.table[command], [][]byte{[]byte(command)}).Reason != acl.Allowed {
		r.access.auditPage(from, user, acl.NoCommand.String(), command)
		return ErrNoPermission
	}
	return nil
}
