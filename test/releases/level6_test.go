package releases

import (
	"path/filepath"
	"testing"

	"millrace/admin"
	"millrace/test/cluster"
)

func TestLevel6Directories(t *testing.T) {
	t.Parallel()
	resumeLevel5(t, connect(t, checkDirectories(t, 6).Nodes[0]))
}

func TestLevel6Backup(t *testing.T) {
	t.Parallel()
	resumeLevel5(t, connect(t, checkBackup(t, 6).Nodes[0]))
}

func TestLevel6Exports(t *testing.T) {
	t.Parallel()
	checkExports(t, 6)
}

// The time of the directory was set back, so it follows the clocks again.
func TestLevel6TimeReset(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(unpack(t, fixturePath(6, "reset.tar.zst")), "1")
	millrace(t, 0, "", "doctor", "--data", dir)
	c := cluster.StartAheadOn(t, dir)
	compareOverUpgrade(t, c, 6, fixturePath(6, "reset.json"))
	conn := connect(t, c.Nodes[0])
	do(t, conn, "SET", "{jobs}short", "v", "PX", "100")
	await(t, "a new key expires", func() bool { return admin.Plain(do(t, conn, "EXISTS", "{jobs}short")) == "0" })
}
