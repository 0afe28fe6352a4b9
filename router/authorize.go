package router

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"millrace/acl"
	"millrace/internal/lobby"
)

// The reasons why Authorize refuses somebody.
var (
	ErrWrongPassword = errors.New("wrong user or password")
	ErrNoPermission  = errors.New("this user may not see the page")
)

// NeedsPassword reports whether clients must log in to run a command, which must need no arguments.
func (r *Router) NeedsPassword(command string) bool {
	u := r.users().Get(acl.Default)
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
	u := r.verify(lobby.Network(from), []byte(user), []byte(password), hold)
	if u == nil {
		r.log.Warn("log-in over HTTP refused: wrong user or password", "client", from)
		r.auditPage(from, user, "auth", command)
		return ErrWrongPassword
	}
	if u.Check(r.table[command], [][]byte{[]byte(command)}).Reason != acl.Allowed {
		r.auditPage(from, user, acl.NoCommand.String(), command)
		return ErrNoPermission
	}
	return nil
}

// verify returns the user of a log-in from an address, or nil if the name or the password is wrong.
// hold waits for a time, unless somebody has given up.
func (r *Router) verify(from netip.Prefix, user, pass []byte, hold func(time.Duration)) *acl.User {
	hold(r.logins.wait(from, time.Now()))
	if u := r.accepts(user, pass); u != nil {
		return u
	}
	known := r.users()
	hold(newsTime)
	if r.users() != known {
		if u := r.accepts(user, pass); u != nil {
			return u
		}
	}
	r.stats.authFailures.Add(1)
	r.logins.failed(from, time.Now())
	return nil
}

// auditPage writes a refusal by Authorize to the audit log.
func (r *Router) auditPage(from netip.Addr, user, outcome, command string) {
	if r.auditLog != nil {
		r.auditLine(string(cut([]byte(user), maxEcho)), from.String(), "http", outcome, func() string { return "a page for " + command })
	}
}
