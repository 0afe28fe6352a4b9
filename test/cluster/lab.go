package cluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"millrace/node"
	"millrace/test/chaos/netlab"
)

// inLab says that the tests run in namespaces of their own.
var inLab bool

// memoryEnv names a directory at which the lab mounts labMemoryBytes of memory for the directories of its tests.
const (
	memoryEnv      = "TEST_LAB_MEMORY"
	labMemoryBytes = 2 << 30
)

// Password is what the clients of tests send. Nodes on loopback need none, and those in a lab do.
var Password string

// enterLab runs the tests again in namespaces of their own, and exits with their code. It returns only in these namespaces.
func enterLab() {
	inside, code, err := netlab.Enter()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	if !inside {
		os.Exit(code)
	}
	Password = "the password of all nodes in the lab"
	if dir := os.Getenv(memoryEnv); dir != "" {
		if err := errors.Join(netlab.MountMemory(dir, labMemoryBytes), os.Setenv("GOTMPDIR", dir)); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
}

// Lab is a network whose links can be cut. Each node has a host of its own. The test is on host 0, and reaches all nodes.
type Lab struct {
	*netlab.Lab
	t     *testing.T
	Hosts map[*Node]int
}

// Start starts a cluster on the next free hosts. o.Hosts may give the nodes arguments of their own.
func (l *Lab) Start(o Options) *Cluster {
	file, first := filepath.Join(l.t.TempDir(), "password"), len(l.Hosts)+1
	if err := os.WriteFile(file, []byte(Password), 0o600); err != nil {
		l.t.Fatal(err)
	}
	o.HTTPToken = Password
	o.Args = append(o.Args, "--cluster-secret-file", file, "--http-token-file", file, "--requirepass-file", file, "--mirror-password-file", file)
	o.Args = append(o.Args, "--ballast=0") // it would take memory; see RunInLab
	places := o.Hosts
	o.Hosts = func(i int) Host {
		var h Host
		if places != nil {
			h = places(i)
		}
		at := func(port int) string { return fmt.Sprintf("%v:%d", netlab.Addr(first+i), port) }
		h.Addr = node.Addresses{Client: at(6379), Peer: at(7947), Gossip: at(7946), HTTP: at(9646)}
		h.Start = func(cmd *exec.Cmd) error { return l.Lab.Start(first+i, cmd) }
		return h
	}
	c := Start(l.t, o)
	for i, n := range c.Nodes {
		l.Hosts[n] = first + i
	}
	WaitReplicas(l.t, c, 3)
	return c
}

// Cut drops all packets between two sets of nodes, until Heal is called.
func (l *Lab) Cut(these, those []*Node) {
	for _, a := range these {
		for _, b := range those {
			l.SetBoth(l.Hosts[a], l.Hosts[b], netlab.Link{Cut: true})
		}
	}
}

// OpenLab returns a lab with room for so many nodes. It skips the test without -lab.
func OpenLab(t *testing.T, nodes int) *Lab {
	if !inLab {
		t.Skip("needs -lab")
	}
	l, err := netlab.Open(nodes+1, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	t.Setenv("REDISCLI_AUTH", Password)
	return &Lab{Lab: l, t: t, Hosts: make(map[*Node]int)}
}

// RunInLab reports whether the test is in a lab. Otherwise it runs the test there, in a process of its own.
// Its nodes keep their directories in memory, so that the links are their only fault. On the disk that all tests share, a sync
// can take a second, and that ends the terms of leaders.
func RunInLab(t *testing.T) (inside bool) {
	if inLab {
		return true
	}
	SkipIfShort(t)
	t.Parallel()
	bin, err := ServerBinary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run", "^"+t.Name()+"$", "-lab")
	cmd.Env = append(os.Environ(), serverEnv+"="+bin, memoryEnv+"="+t.TempDir())
	switch out, err := cmd.CombinedOutput(); {
	case err != nil && strings.Contains(string(out), netlab.ErrUnavailable.Error()):
		t.Skipf("%s", out)
	case err != nil:
		t.Fatalf("%v\n%s", err, out)
	}
	return false
}
