package node

import (
	"testing"

	"millrace/internal/base/level"
	"millrace/node/datadir"
	"millrace/node/placement"
	"millrace/raftlog/disk"
)

// TestStateFormatFollowsLevel checks that the state keeps the format of release 0.1 until the cluster has level 3.
func TestStateFormatFollowsLevel(t *testing.T) {
	n, err := Open(testConfig(t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	defer n.Run(expired())
	m := &placement.Map{ClusterID: datadir.RandomID()}
	for _, m.Level = range []uint8{level.Operations, level.Three} {
		if err := n.dir.Adopt(m, n.disks.raise); err != nil {
			t.Fatal(err)
		}
		if got := n.disks.state.FormatMajorVersion(); (got == disk.Format) != (m.Level < level.Three) {
			t.Errorf("format %v at level %d", got, m.Level)
		}
	}
}
