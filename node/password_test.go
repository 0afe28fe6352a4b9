package node

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"millrace/acl"
	"millrace/placement"
	"millrace/router"
)

// passwordCluster is the default user of a cluster, and the startPassword of each running node.
type passwordCluster struct {
	t     *testing.T
	dir   string
	m     placement.Map
	nodes map[string]*passwordNode // nil for one that is down
	audit strings.Builder
	unled error // the error of reading the map from its leader
}

type passwordNode struct {
	history *passwordHistory
	stop    func()
}

func (c *passwordCluster) user() *acl.User {
	users, err := acl.Parse(router.Commands(), map[string]acl.Rules{acl.Default: {Text: defaultRules(&c.m)}}, nil)
	if err != nil {
		c.t.Fatal(err)
	}
	return users.Get(acl.Default)
}

func (c *passwordCluster) change(_ context.Context, _ uint64, rules map[string]string) error {
	c.m.Users = []placement.User{{Name: acl.Default, Rules: rules[acl.Default]}}
	for _, n := range c.nodes {
		if n != nil {
			n.history.see(&c.m)
		}
	}
	return nil
}

func (c *passwordCluster) stop(name string) {
	if n := c.nodes[name]; n != nil {
		n.stop()
	}
	c.nodes[name] = nil
}

func (c *passwordCluster) start(name, password string) {
	c.stop(name)
	dir, current := filepath.Join(c.dir, name), func() *placement.Map { return &c.m }
	os.MkdirAll(dir, 0o700)
	p := startPassword{
		log: slog.New(slog.DiscardHandler), audit: slog.New(slog.NewTextHandler(&c.audit, nil)), dir: dir,
		history: loadPasswordHistory(filepath.Join(dir, passwordsFile), true), ownMap: current, change: c.change,
		leaderMap: func(context.Context) (*placement.Map, error) { return current(), c.unled },
		askOthers: func(_ context.Context, sums []string) (known, all bool) {
			all = true
			for other, n := range c.nodes {
				known, all = known || other != name && n != nil && n.history.hasAny(sums), all && n != nil
			}
			return known, all
		},
	}
	if password != "none" {
		p.given = []string{acl.Hash(password)}
	}
	ctx, cancel := context.WithCancel(c.t.Context())
	done := make(chan error)
	c.nodes[name] = &passwordNode{p.history, func() { cancel(); <-done }}
	go func() { done <- p.run(ctx) }()
	time.Sleep(2 * passwordWait)
	synctest.Wait()
}

func (c *passwordCluster) do(words []string) {
	switch words[0] {
	case "start":
		c.start(words[1], words[2])
	case "stop":
		c.stop(words[1])
	case "lose-quorum":
		c.unled = errUnled
	case "regain-quorum":
		c.unled = nil
	case "touch":
		os.WriteFile(filepath.Join(c.dir, words[1], resetFile), nil, 0o600)
	case "setuser":
		u, err := c.user().Apply(router.Commands(), words[1:])
		if err != nil {
			c.t.Fatal(err)
		}
		c.change(c.t.Context(), 0, map[string]string{acl.Default: u.Rules()})
		synctest.Wait()
	}
}

