package router

import (
	"strings"
	"sync/atomic"
	"testing"
)

// What a user lacks is refused, with Redis's texts, and put into the log.
func TestUsers(t *testing.T) { onFakeClock(t, testUsers) }

func testUsers(t *testing.T) {
	g := newRig(t, 2, nil)
	admin, c := g.dial(), g.dial()
	admin.want("ACL SETUSER joe on >pw ~app:* %R~shared:* +@stream +get +multi +exec -xdel (~other +xlen)", "+OK")
	c.want("AUTH joe no", "-"+textWrongPass)
	c.want("AUTH joe pw", "+OK")
	for _, test := range []struct{ line, reply string }{
		{"XLEN app:1", ":0"},
		{"XLEN other", ":0"},
		{"XLEN shared:1", ":0"},
		{"XACK shared:1 g 1-0", "-NOPERM No permissions to access a key"},
		{"XRANGE other - +", "-NOPERM No permissions to access a key"},
		{"XREAD STREAMS app:1 other 0 0", "-NOPERM No permissions to access a key"},
		{"XDEL app:1 1-0", "-NOPERM User joe has no permissions to run the 'xdel' command"},
		{"ACL WHOAMI", "-NOPERM User joe has no permissions to run the 'acl|whoami' command"},
		{"CONFIG GET port", "-NOPERM User joe has no permissions to run the 'config|get' command"},
	} {
		c.want(test.line, test.reply)
	}
	log := admin.do("ACL LOG")
	for _, want := range []string{
		`"count", :2, "reason", "key", "context", "toplevel", "object", "other", "username", "joe"`,
		`"reason", "command", "context", "toplevel", "object", "acl|whoami", "username", "joe"`,
		`"reason", "auth", "context", "toplevel", "object", "AUTH", "username", "joe"`,
	} {
		if !strings.Contains(log, want) {
			t.Errorf("ACL LOG lacks %s:\n%s", want, log)
		}
	}
	admin.want("ACL LOG RESET", "+OK")
	admin.want("ACL LOG", "[]")
	admin.want("CONFIG SET acllog-max-len 2", "+OK")
	for range 3 {
		c.do("GET a")
		c.do("GET b")
		c.do("GET c")
	}
	if log := admin.do("ACL LOG"); strings.Count(log, "entry-id") != 2 {
		t.Errorf("ACL LOG has more than two entries:\n%s", log)
	}
	admin.want("ACL DELUSER joe nobody", ":1")
	c.ended()

	// A client that deletes its own user gets the reply first.
	admin.want("ACL SETUSER ann on >pw +@all", "+OK")
	own := g.dial()
	own.want("AUTH ann pw", "+OK")
	own.want("ACL DELUSER ann", ":1")
	own.ended()
}

// An EXEC of many log-ins ends soon, and gives no more guesses than a connection has.
func TestManyLoginsInMulti(t *testing.T) { onFakeClock(t, testManyLoginsInMulti) }

func testManyLoginsInMulti(t *testing.T) {
	g := newRig(t, 1, func(c *Config) { c.RequirePass = "secret" })
	c := g.dial()
	c.want("AUTH secret", "+OK")
	c.want("MULTI", "+OK")
	for range 100 {
		c.want("AUTH wrong", "+QUEUED")
	}
	c.want("AUTH secret", "+QUEUED")
	if got := c.do("EXEC"); strings.Count(got, "WRONGPASS") != 101 {
		t.Errorf("EXEC: %s", got)
	}
	c.want("AUTH secret", "-"+textWrongPass)
	c.ended()
}

// Who may not use MONITOR any more sees no more commands.
func TestUsersOfMonitor(t *testing.T) { onFakeClock(t, testUsersOfMonitor) }

func testUsersOfMonitor(t *testing.T) {
	g := newRig(t, 1, nil)
	admin, joe := g.dial(), g.dial()
	admin.want("ACL SETUSER joe on nopass ~* +@all", "+OK")
	joe.want("AUTH joe x", "+OK")
	joe.want("MONITOR", "+OK")
	admin.want("ACL SETUSER joe -monitor", "+OK")
	joe.ended()
}

// Every refusal of a rule changes nothing.
func TestSetUserRefusals(t *testing.T) { onFakeClock(t, testSetUserRefusals) }

func testSetUserRefusals(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	c.want("ACL SETUSER joe on +get", "+OK")
	before := c.do("ACL LIST")
	c.want("ACL SETUSER joe +set +nosuch", "-ERR Error in ACL SETUSER modifier '+nosuch': Unknown command or category name in ACL")
	c.want("ACL SETUSER joe off bogus", "-ERR Error in ACL SETUSER modifier 'bogus': Syntax error")
	c.want("ACL DELUSER default", "-ERR The 'default' user cannot be removed")
	if after := c.do("ACL LIST"); after != before {
		t.Errorf("the users were %s, and are %s", before, after)
	}
}

