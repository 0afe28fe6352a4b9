package password

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"millrace/internal/protocol/acl"
	"millrace/node/internal/ownaudit"
	"millrace/node/placement"
	"millrace/router"
	"millrace/router/audit"
)

// passwordCluster is the default user of a cluster, and the StartSetting of each running node.
type passwordCluster struct {
	t     *testing.T
	dir   string
	audit strings.Builder

	mu    sync.Mutex // guards the rest
	m     placement.Map
	nodes map[string]*passwordNode // nil for one that is down
	unled error                    // the error of reading the map from its leader
}

type passwordNode struct {
	history *History
	stop    func()
}

func (c *passwordCluster) user() *acl.User {
	users, err := acl.Parse(router.Commands(), map[string]acl.Rules{acl.Default: {Text: DefaultRules(&c.m)}}, nil)
	if err != nil {
		c.t.Fatal(err)
	}
	return users.Get(acl.Default)
}

func (c *passwordCluster) locked(do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	do()
}

func (c *passwordCluster) leaderMap(context.Context) (*placement.Map, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.m
	return &m, c.unled
}

func (c *passwordCluster) change(_ context.Context, version uint64, rules map[string]string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if version != c.m.UsersVersion {
		return router.ErrStaleUsers
	}
	c.m.Users, c.m.UsersVersion = []placement.User{{Name: acl.Default, Rules: rules[acl.Default]}}, version+1
	for _, n := range c.nodes {
		if n != nil {
			n.history.See(&c.m)
		}
	}
	return nil
}

func (c *passwordCluster) members(sums []string) (members []Member) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range c.nodes {
		m := Member{Down: true}
		if n != nil {
			m = Member{Knows: n.history.knows(sums), HasFile: n.history.isIn(sums), Origin: n.history.origin()}
		}
		members = append(members, m)
	}
	return members
}

func (c *passwordCluster) stop(name string) {
	if n := c.nodes[name]; n != nil {
		n.stop()
	}
	c.locked(func() { c.nodes[name] = nil })
}

func (c *passwordCluster) start(name, setting string) {
	c.stop(name)
	dir, sums := filepath.Join(c.dir, name), Sums(strings.TrimPrefix(setting, "none"), "")
	os.MkdirAll(dir, 0o700)
	p := StartSetting{
		log: slog.New(slog.DiscardHandler), audit: ownaudit.New(slog.New(slog.NewTextHandler(&c.audit, nil)), "12345678"), dir: dir,
		history: LoadHistory(dir, true, sums), change: c.change, leaderMap: c.leaderMap,
		askAll: func(context.Context, *placement.Map) []Member { return c.members(sums) },
	}
	ctx, cancel := context.WithCancel(c.t.Context())
	done := make(chan error)
	c.locked(func() {
		p.history.See(&c.m)
		c.nodes[name] = &passwordNode{p.history, func() { cancel(); <-done }}
	})
	go func() { done <- p.Run(ctx) }()
	time.Sleep(2*passwordPoll + passwordPause/2) // so that the nodes do not ask at the same moments
	synctest.Wait()
}

// expect fails unless want names the running nodes for which is holds.
func (c *passwordCluster) expect(what, want string, is func(*History) bool) {
	got := slices.DeleteFunc(slices.Sorted(maps.Keys(c.nodes)), func(name string) bool { return c.nodes[name] == nil || !is(c.nodes[name].history) })
	if strings.Join(got, "") != strings.TrimPrefix(want, "none") {
		c.t.Errorf("%s: nodes %v, want %s", what, got, want)
	}
}

