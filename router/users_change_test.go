package router

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"millrace/internal/protocol/acl"
)

// A user that has used up its allowance gets no new one because another user changes.
func TestUserLimitOutlastsOtherChanges(t *testing.T) {
	onFakeClock(t, testUserLimitOutlastsOtherChanges)
}

func testUserLimitOutlastsOtherChanges(t *testing.T) {
	g := newRig(t, 1, nil)
	admin, joe := g.dial(), g.dial()
	admin.want("ACL SETUSER joe on nopass +@all limit:bytes=1", "+OK")
	joe.want("AUTH joe x", "+OK")
	payload := strings.Repeat("x", 3600) // two hours' worth, with the reply
	joe.want("ECHO "+payload, `"`+payload+`"`)
	for _, change := range []string{"ACL SETUSER ann on => +OK", "ACL DELUSER ann => :1", "ACL SETUSER joe limit:bytes=1 => +OK"} {
		admin.wantAll(change)
		if got := joe.do("PING"); !strings.HasPrefix(got, "-OVERLOADED") {
			t.Errorf("after %s: got %s", change, got)
		}
	}
	admin.want("ACL SETUSER joe limit:bytes=1mb", "+OK")
	joe.want("PING", "+PONG")
}

// slowUsers take so long to return their rules that callers overlap.
type slowUsers struct{ usersInMemory }

func (u *slowUsers) Rules() map[string]acl.Rules {
	time.Sleep(10 * time.Millisecond)
	return u.usersInMemory.Rules()
}

// All who notice a new user at the same time charge the same quota.
// It runs on the real clock, because one caller sleeps while the others wait for its mutex, which would stop a fake clock.
func TestNewUserHasOneQuota(t *testing.T) {
	source := new(slowUsers)
	g := newRig(t, 1, func(c *Config) { c.Users = source })
	if err := source.Change(t.Context(), 0, map[string]string{"joe": "on limit:bytes=1"}); err != nil {
		t.Fatal(err)
	}
	var quotas [4]*acl.Quota
	var callers sync.WaitGroup
	for i := range quotas {
		callers.Go(func() { quotas[i] = g.r.access.users().Get("joe").Quota })
	}
	callers.Wait()
	for i, quota := range quotas {
		if quota == nil || quota != quotas[0] {
			t.Errorf("caller %d got the quota at %p, and the first one that at %p", i, quota, quotas[0])
		}
	}
}

// hookedUsers let a test act just after the router has read their version.
type hookedUsers struct {
	usersInMemory
	hook atomic.Pointer[func()]
}

func (u *hookedUsers) Version() uint64 {
	version := u.usersInMemory.Version()
	if hook := u.hook.Swap(nil); hook != nil {
		(*hook)()
	}
	return version
}

// afterNextRead waits until the router is at rest, and then makes the next call of Version run hook before it returns.
func (u *hookedUsers) afterNextRead(hook func()) {
	synctest.Wait()
	u.hook.Store(&hook)
}

// A review of the connections does not take a user that was made after its start for a deleted one.
func TestUserMadeDuringReview(t *testing.T) { onFakeClock(t, testUserMadeDuringReview) }

func testUserMadeDuringReview(t *testing.T) {
	users := new(hookedUsers)
	g := newRig(t, 1, func(c *Config) { c.Users = users })
	c := g.dial()
	c.want("PING", "+PONG")
	session, made := g.r.clients()[0].session, uint64(0)
	var logIn func()
	logIn = func() { // as a new user, each time that the review has read the users without the session's lock
		if !session.mu.TryLock() {
			return
		}
		session.mu.Unlock()
		name := fmt.Sprint("joe", made)
		if err := users.Change(t.Context(), made, map[string]string{name: "on nopass +@all"}); err != nil {
			t.Error(err)
		}
		made++
		c.want("AUTH "+name+" x", "+OK")
		users.afterNextRead(logIn)
	}
	users.afterNextRead(logIn)
	g.r.review()
	users.afterNextRead(func() {})
	if made == 0 {
		t.Error("no user was made during the review")
	}
	c.want("PING", "+PONG")
}

// A client gets no free entry because the cluster's password reaches its node while it is being admitted.
func TestMapComesDuringAdmission(t *testing.T) { onFakeClock(t, testMapComesDuringAdmission) }

func testMapComesDuringAdmission(t *testing.T) {
	users, here, cl := &hookedUsers{}, &atomic.Bool{}, newCluster(t, 1)
	g := startRig(t, cl, 0, func(c *Config) {
		c.Users, c.Topology = users, func() Topology { return mapComesLater{cl.topology(), here} }
	})
	g.dial().want("PING", "+PONG")
	users.afterNextRead(func() { // Router.admit has found that there is no password
		if err := users.Change(t.Context(), 0, map[string]string{"default": "on >secret ~* +@all"}); err != nil {
			t.Error(err)
		}
		here.Store(true)
	})
	c := g.dial()
	c.wantAll("GET k => -"+textNoAuth, "AUTH secret => +OK", "GET k => nil")
}

// A blocking command whose permission is revoked while it waits for its turn ends like one that is blocked already.
func TestRevokedBeforeItBlocks(t *testing.T) { onFakeClock(t, testRevokedBeforeItBlocks) }

func testRevokedBeforeItBlocks(t *testing.T) {
	for _, line := range []string{"XREAD BLOCK 0 STREAMS s 0", "BLPOP l 0"} {
		g := newRig(t, 1, nil)
		admin, joe := g.dial(), g.dial()
		admin.want("ACL SETUSER joe on nopass ~* +@all", "+OK")
		admin.wantAll(`XADD s 1-1 f v => "1-1"`, "RPUSH l a => :1")
		joe.wantAll("AUTH joe x => +OK")
		g.cl.hold(0, true)
		joe.send("XLEN s", line)
		g.underWay(2)
		admin.want("ACL SETUSER joe resetkeys", "+OK")
		g.cl.hold(0, false)
		joe.endedAfter(":1")
		admin.want("LLEN l", ":1")
	}
}
