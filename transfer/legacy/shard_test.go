package legacy

import (
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"millrace/raftlog"
)

func TestChooseReplicas(t *testing.T) {
	three, common := voters(1, "a", "b", "c"), record(1, 0, "SET k common")
	deposed := makeDir(t, "a", nil, three, common, record(1, 0, "SET k unanswered"), record(1, 0, "SET l unanswered"))
	elected := makeDir(t, "b", nil, three, common, record(2, 0, "SET k acknowledged"))
	behind := makeDir(t, "c", nil, three, common)
	changed := makeDir(t, "b", nil, three, common, voters(2, "b", "d", "e"))
	marker := raftlog.Marker{Index: 9, Term: 2, Applied: 9, ConfigurationIndex: 1, Configuration: raft.DecodeConfiguration(three.Data)}
	lostState := makeDir(t, "b", &marker)
	marker.Staged = "snapshot"
	staged := makeDir(t, "b", &marker)

	for _, tt := range []struct {
		name string
		dirs []string
		want string
	}{
		{"a later term beats a longer log", []string{deposed, elected}, "keys: k=acknowledged."},
		{"the longer log of one term", []string{behind, deposed}, "keys: k=unanswered; l=unanswered."},
		{"a minority", []string{elected}, "1 of its 3 replicas, too few to be sure of every acknowledged write: add those of the nodes a, c"},
		{"a majority of an earlier configuration", []string{deposed, changed, behind}, "add those of the nodes d, e"},
		{"no replica", []string{makeDir(t, "d", nil)}, "shard 1: no directory has a replica"},
		{"a snapshot that is not installed", []string{behind, staged}, "has received a snapshot and not installed it"},
		{"a state behind its snapshot", []string{behind, lostState}, "behind its snapshot"},
	} {
		if got := describe(t, tt.dirs...); !strings.Contains(got, tt.want) {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}
