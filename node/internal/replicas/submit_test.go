package replicas

import (
	"strings"
	"testing"

	"millrace/internal/protocol/call"
	"millrace/node/placement"
)

// TestUnknownCommandsStayOutOfTheLog checks that a call is refused if one of its commands would halt
// the replicas of its shard. It may come from a node of a newer version.
func TestUnknownCommandsStayOutOfTheLog(t *testing.T) {
	for _, tc := range []struct {
		shard    uint32
		commands []string
		want     string
	}{
		{1, []string{"XADD s * f v", "xgroup CREATE s g 0", "_FLUSH", "XADD"}, ""},
		{1, []string{"SET k v", "MILLRACE HELP"}, "ERR unknown command 'MILLRACE'"},
		{1, []string{"XGROUP FOO s"}, "ERR unknown command 'XGROUP'"},
		{1, []string{"NODE.JOIN x"}, "ERR unknown command 'NODE.JOIN'"},
		{placement.MetaShard, []string{"SET k v"}, "unknown command"},
		{placement.MetaShard, []string{"SHARDS.CREATE 1"}, ""},
	} {
		c := &call.Call{Shard: tc.shard, Kind: call.Write}
		for _, line := range tc.commands {
			var argv [][]byte
			for w := range strings.FieldsSeq(line) {
				argv = append(argv, []byte(w))
			}
			c.Cmds = append(c.Cmds, argv)
		}
		got := ""
		if refusal := unknownIn(c, 1); refusal != nil {
			got = string(refusal.Str)
		}
		if tc.want == "" && got != "" || !strings.Contains(got, tc.want) {
			t.Errorf("%q: %q, want %q", tc.commands, got, tc.want)
		}
	}
}