// Rules are checked when a command is queued, and again when EXEC runs it.
func TestUsersInMulti(t *testing.T) { onFakeClock(t, testUsersInMulti) }

func testUsersInMulti(t *testing.T) {
	g := newRig(t, 1, nil)
	admin, c := g.dial(), g.dial()
	admin.want("ACL SETUSER joe on nopass ~a +@all", "+OK")
	c.want("AUTH joe x", "+OK")
	c.want("MULTI", "+OK")
	c.want("GET b", "-NOPERM No permissions to access a key")
	c.want("EXEC", "-EXECABORT Transaction discarded because of previous errors.")
	c.want("MULTI", "+OK")
	c.want("SET a 1", "+QUEUED")
	c.want("GET a", "+QUEUED")
	admin.want("ACL SETUSER joe -set", "+OK")
	if got := c.do("EXEC"); !strings.Contains(got, "-NOPERM ACLs rules changed between the moment") {
		t.Errorf("EXEC: %s", got)
	}
	admin.want("GET a", "nil")
}

// The user may change within a transaction. As in Redis 7.0 and 8.6, a command needs the rights of the user that
// queues it, and of the user that runs it.
func TestLoginInMulti(t *testing.T) { onFakeClock(t, testLoginInMulti) }

func testLoginInMulti(t *testing.T) {
	const later = "-NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. " +
		"This command is no longer allowed for the following reason: no permission to execute the command or subcommand"
	g := newRig(t, 1, nil)
	admin := g.dial()
	admin.want("ACL SETUSER all on >pw ~* +@all", "+OK")
	admin.want("ACL SETUSER few on >pw ~* +get +multi +exec +auth", "+OK")
	for _, test := range []struct {
		user  string
		lines []string
		reply string // to EXEC
	}{
		{"all", []string{"SET k 1", "AUTH few pw", "SET k 2", "GET k"}, "[+OK, +OK, " + later + `, "1"]`},
		{"all", []string{"AUTH few pw", "AUTH all pw", "SET k 3", "GET k"}, `[+OK, +OK, +OK, "3"]`},
		{"all", []string{"AUTH few wrong", "SET k 4", "GET k"}, "[-" + textWrongPass + `, +OK, "4"]`},
		{"few", []string{"AUTH all pw", "GET k"}, `[+OK, "4"]`},
		{"all", []string{"HELLO 9 AUTH few pw", "HELLO 2 AUTH few wrong", "GET k"}, "[-NOPROTO unsupported protocol version, -" + textWrongPass + `, "4"]`},
	} {
		c := g.dial()
		c.want("AUTH "+test.user+" pw", "+OK")
		c.want("MULTI", "+OK")
		for _, line := range test.lines {
			c.want(line, "+QUEUED")
		}
		c.want("EXEC", test.reply)
	}
	admin.want("WATCH k", "+OK")
	admin.want("MULTI", "+OK")
	admin.want("AUTH few pw", "+QUEUED")
	admin.want("GET k", "+QUEUED")
	admin.want("EXEC", "[-"+textWatchedLogin+`, "4"]`)
}

// A blocked call ends with its connection when its user may not run it any more. Other
// blocked calls go on.
func TestUsersOfBlockedCalls(t *testing.T) { onFakeClock(t, testUsersOfBlockedCalls) }

func testUsersOfBlockedCalls(t *testing.T) {
	g := newRig(t, 1, nil)
	admin, joe, ann := g.dial(), g.dial(), g.dial()
	admin.want("ACL SETUSER joe on nopass ~* +@all", "+OK")
	admin.want("ACL SETUSER ann on nopass ~* +@all", "+OK")
	joe.want("AUTH joe x", "+OK")
	ann.want("AUTH ann x", "+OK")
	id := strings.TrimPrefix(ann.do("CLIENT ID"), ":")
	joe.send("XREAD BLOCK 0 STREAMS s $")
	ann.send("XREAD BLOCK 0 STREAMS s $")
	eventually(t, "both are blocked", func() bool { return strings.Contains(admin.do("INFO clients"), "blocked_clients:2") })
	admin.want("ACL SETUSER joe -xread", "+OK")
	joe.ended()
	admin.want("CLIENT UNBLOCK "+id, ":1")
	if got := ann.recv(); got != "nilarray" {
		t.Errorf("ann got %s", got)
	}
}

// A user that was deleted and one with its name that is made at once are two users, also for a node
// that has seen neither change when it happened.
func TestUserIsMadeAgain(t *testing.T) { onFakeClock(t, testUserIsMadeAgain) }

