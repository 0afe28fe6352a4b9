package router

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/base/tick"
	"millrace/internal/protocol/acl"
	"millrace/internal/protocol/command"
	"millrace/router/internal/acllog"
	"millrace/router/internal/logins"
	"millrace/router/internal/seats"
	"millrace/router/traffic"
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
	rules   map[string]acl.Rules // from which users were parsed
	users   *acl.Users
}

// keepQuotas gives each user whose rules are unchanged its quota from old, with the allowance that is left.
// l is not shared yet.
func (l *accessList) keepQuotas(old *accessList) {
	for name, rules := range l.rules {
		if before, found := old.rules[name]; found && before == rules {
			l.users.Get(name).Quota = old.users.Get(name).Quota
		}
	}
}

// access knows the users, checks their passwords, and keeps the logs of what they did and were
// refused. Any goroutine may use it.
type access struct {
	*shared
	table    command.Table
	source   Users
	first    *acl.User    // the default user until the source has rules for it
	diskUsed func() int64 // see Config
	auditLog *slog.Logger // may be nil
	overview acl.Place    // of the console and the listings, which use the stored names of all databases

	otherForm   map[string]string          // see otherForms
	pendingPass func(password []byte) bool // see Config
	passDiffers func(context.Context) bool // see Config

	loading sync.Mutex // held while list is replaced, so that each version is parsed once
	list    atomic.Pointer[accessList]

	logins   logins.Debts // wrong passwords
	seats    seats.Table
	traffic  *traffic.Ledger
	denials  acllog.Log
	refusals refusals // in the audit log
}

// users returns the users as they are now. A user whose rules cannot be read, which only damage
// explains, cannot log in.
func (a *access) users() *acl.Users {
	if list := a.list.Load(); list != nil && list.version == a.source.Version() {
		return list.users
	}
	return a.load()
}

// load parses the rules of the source, unless another goroutine has just done so, and returns the users.
func (a *access) load() *acl.Users {
	a.loading.Lock()
	defer a.loading.Unlock()
	version := a.source.Version()
	old := a.list.Load()
	if old != nil && old.version == version {
		return old.users
	}
	rules := a.source.Rules()
	users, err := acl.Parse(a.table, rules, a.first)
	if err != nil {
		a.log.Error("some users cannot log in: make them again with ACL SETUSER name reset …", "error", err)
	}
	list := &accessList{version, rules, users}
	if old != nil {
		list.keepQuotas(old)
	}
	a.list.Store(list)
	return users
}

// open reports whether a connection needs no password.
func (a *access) open() bool {
	u := a.users().Get(acl.Default)
	return u.Enabled && u.NoPass
}

// noUser is compared with the password for a user that does not exist, so that the answer
// takes as long.
var noUser = acl.NewDefault("no user has this password")

// newsTime is how long a log-in that is wrong by the users that this node knows waits for news
// of them, in case another node has just added or changed the user.
const newsTime = 100 * time.Millisecond

// accepts returns the user with a name if the password is right, otherwise nil. Its duration does
// not depend on either.
func (a *access) accepts(user, pass []byte) *acl.User {
	u := a.users().Get(string(user))
	if u == nil {
		noUser.Accepts(pass)
		return nil
	}
	if !u.Accepts(pass) && !a.acceptsOtherForm(u, pass) && !a.acceptsPending(u, pass) {
		return nil
	}
	return u
}

// otherForms maps the hash of each form of a password to its other form. It returns nil if there is only one.
// The default user gets only one of them, because the other would stay valid after ACL SETUSER default <password.
func otherForms(one, other string) map[string]string {
	if one == "" || other == "" || one == other {
		return nil
	}
	return map[string]string{acl.Hash(one): other, acl.Hash(other): one}
}

// acceptsOtherForm reports whether u is the default user, and has the other form of pass.
func (a *access) acceptsOtherForm(u *acl.User, pass []byte) bool {
	if u.Name != acl.Default || a.otherForm == nil {
		return false
	}
	other, has := a.otherForm[acl.Hash(string(pass))]
	return has && u.Accepts([]byte(other))
}

