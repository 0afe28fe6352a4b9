package router

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"millrace/acl"
	"millrace/call"
	"millrace/command"
)

// Users keeps the rules of the cluster's users. Package acl reads them.
type Users interface {
	// Version returns the version of the rules. It rises with every change.
	Version() uint64
	// Rules returns the rules of the users by name. The map must not be changed.
	Rules() map[string]acl.Rules
	// Change replaces the rules of some users, and deletes those that get empty ones. It
	// returns once Rules has the change, or ErrStaleUsers if version is not that of the rules
	// any more. Other errors are of package call.
	Change(ctx context.Context, version uint64, rules map[string]string) error
}

// ErrStaleUsers is returned by Users.Change if somebody else has changed the users meanwhile.
var ErrStaleUsers = errors.New("router: the users have changed meanwhile")

// usersInMemory are the Users of a router that is given none.
type usersInMemory struct {
	mu      sync.Mutex
	version uint64
	rules   map[string]acl.Rules
}

func (u *usersInMemory) Version() uint64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.version
}

func (u *usersInMemory) Rules() map[string]acl.Rules {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.rules
}

func (u *usersInMemory) Change(_ context.Context, version uint64, rules map[string]string) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if version != u.version {
		return ErrStaleUsers
	}
	next := maps.Clone(u.rules)
	if next == nil {
		next = map[string]acl.Rules{}
	}
	for name, text := range rules {
		old, found := next[name]
		switch {
		case text == "":
			delete(next, name)
		case found:
			next[name] = acl.Rules{Text: text, Made: old.Made}
		default:
			next[name] = acl.Rules{Text: text, Made: version + 1}
		}
	}
	u.rules, u.version = next, version+1
	return nil
}

// accessList is the users in one version.
type accessList struct {
	version uint64
	users   *acl.Users
}

// access keeps the users ready for use.
type access struct {
	source Users
	// first is the default user until the source has rules for it.
	first *acl.User
	list  atomic.Pointer[accessList]
	log   aclLog
	// replaced is done once the log says that the password of first is not valid any more.
	replaced sync.Once
}

// users returns the users as they are now. A user whose rules cannot be read, which only damage
// explains, cannot log in.
func (r *Router) users() *acl.Users {
	a := &r.access
	version := a.source.Version()
	old := a.list.Load()
	if old != nil && old.version == version {
		return old.users
	}
	users, err := acl.Parse(r.table, a.source.Rules(), a.first)
	if err != nil {
		r.log.Error("some users cannot log in: make them again with ACL SETUSER name reset …", "error", err)
	}
	a.list.Store(&accessList{version, users})
	if d := users.Get(acl.Default); len(a.first.Passwords) > 0 && !slices.Contains(d.Passwords, a.first.Passwords[0]) {
		a.replaced.Do(func() {
			r.log.Warn("the password given with --requirepass is not valid any more: the cluster keeps another for the default user, set with CONFIG SET requirepass or ACL SETUSER")
		})
	}
	return users
}

// Open reports whether a connection needs no password.
func (r *Router) Open() bool {
	u := r.users().Get(acl.Default)
	return u.Enabled && u.NoPass
}

// current returns the connection's user as its rules are now, or nil if it was deleted.
// Only the reader may call it, or the writer while a serial request runs.
func (c *conn) current() *acl.User {
	if users := c.r.users(); users != c.users {
		c.mu.Lock()
		c.users, c.user = users, c.userIn(users)
		c.mu.Unlock()
	}
	return c.user
}

// userIn returns the connection's user in a list, or nil if it was deleted. Another user may have
// its name by now. c.mu is held.
func (c *conn) userIn(users *acl.Users) *acl.User {
	if u := users.Get(c.as); u != nil && u.Made == c.asMade {
		return u
	}
	return nil
}

func (c *conn) userName() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.as
}

// become sets the user of the connection, and whether it has authenticated.
func (c *conn) become(user *acl.User, authed bool) {
	c.mu.Lock()
	c.as, c.asMade = user.Name, user.Made
	c.mu.Unlock()
	c.users = nil
	c.setAuthed(authed)
}

// noUser is compared with the password for a user that does not exist, so that the answer
// takes as long.
var noUser = acl.NewDefault("no user has this password")

// newsTime is how long a log-in that is wrong by the users that this node knows waits for news
// of them, in case another node has just added or changed the user.
const newsTime = 100 * time.Millisecond

// login makes the connection the user's if the password is right. It returns the text of a refusal, or "".
func (c *conn) login(q *request, user, pass []byte) (refusal string) {
	if c.failures >= maxAuthFailures { // an EXEC may have many more log-ins
		q.last = true
		return textWrongPass
	}
	u := c.r.verify(c.from, user, pass, c.hold)
	if u == nil {
		c.loginFailed(q, user)
		return textWrongPass
	}
	if !c.takeSeat(u) {
		return textNoSeat
	}
	c.become(u, true)
	return ""
}