func testUserIsMadeAgain(t *testing.T) {
	users := &usersInMemory{}
	g := newRig(t, 1, func(c *Config) { c.Users = users })
	admin, old := g.dial(), g.dial()
	admin.want("ACL SETUSER ann on >old ~* +@all", "+OK")
	old.want("AUTH ann old", "+OK")
	admin.want("ACL SETUSER ann -xadd", "+OK") // she stays the same
	old.want("PING", "+PONG")
	for _, rules := range []string{"", "on nopass ~* &* +@all"} { // as another node changes them
		if err := users.Change(t.Context(), users.Version(), map[string]string{"ann": rules}); err != nil {
			t.Fatal(err)
		}
	}
	old.send("PING")
	old.ended()
	g.dial().want("AUTH ann new", "+OK")
}

// CONFIG SET requirepass changes the password of the default user on all nodes. Who has
// logged in stays so.
func TestRequirePassChanges(t *testing.T) { onFakeClock(t, testRequirePassChanges) }

func testRequirePassChanges(t *testing.T) {
	users := &usersInMemory{}
	cl := newCluster(t, 1)
	one := startRig(t, cl, 0, func(c *Config) { c.Users, c.RequirePass = users, "old" })
	other := startRig(t, cl, 0, func(c *Config) { c.Users, c.RequirePass = users, "old" })
	c, d := one.dial(), other.dial()
	c.want("AUTH old", "+OK")
	c.want("CONFIG GET requirepass", `["requirepass", "(redacted)"]`)
	c.want("CONFIG SET requirepass new", "+OK")
	c.want("PING", "+PONG")
	d.want("AUTH old", "-"+textWrongPass)
	d.want("AUTH new", "+OK")
	d.want("CONFIG SET requirepass \"\"", "+OK")
	one.dial().want("PING", "+PONG")
	c.want("CONFIG GET requirepass", `["requirepass", ""]`)
}

// Beyond the limits of its user a client is refused at once. Others do not notice.
func TestUserLimits(t *testing.T) { onFakeClock(t, testUserLimits) }

func testUserLimits(t *testing.T) {
	g := newRig(t, 1, nil)
	admin, joe := g.dial(), g.dial()
	admin.want("ACL SETUSER joe on nopass ~* +@all limit:bytes=1", "+OK")
	if list := admin.do("ACL LIST"); !strings.Contains(list, "user joe on nopass sanitize-payload limit:bytes=1 ") || strings.Count(list, "limit") != 1 {
		t.Errorf("ACL LIST: %s", list)
	}
	refusal := "OVERLOADED The user has reached its limit of bytes per second (limit:bytes). The command was not done."
	joe.want("AUTH joe x", "+OK")
	payload := strings.Repeat("x", 3600) // two hours' worth, with the reply
	joe.want("ECHO "+payload, `"`+payload+`"`)
	joe.want("SET a 1", "-"+refusal)
	joe.want("MULTI", "-"+refusal)
	second := g.dial()
	second.want("AUTH joe x", "+OK")
	second.want("GET a", "-"+refusal) // the limit is that of all clients of the user
	second.want("AUTH default x", "+OK")
	second.want("GET a", "nil")
	if n := g.r.stats.beyondQuota.Load(); n != 3 {
		t.Errorf("%d refusals are counted", n)
	}
	admin.want("ACL SETUSER joe limit:bytes=0", "+OK")
	joe.want("MULTI", "+OK")
	joe.want("GET a", "+QUEUED")
	joe.want("EXEC", "[nil]")
}

// A user may fill the disks to its limit only. Deliveries go on until half of the room beyond it is gone.
func TestUserLimitOfDisk(t *testing.T) { onFakeClock(t, testUserLimitOfDisk) }

func testUserLimitOfDisk(t *testing.T) {
	var used atomic.Int64
	g := newRig(t, 1, func(c *Config) { c.DiskUsed = used.Load })
	admin, joe := g.dial(), g.dial()
	admin.want("ACL SETUSER joe on nopass ~* +@all limit:disk=70", "+OK")
	joe.want("AUTH joe x", "+OK")
	for _, test := range []struct {
		used            int64
		writes, deliver bool
	}{{70, true, true}, {71, false, true}, {85, false, true}, {86, false, false}} {
		used.Store(test.used)
		for line, allowed := range map[string]bool{
			"SET a 1": test.writes, "XREADGROUP GROUP g c STREAMS s >": test.deliver, "XGROUP CREATE s g 0": test.deliver, "DEL a": true, "GET a": true,
		} {
			if got := joe.do(line); (got == "-"+textUserSpace) == allowed {
				t.Errorf("%s at %d %%: %s", line, test.used, got)
			}
		}
		admin.want("SET a 1", "+OK")
	}
}

