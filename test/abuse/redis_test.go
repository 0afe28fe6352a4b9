package abuse

import (
	"fmt"
	"net"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"millrace/node"
	"millrace/test/cluster"
)

// rival is a redis-server with the same data, which gets the same patterns. So the table tells how
// much of a delay is due to the machine, which the enemies share with the servers.
type rival struct {
	s     *siege
	addr  string
	g     *guest
	ended bool
}

// startRedis starts the redis-server in PATH on a free port, and returns its address; "" if there is none. It may not be
// ready yet.
func startRedis(t *testing.T, args ...string) (addr string) {
	bin, err := exec.LookPath("redis-server")
	if err != nil {
		return ""
	}
	port, err := cluster.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	addr = net.JoinHostPort("127.0.0.1", port)
	cmd := exec.Command(bin, append([]string{"--port", port, "--bind", "127.0.0.1", "--dir", t.TempDir(), "--save", ""}, args...)...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // says that it was killed
	})
	return addr
}

// newRival starts the rival of the nodes of s, or returns nil if there is no Redis. Like a node, it syncs each write, and closes
// clients beyond a quarter of the budget.
func newRival(s *siege) *rival {
	addr := startRedis(s.t, "--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0",
		"--maxmemory-clients", strconv.FormatInt(*budget<<20/4, 10), "--client-output-buffer-limit", "normal 128mb 0 0")
	if addr == "" {
		return nil
	}
	r := &rival{s: s, addr: addr, g: newGuest([]string{addr, addr, addr})}
	s.t.Cleanup(r.g.close)
	if err := r.g.served(free); err != nil {
		s.t.Fatalf("redis-server: %v", err)
	}
	s.fillAt(addr)
	return r
}

// beside returns the time in which Redis answers 99 of 100 commands of well-behaved clients beside a pattern, or beside none if p is
// nil. It returns "-" if there is no Redis, or if the pattern is none for it.
func (r *rival) beside(p *pattern) string {
	if r == nil || r.ended || p != nil && p.port != nil {
		return "-"
	}
	seen := r.g.during(func() {
		if p == nil {
			time.Sleep(*spell)
			return
		}
		o := orders{Pattern: p.name, Spell: *spell, Nodes: []node.Addresses{{Client: r.addr}}}
		o.let(r.s.t)
	})
	if err := r.g.served(free); err != nil {
		r.ended = true
		return "ended"
	}
	if seen.errors > 0 {
		return fmt.Sprint(seen.p99, " with errors")
	}
	return seen.p99.String()
}