func TestStartPassword(t *testing.T) {
	const all = " on ~* &* +@all"
	for _, tc := range []struct {
		why, steps, want string // want are the rules at the end
		changes          int
	}{
		{"a forgotten password", "start 1 A; setuser >B" + all + "; start 1 C", ">C" + all, 1},
		{"a node without a setting gets one", "start 1 none; setuser >B" + all + "; start 1 C", ">C" + all, 1},
		{"the setting is removed", "start 1 A; setuser >B" + all + "; start 1 none", ">B" + all, 0},
		{"nobody has changed the user", "start 1 A; start 1 B", "", 0},
		{"an unchanged file", "start 1 A; setuser >B; start 1 A; start 1 A", ">B", 0},
		{"a file that is one change behind", "start 1 A; setuser >B; setuser resetpass >C; start 1 B", ">C", 0},
		{"the same, on a node that was down", "start 1 A; start 2 A; stop 2; setuser >B; setuser resetpass >C; start 2 B", ">C", 0},
		{"a file that has caught up", "start 1 A; setuser >B >C; start 1 B", ">B >C", 0},
		{"an upgrade, or a new node", "setuser >B; start 1 A; start 1 A; start 2 C; start 2 C", ">B", 0},
		{"a rolling restart", "start 1 A; start 2 A; start 3 A; setuser >B; start 1 C; start 2 A; start 3 C; start 2 C", ">C", 1},
		{"a change during it", "start 1 A; start 2 A; setuser >B; start 1 C; setuser resetpass >D; start 2 C", ">D", 1},
		{"the first change during it", "start 1 A; start 2 A; start 1 B; setuser >C; start 2 B", ">C", 0},
		{"a file that is taken back", "start 1 A; setuser >B; start 1 C; start 1 A", ">C", 1},
		{"another node is down", "start 1 A; start 2 A; setuser >B; stop 2; start 1 C; start 2 A", ">C", 1},
		{"a new password gives no rights", "start 1 A; setuser off >A +ping; start 1 B", "off >B +ping", 1},
		{"a reset does", "start 1 A; setuser off >B limit:clients=1; touch 1; start 1 A", ">A" + all, 1},
		{"it reaches all nodes, also if nobody has changed the user", "start 1 A; start 2 A; touch 1; start 1 B", ">B" + all, 1},
		{"it applies a password that the first start has skipped", "setuser >B; start 1 C; touch 1; start 1 C", ">C" + all, 1},
		{"it outlives a start without a quorum", "start 1 A; setuser off; lose-quorum; touch 1; start 1 A; stop 1; regain-quorum; start 1 A", ">A" + all, 1},
		{"but only once", "start 1 A; setuser off; touch 1; start 1 A; setuser reset >B; start 1 A", ">B", 1},
		{"and not without a password", "start 1 A; setuser >B; touch 1; start 1 none; start 1 A", ">B", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, want := &passwordCluster{t: t, dir: t.TempDir(), nodes: map[string]*passwordNode{}}, &passwordCluster{t: t}
			for step := range strings.SplitSeq(tc.steps, ";") {
				c.do(strings.Fields(step))
			}
			for name := range c.nodes {
				c.stop(name)
			}
			if tc.want != "" {
				want.do(strings.Fields("setuser " + tc.want))
			}
			if got := defaultRules(&c.m); got != defaultRules(&want.m) || strings.Count(c.audit.String(), "door=settings") != tc.changes {
				t.Errorf("%s: the rules are %q, want %q\n%s", tc.why, got, defaultRules(&want.m), &c.audit)
			}
		})
	}
}

type brokenAudit struct{}

func (brokenAudit) Write([]byte) (int, error) { return 0, errors.New("disk full") }

func TestStartPasswordNeedsItsAuditLine(t *testing.T) {
	c := &passwordCluster{t: t, m: placement.Map{Users: []placement.User{{Name: acl.Default, Rules: "off"}}}}
	p := startPassword{
		log: slog.New(slog.DiscardHandler), audit: slog.New(slog.NewTextHandler(brokenAudit{}, nil)), given: []string{acl.Hash("A")},
		history: loadPasswordHistory("", true), change: c.change, leaderMap: func(context.Context) (*placement.Map, error) { return &c.m, nil },
	}
	if err := p.try(t.Context(), true); err == nil || defaultRules(&c.m) != "off" {
		t.Errorf("%v, and the rules are %q", err, defaultRules(&c.m))
	}
}

// TestForgottenPassword restarts a real node with a new setting.
func TestForgottenPassword(t *testing.T) {
	c := testConfig(t.TempDir())
	c.BallastBytes = 0
	for _, c.RequirePass = range []string{"first", "new"} {
		n := runNode(t, c)
		s := dial(t, n.Addresses().Client)
		for deadline := time.Now().Add(startTimeout); ; s = dial(t, n.Addresses().Client) {
			if s.send("AUTH " + c.RequirePass); strings.HasPrefix(s.line(), "+OK") {
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("the password %q does not become valid", c.RequirePass)
			}
		}
		if s.send("CONFIG SET requirepass forgotten"); !strings.HasPrefix(s.line(), "+OK") {
			t.Error("the password was not changed")
		}
		if err := n.end(t); err != nil {
			t.Fatal(err)
		}
	}
}
