package node

import (
	"context"
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"millrace/internal/level"
	"millrace/resp"
)

func operateDo(n *Node, line string) resp.Value {
	return n.services.commands.run(context.Background(), "MILLRACE", words(strings.Fields(line)))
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
	if u.Level != level.Served.Max || !u.AutoFinalize || len(u.Nodes) != 1 || u.Nodes[0] != (NodeVersion{n.members.id, release(), level.Served.String(), true}) {
		t.Errorf("upgrade auto on: %s", v.Str)
	}
	for _, tc := range []struct{ line, want string }{
		{"upgrade finalize", "ERR no node has a version with a new feature level"},
		{"upgrade auto maybe", "ERR syntax error"},
		{"upgrade auto", "ERR unknown subcommand or wrong number of arguments for 'upgrade'. Try MILLRACE HELP."},
	} {
		if v := operateDo(n.Node, tc.line); !v.IsErr() || !strings.HasPrefix(string(v.Str), tc.want) {
			t.Errorf("%s: %s, want %s", tc.line, v.Str, tc.want)
		}
	}
}
