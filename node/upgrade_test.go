package node

import (
	"context"
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/node/internal/leadercall"
	"millrace/node/placement"
	"millrace/resp"
)

func operateDo(n *Node, line string) resp.Value {
	return n.services.commands.Run(context.Background(), "MILLRACE", leadercall.Words(strings.Fields(line)))
}

// TestUpgradeOfOneNode shows the answers of a node whose version has no newer level.
func TestUpgradeOfOneNode(t *testing.T) {
	n := runNode(t, testConfig(filepath.Join(t.TempDir(), "data")))
	defer n.end(t)
	var u Upgrade
	v := operateDo(n.Node, "upgrade auto ON")
	if err := json.Unmarshal(v.Str, &u); err != nil {
		t.Fatalf("%s: %v", v.Str, err)
	}
	if u.Level != level.Served.Max || !u.AutoFinalize || len(u.Nodes) != 1 || u.Nodes[0] != (NodeVersion{n.members.ID, release(), level.Served.String(), true}) {
		t.Errorf("upgrade auto on: %s", v.Str)
	}
	for _, tc := range []struct{ line, want string }{
		{"upgrade finalize", "ERR no node has a version with a new feature level"},
		{"upgrade auto maybe", `ERR syntax error: unexpected "maybe"`},
		{"upgrade auto redis://me:secret@host", `ERR syntax error: unexpected "...@host"`},
		{"upgrade finalise", `ERR unknown subcommand or wrong number of arguments for 'upgrade'. Try MILLRACE HELP. There is no action "finalise".`},
		{"upgrade auto", "ERR unknown subcommand or wrong number of arguments for 'upgrade'. Try MILLRACE HELP. Usage: UPGRADE AUTO ON|OFF"},
	} {
		if v := operateDo(n.Node, tc.line); !v.IsErr() || !strings.HasPrefix(string(v.Str), tc.want) {
			t.Errorf("%s: %s, want %s", tc.line, v.Str, tc.want)
		}
	}
}

// TestFinalizeKeepsPrefixedKeys founds a cluster at level 2, where a key may have the prefix of a numbered database.
func TestFinalizeKeepsPrefixedKeys(t *testing.T) {
	cfg, served := testConfig(filepath.Join(t.TempDir(), "data")), level.Served
	t.Cleanup(func() { level.Served = served })
	level.Served.Max = level.Three - 1
	if err := runNode(t, cfg).end(t); err != nil {
		t.Fatal(err)
	}
	level.Served = served
	n := runNode(t, cfg)
	defer n.end(t)
	s := dial(t, n.members.Addrs.Client)
	want := func(line, reply string) {
		t.Helper()
		got := ""
		for deadline := time.Now().Add(startTimeout); got == "" || strings.Contains(got, "no node has a version") && time.Now().Before(deadline); {
			s.send(line) // again until the map has the node's new version
			got = s.line()
		}
		if !strings.HasPrefix(got, reply) {
			t.Fatalf("%s: got %s, want %s", line, got, reply)
		}
	}
	want("SET {millrace-db-12}k v", "+OK")
	want("MILLRACE UPGRADE FINALIZE", `-ERR the key "{millrace-db-12}k" has the prefix`)
	want("SELECT 12", "-ERR database 12 needs feature level 3")
	want("RENAME {millrace-db-12}k k{millrace-db-12}", "+OK")
	want("DBSIZE", ":1")
	want("MILLRACE UPGRADE FINALIZE", "$")
	if got := n.members.Level(); got != served.Max {
		t.Errorf("one FINALIZE leads from level 2 to %d, want %d", got, served.Max)
	}
}

// Beside a node of the release between, an upgrade ends at the level of that release.
func TestCommonLevel(t *testing.T) {
	m := &placement.Map{Nodes: []placement.Node{
		{State: placement.Removed, Levels: level.Range{Min: 2, Max: 2}},
		{State: placement.Active, Levels: level.Range{Min: 2, Max: level.Served.Max + 1}},
	}}
	if got := commonLevel(m); got != level.Served.Max {
		t.Errorf("beside a later version: level %d, want %d", got, level.Served.Max)
	}
	m.Nodes = append(m.Nodes, placement.Node{State: placement.Leaving, Levels: level.Range{Min: 2, Max: level.Three}})
	if got := commonLevel(m); got != level.Three {
		t.Errorf("beside release 0.2: level %d, want 3", got)
	}
}