// accepts returns the user with a name if the password is right, otherwise nil. Its duration does
// not depend on either.
func (r *Router) accepts(user, pass []byte) *acl.User {
	u := r.users().Get(string(user))
	if u == nil {
		noUser.Accepts(pass)
		return nil
	}
	if !u.Accepts(pass) {
		return nil
	}
	return u
}

// loginFailed reports a wrong password, and ends the connection after maxAuthFailures.
func (c *conn) loginFailed(q *request, user []byte) {
	c.r.log.Warn("log-in refused: wrong user or password", "client", c.addr)
	c.r.noteDenial(c, q, "auth", q.cmd.Name, string(cut(user, maxEcho)))
	c.failures++
	q.last = c.failures >= maxAuthFailures
}

// denied returns the text of a refusal if the user may not run cmd, or "".
func (c *conn) denied(q *request, cmd *command.Command, argv [][]byte) string {
	if d := c.check(q, cmd, argv); d.Reason != acl.Allowed {
		return "NOPERM " + denial(c.user.Name, d, false)
	}
	return ""
}

// deniedLater is denied for a command that was allowed when MULTI queued it.
func (c *conn) deniedLater(q *request, cmd *command.Command, argv [][]byte) string {
	why := ""
	switch c.check(q, cmd, argv).Reason {
	case acl.Allowed:
		return ""
	case acl.NoCommand:
		why = "no permission to execute the command or subcommand"
	case acl.NoKey:
		why = "no permission to touch the specified keys"
	}
	return "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. " +
		"This command is no longer allowed for the following reason: " + why
}

// check asks whether the connection's user, as dispatch has found it, may run cmd. It
// counts a refusal and puts it into the log.
func (c *conn) check(q *request, cmd *command.Command, argv [][]byte) acl.Denial {
	u := c.user
	if u.Unlimited() {
		return acl.Denial{}
	}
	d := u.Check(cmd, argv)
	switch d.Reason {
	case acl.Allowed:
		return d
	case acl.NoKey:
		c.r.stats.deniedKeys.Add(1)
	default:
		c.r.stats.deniedCommands.Add(1)
	}
	c.r.noteDenial(c, q, d.Reason.String(), d.Object, u.Name)
	return d
}

// denial describes what a user lacks. Only the answer to ACL DRYRUN names the key.
func denial(user string, d acl.Denial, verbose bool) string {
	switch {
	case d.Reason == acl.NoCommand:
		return "User " + user + " has no permissions to run the '" + d.Object + "' command"
	case verbose:
		return "User " + user + " has no permissions to access the '" + command.Printable([]byte(d.Object), maxEcho) + "' key"
	}
	return "No permissions to access a key"
}

// review ends the connections whose user was deleted, and those that are in a blocking command or
// in MONITOR, which their user may not run any more. It also ends those that came before this node
// knew the cluster's users, if they would need a password now.
func (r *Router) review() {
	users, open := r.users(), r.Open()
	changed, mapped := r.access.source.Version() > 0, r.topology().Version() > 0
	monitor := r.table["monitor"]
	for _, c := range r.clients() {
		c.mu.Lock()
		u := c.userIn(users)
		blocked := c.head
		if c.unblock.Load() == nil || blocked == nil || blocked.cmd == nil {
			blocked = nil
		}
		early := c.early
		c.early = early && !mapped
		if u == nil && !c.leaves || early && changed && !open ||
			u != nil && c.monitor && u.Check(monitor, [][]byte{[]byte("MONITOR")}).Reason != acl.Allowed ||
			u != nil && blocked != nil && u.Check(blocked.cmd, blocked.argv).Reason != acl.Allowed {
			c.killLocked()
		}
		c.mu.Unlock()
	}
}

// changeUsers lets change make new rules from the users, and stores them. It begins again if
// somebody else has changed the users meanwhile. It returns the text of a refusal, or "".
func (c *conn) changeUsers(change func(*acl.Users) (rules map[string]string, refusal string)) (refusal string) {
	r := c.r
	ctx, stop := context.WithTimeout(r.ctx, r.lim.Patience)
	defer stop()
	for {
		version := r.access.source.Version()
		rules, refusal := change(r.users())
		if refusal != "" || len(rules) == 0 {
			return refusal
		}
		err := r.access.source.Change(ctx, version, rules)
		switch {
		case err == nil:
			r.review()
			return ""
		case errors.Is(err, ErrStaleUsers) && ctx.Err() == nil:
			continue
		}
		return errorText(call.Write, err)
	}
}
