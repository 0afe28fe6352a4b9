package cluster

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"millrace/node"
	"millrace/test/chaos/netlab"
)

var inLab = flag.Bool("lab", false, "run in namespaces, for tests that cut links; tests on loopback fail then")

// password is what the clients of tests send. Nodes on loopback need none, and those in a lab do.
var password string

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
	password = "the password of all nodes in the lab"
}

// lab is a network whose links can be cut. Each node has a host of its own. The test is on host 0, and reaches all nodes.
type lab struct {
	*netlab.Lab
	t     *testing.T
	hosts map[*Node]int
}

// openLab returns a lab with room for so many nodes. It skips the test without -lab.
func openLab(t *testing.T, nodes int) *lab {
	if !*inLab {
		t.Skip("needs -lab")
	}
	l, err := netlab.Open(nodes+1, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	t.Setenv("REDISCLI_AUTH", password)
	return &lab{Lab: l, t: t, hosts: make(map[*Node]int)}
}

// start starts a cluster on the next free hosts. o.Hosts may give the nodes arguments of their own.
func (l *lab) start(o Options) *Cluster {
	file, first := filepath.Join(l.t.TempDir(), "password"), len(l.hosts)+1
	if err := os.WriteFile(file, []byte(password), 0o600); err != nil {
		l.t.Fatal(err)
	}
	o.HTTPToken = password
	o.Args = append(o.Args, "--cluster-secret-file", file, "--http-token-file", file, "--requirepass-file", file, "--mirror-password-file", file)
	places := o.Hosts
	o.Hosts = func(i int) Host {
		var h Host
		if places != nil {
			h = places(i)
		}
		at := func(port int) string { return fmt.Sprintf("%v:%d", netlab.Addr(first+i), port) }
		h.Addr = node.Addresses{Client: at(6379), Peer: at(7947), Gossip: at(7946), HTTP: at(9646)}
		h.Start = func(cmd *exec.Cmd) error { return l.Start(first+i, cmd) }
		return h
	}
	c := Start(l.t, o)
	for i, n := range c.Nodes {
		l.hosts[n] = first + i
	}
	waitReplicas(l.t, c, 3)
	return c
}

// cut drops all packets between two sets of nodes, until Heal is called.
func (l *lab) cut(these, those []*Node) {
	for _, a := range these {
		for _, b := range those {
			l.SetBoth(l.hosts[a], l.hosts[b], netlab.Link{Cut: true})
		}
	}
}
