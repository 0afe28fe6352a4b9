package traffic

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"millrace/internal/protocol/acl"
)

// rig is a ledger with the users ann and bob.
type rig struct {
	*Ledger
	t     *testing.T
	rules map[string]acl.Rules
}

func newRig(t *testing.T) *rig {
	g := &rig{t: t, rules: map[string]acl.Rules{"ann": {Text: "on", Made: 1}, "bob": {Text: "on", Made: 2}}}
	g.Ledger = NewLedger(func() *acl.Users {
		users, err := acl.Parse(nil, g.rules, acl.NewDefault(""))
		if err != nil {
			t.Fatal(err)
		}
		return users
	})
	return g
}

// logIn opens a connection whose first command is a log-in, and returns its counts.
func (g *rig) logIn(client uint64, user string, bytesIn int64) *Counts {
	c := &Counts{Commands: 1, BytesIn: bytesIn}
	g.Open(client, func() Counts { return *c })
	g.Assign(client, g.users().Get(user))
	return c
}

func (g *rig) byName() map[string]User {
	users := make(map[string]User)
	for _, u := range g.Users() {
		if _, twice := users[u.Name]; twice {
			g.t.Errorf("%s has two rows", u.Name)
		}
		users[u.Name] = u
	}
	return users
}

func TestRatesFollowTheLastSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newRig(t)
		steady := g.logIn(1, "ann", 0)
		pass := func(seconds int, each func(second int)) {
			for i := range seconds {
				each(i)
				time.Sleep(time.Second)
				g.Tick()
			}
		}
		pass(23, func(second int) {
			*steady = Counts{steady.Commands + 10, steady.BytesIn + 500, steady.BytesOut + 70}
			once := g.logIn(uint64(100+second), "bob", 9000) // a connection for each command
			once.Commands++
			g.Close(uint64(100 + second))
		})
		g.logIn(2, "ann", 0)
		if got, want := g.Clients(), (map[uint64]Rates{1: {10, 500, 70}, 2: {Commands: 1.0 / 8}}); !maps.Equal(got, want) {
			t.Errorf("clients: %v, want %v", got, want)
		}
		users := g.byName()
		if want := (User{"bob", 0, Counts{46, 23 * 9000, 0}, Rates{2, 9000, 0}}); users["bob"] != want || users["ann"].Clients != 2 {
			t.Errorf("users: %v, want %v", users, want)
		}
		if want := (User{Name: "default"}); users["default"] != want {
			t.Errorf("the default user has %v of the others", users["default"])
		}
		pass(10, func(int) {})
		if bob := g.byName()["bob"]; bob.Rates != (Rates{}) || bob.Total.Commands != 46 || g.Clients()[1] != (Rates{}) {
			t.Errorf("after ten quiet seconds: %v, %v", bob, g.Clients())
		}
	})
}

func TestConnectionChangesItsUser(t *testing.T) {
	g := newRig(t)
	c := g.logIn(1, "ann", 30)
	*c = Counts{5, 100, 20}
	g.Assign(1, g.users().Get("bob"))
	*c = Counts{7, 150, 21}
	users := g.byName()
	if ann, bob := users["ann"], users["bob"]; ann.Total != (Counts{5, 100, 20}) || bob.Total != (Counts{2, 50, 1}) || ann.Clients != 0 || bob.Clients != 1 {
		t.Errorf("%v", users)
	}
}

func TestDeletedUserIsForgotten(t *testing.T) {
	g := newRig(t)
	g.logIn(1, "ann", 30)
	g.logIn(2, "bob", 30)
	delete(g.rules, "ann")
	g.rules["bob"] = acl.Rules{Text: "on", Made: 3}
	g.logIn(3, "bob", 7)
	g.byName()
	g.Close(1)
	g.Close(2)
	users := g.byName()
	if _, kept := users["ann"]; kept || users["bob"].Total != (Counts{1, 7, 0}) || users["bob"].Clients != 1 {
		t.Errorf("%v", users)
	}
}