// A user who has as many clients as it may have gets no more, and keeps no others out.
func TestUserLimitOfClients(t *testing.T) { onFakeClock(t, testUserLimitOfClients) }

func testUserLimitOfClients(t *testing.T) {
	g := newRig(t, 1, nil)
	admin := g.dial()
	admin.want("ACL SETUSER joe on nopass ~* +@all limit:clients=2", "+OK")
	admin.want("ACL SETUSER ann on nopass ~* +@all", "+OK")
	a, b, c := g.dial(), g.dial(), g.dial()
	a.want("AUTH joe x", "+OK")
	a.want("AUTH joe x", "+OK") // again is no other client
	b.want("AUTH joe x", "+OK")
	c.want("AUTH joe x", "-"+textNoSeat)
	c.want("HELLO 2 AUTH joe x", "-"+textNoSeat)
	c.want("ACL WHOAMI", `"default"`)
	c.want("AUTH ann x", "+OK")
	b.want("AUTH ann x", "+OK")
	c.want("AUTH joe x", "+OK") // the place of b
	b.want("AUTH joe x", "-"+textNoSeat)
	a.want("RESET", "+RESET")
	b.want("AUTH joe x", "+OK")
	c.nc.Close()
	eventually(t, "the place of a client that has left is free", func() bool { return a.do("AUTH joe x") == "+OK" })
	admin.want("ACL SETUSER joe limit:clients=0", "+OK")
	g.dial().want("AUTH joe x", "+OK")
	for _, o := range []*client{a, b} {
		o.nc.Close()
	}
}

// A reply counts as well: it is not known when the command begins.
func TestReplyLimit(t *testing.T) { onFakeClock(t, testReplyLimit) }

func testReplyLimit(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	c.want("SET a "+strings.Repeat("x", 100_000), "+OK")
	c.want("ACL SETUSER default limit:bytes=20", "+OK")
	c.do("GET a")
	if got := c.do("GET a"); !strings.HasPrefix(got, "-OVERLOADED ") {
		t.Errorf("after a large reply: %.100s", got)
	}
}

// A transaction whose EXEC is beyond the limit ends, and does nothing.
func TestUserLimitOfExec(t *testing.T) { onFakeClock(t, testUserLimitOfExec) }

func testUserLimitOfExec(t *testing.T) {
	g := newRig(t, 1, nil)
	admin, joe := g.dial(), g.dial()
	admin.want("ACL SETUSER joe on nopass ~* +@all", "+OK")
	joe.want("AUTH joe x", "+OK")
	joe.want("MULTI", "+OK")
	admin.want("ACL SETUSER joe limit:bytes=1", "+OK")
	joe.want("SET a "+strings.Repeat("x", 3600), "+QUEUED")
	joe.want("EXEC", "-EXECABORT Transaction discarded because of: OVERLOADED The user has reached its limit of bytes per second (limit:bytes). The command was not done.")
	admin.want("ACL SETUSER joe limit:bytes=0", "+OK")
	joe.want("EXEC", "-ERR EXEC without MULTI")
	joe.want("GET a", "nil")
}

// mapComesLater is the topology of a node that has no cluster map yet.
type mapComesLater struct {
	Topology
	here *atomic.Bool
}

func (m mapComesLater) Version() uint64 {
	if !m.here.Load() {
		return 0
	}
	return max(m.Topology.Version(), 1)
}

// A client that connects before a new node has the cluster map stays only if it may by the
// cluster's users.
func TestClientsBeforeTheMap(t *testing.T) {
	for _, test := range []struct {
		name, rules string // of the default user in the cluster, if they were ever set
		stays       bool
	}{
		{"the flag holds", "", true},
		{"the cluster has a password", "on >secret ~* +@all", false},
	} {
		runInBubble(t, test.name, func(t *testing.T) {
			users, here, cl := &usersInMemory{}, &atomic.Bool{}, newCluster(t, 1)
			g := startRig(t, cl, 0, func(c *Config) {
				c.Users, c.Topology = users, func() Topology { return mapComesLater{cl.topology(), here} }
			})
			c := g.dial()
			c.want("PING", "+PONG")
			if test.rules != "" {
				if err := users.Change(t.Context(), 0, map[string]string{"default": test.rules}); err != nil {
					t.Fatal(err)
				}
			}
			here.Store(true)
			if !test.stays {
				c.ended()
				return
			}
			eventually(t, "the clients were looked through", func() bool {
				for _, c := range g.r.clients() {
					c.session.mu.Lock()
					early := c.session.early
					c.session.mu.Unlock()
					if early {
						return false
					}
				}
				return true
			})
			g.dial().want("ACL SETUSER default resetpass >secret", "+OK")
			c.want("PING", "+PONG")
		})
	}
}