// acceptsPending reports whether u is the default user, may log in, and is about to get the password pass.
func (a *access) acceptsPending(u *acl.User, pass []byte) bool {
	return u.Name == acl.Default && u.Enabled && a.pendingPass != nil && a.pendingPass(pass)
}

// verify returns the user of a log-in from an address, or nil if the name or the password is wrong.
// hold waits for a time, unless somebody has given up.
func (a *access) verify(from netip.Prefix, user, pass []byte, hold func(time.Duration)) *acl.User {
	hold(a.logins.Wait(from, time.Now()))
	if u := a.accepts(user, pass); u != nil {
		return u
	}
	known := a.users()
	hold(newsTime)
	if a.users() != known {
		if u := a.accepts(user, pass); u != nil {
			return u
		}
	}
	a.stats.authFailures.Add(1)
	a.logins.Failed(from, time.Now())
	return nil
}

// Open reports whether a connection needs no password.
func (r *Router) Open() bool { return r.access.open() }

// changeUsers lets change make new rules from the users, and stores them. It begins again if
// somebody else has changed the users meanwhile.
func (r *Router) changeUsers(change func(*acl.Users) (rules map[string]string, err error)) error {
	ctx, stop := context.WithTimeout(r.ctx, r.lim.Patience)
	defer stop()
	for {
		version := r.access.source.Version()
		before := r.access.users()
		rules, err := change(before)
		if err != nil || len(rules) == 0 {
			return err
		}
		err = r.access.source.Change(ctx, version, rules)
		switch {
		case err == nil:
			existed := slices.DeleteFunc(slices.Collect(maps.Keys(rules)), func(name string) bool { return before.Get(name) == nil })
			r.reviewEverywhere(ctx, existed)
			return nil
		case errors.Is(err, ErrStaleUsers) && ctx.Err() == nil:
			continue
		}
		return err
	}
}

// reviewEverywhere runs ReviewClients on all nodes, for users that have just been changed or deleted. The
// change holds even if a node or a shard does not answer in time, so there is no error.
func (r *Router) reviewEverywhere(ctx context.Context, users []string) {
	if len(users) == 0 {
		return
	}
	version := r.access.source.Version()
	var others sync.WaitGroup
	if r.reviewOthers != nil {
		others.Go(func() { r.reviewOthers(ctx, version, users) })
	}
	r.ReviewClients(ctx, version, users)
	others.Wait()
}

// usersTick is the time between two checks whether a change of the users has reached this node.
const usersTick = 2 * time.Millisecond

// ReviewClients applies a change of some users to their clients on this node. version is that of Users after the change.
// It returns when the clients that the change ends can take no more jobs, or when ctx ends.
func (r *Router) ReviewClients(ctx context.Context, version uint64, users []string) {
	clients := slices.DeleteFunc(r.clients(), func(c *conn) bool { return !slices.Contains(users, c.session.userName()) })
	if len(clients) == 0 {
		return
	}
	for r.access.source.Version() < version {
		if !tick.Sleep(ctx, usersTick) {
			return
		}
	}
	r.review()
	awaitKilled(ctx, clients)
}

// review ends the connections whose user was deleted, and those that are in a blocking command or
// in MONITOR, which their user may not run any more, or that have a subscription which it may not have. It also ends
// those that came before this node knew the cluster's users, if they would need a password now.
func (r *Router) review() {
	mapped := r.topology().Version() > 0 // read first: if the node has a cluster map, the users below come from one
	changed, open := r.access.source.Version() > 0, r.Open()
	for _, c := range r.clients() {
		var u *acl.User
		c.session.update(func(s *session) {
			u = s.userIn(r.access.users()) // a list from before the session's log-in may lack its user
			blocked, early := c.pipe.blocked(), s.early
			s.early = early && !mapped
			if u == nil && !s.leaves || early && changed && !open ||
				c.monitorRevoked(u) ||
				u != nil && blocked != nil && u.CheckAt(s.place(blocked.db), blocked.cmd, blocked.argv).Reason != acl.Allowed {
				c.pipe.kill()
			}
		})
		c.endIfRevoked(u)
	}
}
