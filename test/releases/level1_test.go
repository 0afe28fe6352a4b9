package releases

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

const level1 = "testdata/level1/dirs.tar.zst"

// from returns the flag that names some directories below root.
func from(root string, names ...string) string {
	paths := make([]string, len(names))
	for i, name := range names {
		paths[i] = filepath.Join(root, name)
	}
	return "--from=dir:" + strings.Join(paths, ",")
}

// expectUntouched fails the test if a file below root has changed at its end.
func expectUntouched(t *testing.T, root string) {
	t.Helper()
	list := func() (files string) {
		must(t, filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
			must(t, err)
			b, _ := os.ReadFile(path) // fails for a directory
			files += fmt.Sprintf("%s %v %x\n", path, info.ModTime(), sha256.Sum256(b))
			return nil
		}))
		return files
	}
	before := list()
	t.Cleanup(func() {
		if after := list(); after != before {
			t.Errorf("the directories have changed from\n%sto\n%s", before, after)
		}
	})
}

func TestLevel1IsNotServed(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(unpack(t, level1), "1")
	must(t, os.Remove(filepath.Join(dir, "LOCK")))
	expectUntouched(t, dir)
	const anyPort = "127.0.0.1:0"
	server := "server --client-addr " + anyPort + " --peer-addr " + anyPort + " --gossip-addr " + anyPort + " --http-addr " + anyPort
	for _, command := range []string{server, "doctor", "dump", "recover survey"} {
		millrace(t, 13, "millrace import --from dir:", append(strings.Fields(command), "--data", dir)...)
	}
}

// TestLevel1Import imports from all nodes, and from a majority in which the first directory lacks the last writes.
func TestLevel1Import(t *testing.T) {
	t.Parallel()
	root, n := unpack(t, level1), startEmpty(t)
	expectUntouched(t, root)
	addr := "--addr=" + n.Addr.Client
	all := from(root, "1", "2", "3")

	millrace(t, 0, "", "import", all, addr, "--match", "{o}*")
	millrace(t, 0, "equal", "import", "verify", all, addr, "--match", "{o}*")
	millrace(t, 12, "missing", "import", "verify", all, addr)
	millrace(t, 1, "has keys already", "import", all, addr)

	for _, source := range []string{all, from(root, "3", "2")} {
		millrace(t, 0, "stream-node-max-entries", "import", source, addr, "--replace")
		millrace(t, 0, "equal", "import", "verify", source, addr)
		compare(t, n, "testdata/level1/dirs.json")
	}

	c := connect(t, n)
	for key, change := range map[string]string{
		"text":      "SET text other",
		"expiring":  "PERSIST expiring",
		"quiet":     "XCLAIM quiet g ann 0 3-1 JUSTID",
		"{o}orders": "XACK {o}orders g 7-0",
		"large":     "XDEL large 20-0",
	} {
		do(t, c, strings.Fields(change)...)
		millrace(t, 12, "different", "import", "verify", all, addr, "--match", key)
	}
}

func TestLevel1Refusals(t *testing.T) {
	t.Parallel()
	n := startEmpty(t)
	refused := func(code int, text, root string, names ...string) {
		t.Helper()
		millrace(t, code, text, "import", from(root, names...), "--addr", n.Addr.Client)
	}
	root := unpack(t, level1)
	refused(1, "1 of its 3 replicas", root, "1")
	refused(1, "name each node once", root, "1", "1")
	refused(1, "not the data directory of a node", root, "1", "2", "4")
	refused(1, "it is of level 2", unpack(t, "testdata/level2/dirs.tar.zst"), "1")

	must(t, os.CopyFS(filepath.Join(root, "foreign"), os.DirFS("testdata/level1/foreign")))
	refused(1, "belongs to cluster", root, "1", "2", "foreign")

	lock, err := os.Open(filepath.Join(root, "2", "LOCK"))
	must(t, err)
	must(t, syscall.Flock(int(lock.Fd()), syscall.LOCK_EX))
	refused(1, "in use by another process", root, "1", "2", "3")
	must(t, lock.Close())

	for _, name := range []string{"1", "2"} { // such a replica may be incomplete
		must(t, os.WriteFile(filepath.Join(root, name, "retiring-2"), nil, 0o600))
	}
	refused(1, "shard 2: no directory has a replica", root, "1", "2")

	for _, pattern := range []string{"*/node.json", "*/state/*.sst", "*/raftlog/*.sst"} {
		root := unpack(t, level1)
		files, err := filepath.Glob(filepath.Join(root, pattern))
		must(t, err)
		for _, file := range files {
			b, err := os.ReadFile(file)
			must(t, err)
			b[len(b)/3] ^= 1
			must(t, os.WriteFile(file, b, 0o600))
		}
		refused(12, root, root, "1", "2", "3")
	}
	if keys := do(t, connect(t, n), "DBSIZE").Int; keys != 0 {
		t.Errorf("the refused imports have left %d keys", keys)
	}
}

func TestLevel1DryRun(t *testing.T) {
	t.Parallel()
	root, n := unpack(t, level1), startEmpty(t)
	expectUntouched(t, root)
	millrace(t, 0, "would be copied", "import", "--dry-run", from(root, "1", "2", "3"), "--addr", n.Addr.Client)
	if keys := do(t, connect(t, n), "DBSIZE"); keys.Int != 0 {
		t.Errorf("the dry run has made %d keys", keys.Int)
	}
}