func (c *passwordCluster) do(words []string) {
	switch words[0] {
	case "start":
		for _, name := range words[1] {
			c.start(string(name), words[2])
		}
	case "wait":
		time.Sleep(absentWait + 2*passwordPoll)
		synctest.Wait()
	case "empty":
		c.stop(words[1])
		os.RemoveAll(filepath.Join(c.dir, words[1]))
	case "pending":
		c.expect("pending "+words[1], words[2], func(h *History) bool { return h.IsPending([]byte(words[1])) })
	case "differs":
		c.expect("differs", words[1], func(h *History) bool { return h.origin() != Known })
	case "stop":
		c.stop(words[1])
	case "lose-quorum":
		c.locked(func() { c.unled = errors.New("no leader") })
	case "regain-quorum":
		c.locked(func() { c.unled = nil })
	case "touch":
		os.WriteFile(filepath.Join(c.dir, words[1], resetFile), nil, 0o600)
	case "setuser":
		u, err := c.user().Apply(router.Commands(), words[1:])
		if err != nil {
			c.t.Fatal(err)
		}
		c.change(c.t.Context(), c.m.UsersVersion, map[string]string{acl.Default: u.Rules()})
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
		{"one wrong file", "start 123 A; setuser >B; start 3 W; wait; start 3 W; pending W 3; pending A none; differs 3", ">B", 0},
		{"it is taken back", "start 123 A; setuser >B; start 3 W; start 3 B; pending W none; differs none", ">B", 0},
		{"it visits each node in turn", "start 123 A; setuser >B; start 1 W; start 1 A; start 2 W; start 2 A; start 3 W; wait", ">B", 0},
		{"it meets a node that is down", "start 123 A; setuser >B; stop 1; start 3 W; wait", ">B", 0},
		{"a command ends it", "start 123 A; setuser >B; start 3 W; setuser resetpass >C; pending W none", ">C", 0},
		{"an empty node has it", "start 123 A; setuser >B; empty 3; start 3 W; start 3 W; pending W none; differs 3; start 3 A; differs none", ">B", 0},
		{"a new node has the stale file of the others", "start 12 A; setuser >B; start 3 A; differs none", ">B", 0},
		{"one file in a cluster without a password", "start 123 none; setuser on nopass; start 3 W; wait", "on nopass", 0},
		{"a rolling change", "start 123 A; setuser >B; start 12 C; start 1 C; pending C 12; start 3 C; pending C none; differs none", ">C", 1},
		{"its second attempt", "start 123 A; setuser >B; start 1 C; start 1 A; start 123 C", ">C", 1},
		{"a node joins before it", "start 12 A; setuser >B; start 3 C; start 12 C", ">C", 1},
		{"a command during it", "start 123 A; setuser >B; start 1 C; setuser resetpass >D; start 231 C; pending C none", ">D", 0},
		{"other rights during it", "start 123 A; setuser >B; start 1 C; setuser +ping; start 23 C", ">C +ping", 1},
		{"it waits for a node that restarts", "start 123 A; setuser >B; start 12 C; stop 3; start 2 C; start 3 A; wait", ">B", 0},
		{"but not for one that stays down", "start 123 A; setuser >B; stop 3; start 12 C; wait; start 3 B; pending B none", ">C", 1},
		{"it is taken back on all nodes", "start 123 A; setuser >B; start 123 C; start 123 B; differs none", ">B", 2},
		{"or on one", "start 123 A; setuser >B; start 123 C; start 3 B; wait", ">C", 1},
		{"or on a single node", "start 1 A; setuser >B; start 1 W; start 1 W; start 1 B", ">B", 2},
		{"but not after a command", "start 1 A; setuser >B; start 1 C; setuser resetpass >D; setuser resetpass >C; start 1 B", ">C", 1},
		{"the first change during it", "start 1 A; start 2 A; start 1 B; setuser >C; start 2 B", ">C", 0},
		{"a file that a command has outdated", "start 1 A; setuser >B; start 1 C; start 1 A", ">C", 1},
		{"a new password gives no rights", "start 1 A; setuser off >A +ping; start 1 B", "off >B +ping", 1},
		{"a reset does", "start 1 A; setuser off >B limit:clients=1; touch 1; start 1 A", ">A" + all, 1},
		{"it reaches all nodes, also if nobody has changed the user", "start 1 A; start 2 A; touch 1; start 1 B", ">B" + all, 1},
		{"it applies a password that the first start has skipped", "setuser >B; start 1 C; touch 1; start 1 C", ">C" + all, 1},
		{"it outlives a start without a quorum", "start 1 A; setuser off; lose-quorum; touch 1; start 1 A; stop 1; regain-quorum; start 1 A", ">A" + all, 1},
		{"but only once", "start 1 A; setuser off; touch 1; start 1 A; setuser reset >B; start 1 A", ">B", 1},
		{"and not without a password", "start 1 A; setuser >B; touch 1; start 1 none; start 1 A", ">B", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			defer func() {
				if t.Failed() {
					t.Log("in the case:", tc.why)
				}
			}()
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
			lines := func(with string) int { return strings.Count(c.audit.String(), with) }
			audited := lines("door=settings") == 2*tc.changes && lines("result="+string(audit.Pending)) == tc.changes && lines("result="+string(audit.Done)) == tc.changes
			if got := DefaultRules(&c.m); got != DefaultRules(&want.m) || !audited {
				t.Errorf("the rules are %q, want %q\n%s", got, DefaultRules(&want.m), &c.audit)
			}
		})
	}
}

type brokenAudit struct{}

func (brokenAudit) Write([]byte) (int, error) { return 0, errors.New("disk full") }

func TestStartPasswordNeedsItsAuditLine(t *testing.T) {
	c := &passwordCluster{t: t, m: placement.Map{Users: []placement.User{{Name: acl.Default, Rules: "off"}}}}
	p := StartSetting{
		log: slog.New(slog.DiscardHandler), audit: ownaudit.New(slog.New(slog.NewTextHandler(brokenAudit{}, nil)), "12345678"), reset: true,
		history: LoadHistory(t.TempDir(), true, []string{acl.Hash("A")}), change: c.change,
	}
	if err := p.replace(t.Context(), &c.m); err == nil || DefaultRules(&c.m) != "off" {
		t.Errorf("%v, and the rules are %q", err, DefaultRules(&c.m))
	}
}
