package releases

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"

	"millrace/admin"
	"millrace/node"
	"millrace/test/cluster"
)

// level3Reads are asked beside the contents of all keys. The SHA-1 is that of the script in level3/before.txt.
var level3Reads = append(level2Reads(), "XPART INFO parts", "XINFO GROUPS parts POLICY", "XINFO GROUPS ordered POLICY", "XINFO STREAM cold POLICY",
	"EVALSHA_RO 4e6d8fc8bb01276962cce5371fa795a7763657ae 1 text")

// apart gives a node a loopback address of its own. The fixtures keep it, and their nodes dial it until gossip has the new one.
func apart(index int) cluster.Host {
	host := fmt.Sprintf("127.3.58.%d:", index+1)
	return cluster.Host{Addr: node.Addresses{Client: host + "31000", Peer: host + "31001", Gossip: host + "31002", HTTP: host + "31003"}}
}

// TestMakeLevel3 leaves a backup, an archive, two exports, three directories, and the bucket with the cold entries of them all.
// Node 3 has missed the tails, and the others have the last ones only in their logs.
func TestMakeLevel3(t *testing.T) {
	tier := t.TempDir()
	c := startRelease(t, cluster.Options{Nodes: 3, Hosts: apart, Args: tierFlags(tier)[:1]})
	n, addr := c.Nodes[0], "--addr="+c.Nodes[0].Addr.Client
	play(t, c, "before.txt")
	play(t, c, "level3/before.txt")
	awaitCold(t, n)
	run(t, c, []int{0}, "shard", "split", "1", addr, "--yes")

	identity, err := age.GenerateX25519Identity()
	must(t, err)
	must(t, os.WriteFile(filepath.Join(tier, identityFile), fmt.Appendln(nil, identity), 0o600))
	c.AddArgs(tierFlags(tier)...)
	restart(c)
	play(t, c, "level3/encrypted.txt")
	awaitCold(t, n)
	play(t, c, "level2/before.txt")

	repository := t.TempDir()
	run(t, c, []int{0}, "backup", "init", repository)
	run(t, c, []int{0}, "backup", "create", repository, addr)
	pack(t, repository, "testdata/level3/backup.tar.zst")
	record(t, n, "testdata/level3/backup.json", level3Reads...)
	makeExports(t, c, "testdata/level3", tierFlags(tier))

	restart(c)
	c.Terminate(c.Nodes[2])
	play(t, c, "level2/tail.txt") // it sets the clocks ahead again, which the archive needs
	archive := t.TempDir()
	stop := startArchive(t, c, archive)
	play(t, c, "level3/tail.txt")
	play(t, c, "tail.txt")
	record(t, n, "testdata/level3/dirs.json", level3Reads...)
	stop()
	killAndPack(t, c, "testdata/level3/dirs.tar.zst")
	pack(t, archive, "testdata/level3/archive.tar.zst")
	pack(t, tier, level3Tier)
}

// awaitCold waits until all entries of the stream "cold" are in the bucket.
func awaitCold(t *testing.T, n *cluster.Node) {
	c := connect(t, n)
	await(t, "all entries are cold", func() bool {
		policy, _ := plain(do(t, c, "XINFO", "STREAM", "cold", "POLICY")).(map[string]any)
		return policy["cold-entries"] == admin.Plain(do(t, c, "XLEN", "cold"))
	})
}

// makeExports writes both kinds of export to dir, each with the replies of a cluster that has imported it.
func makeExports(t *testing.T, c *cluster.Cluster, dir string, flags []string, more ...string) {
	exports := t.TempDir()
	for _, kind := range exportKinds {
		file := filepath.Join(exports, "export."+kind)
		run(t, c, []int{0, 10}, append([]string{"export", file, "--addr", c.Nodes[0].Addr.Client}, flags...)...)
		other := startRelease(t, cluster.Options{Nodes: 1}).Nodes[0]
		run(t, c, []int{0}, "import", "--from", file, "--all-databases", "--addr", other.Addr.Client)
		record(t, other, dir+"/export-"+kind+".json", more...)
	}
	pack(t, exports, dir+"/export.tar.zst")
}

// startArchive runs the archive of the release until it has its backup. stop ends it, once it has the last write of tail.txt.
func startArchive(t *testing.T, c *cluster.Cluster, repository string) (stop func()) {
	run(t, c, []int{0}, "backup", "init", repository)
	archive := exec.CommandContext(t.Context(), *release, "backup", "archive", repository, "--every", "1s", "--addr", c.Nodes[0].Addr.Client)
	archive.Stderr = os.Stderr
	must(t, archive.Start())
	await(t, "the archive has its backup", func() bool {
		return strings.Contains(run(t, c, []int{0, 1, 10}, "backup", "list", repository, "-o", "json"), `"id"`)
	})
	return func() {
		file := filepath.Join(t.TempDir(), "last.jsonl")
		await(t, "the archive has the last write", func() bool {
			run(t, c, []int{0, 10}, "export", file, "--from-backup", repository, "--match", "only-in-the-log", "--yes")
			b, err := os.ReadFile(file)
			must(t, err)
			must(t, os.Remove(file))
			return strings.Contains(string(b), "only-in-the-log")
		})
		must(t, archive.Process.Signal(os.Interrupt))
		_ = archive.Wait() // its exit code only tells of the signal
	}
}
