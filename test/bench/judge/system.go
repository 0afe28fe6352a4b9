package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"millrace/internal/bench/wire"
	"millrace/test/cluster"
)

// The keys of all systems.
const (
	millrace = "millrace" // three nodes, or one with options.single
	before   = "before"   // the same of another binary, and "before2" of the next; see options.before
	redis    = "redis"    // one copy
	redis3   = "redis3"   // three copies, and a write waits for two
	nats     = "nats"     // JetStream, three copies
)

// clusterNodes is the usual number of nodes of Millrace. A load has as many clients with options.single.
const clusterNodes = 3

var systemKeys = []string{redis, redis3, nats}

// system is a running server or cluster.
type system struct {
	key, name string
	addrs     []string // of clients
	pids      []int
	stops     []func()
	bin       string           // the binary, unless it is an installed one
	httpAddrs []string         // of the nodes of Millrace
	cluster   *cluster.Cluster // of Millrace

	privileged bool // the nodes of Millrace keep the capabilities of this process

	// confirm follows a batch of writes, and confirmed holds the replies that say that
	// enough copies have them. Both are empty for systems that confirm each write.
	confirm   []byte
	confirmed []string

	// routed is set for a cluster whose clients ask for the leaders of slots.
	routed  bool
	leaders wire.Leaders // refreshed before each turn; nil if !routed
	next    int          // the node for the next stream without a leader, or the next sentinel

	js        *jetStream // of nats
	sentinels []string   // addresses; only redis3 has them, in the failover rows

	tls     *tls.Config // nil without TLS
	secured *system     // the same servers at their addresses for TLS; nil if they have none
	noTLS   error       // why secured is nil
}

// isMillrace reports whether s is Millrace, of any binary.
func (s *system) isMillrace() bool { return s.key == millrace || strings.HasPrefix(s.key, before) }

func (s *system) close() {
	for _, stop := range slices.Backward(s.stops) {
		stop()
	}
}

// home returns the address to which clients of a stream connect.
func (s *system) home(stream string) string {
	if addr := s.leaders.Of(stream); addr != "" {
		return addr
	}
	s.next++
	return s.addrs[s.next%len(s.addrs)]
}

func (s *system) dial(ctx context.Context, addr string) (*wire.Conn, error) {
	return wire.Dial(ctx, addr, wire.Options{TLS: s.tls, DialTimeout: 10 * time.Second, ReplyTimeout: 30 * time.Second})
}

// refresh asks for the leaders of all slots.
func (s *system) refresh(ctx context.Context) error {
	if !s.routed {
		return nil
	}
	c, err := s.dial(ctx, s.addrs[0])
	if err != nil {
		return err
	}
	defer c.Close()
	s.leaders, err = c.Leaders(s.addrs[0])
	return err
}

// serverName is the name of the binary of Millrace, in the parent of the directory of a cluster.
const serverName = "millrace-server"

// startMillrace starts a cluster of Millrace nodes with its files below dir. Unless they are privileged, they have no capabilities.
func startMillrace(dir string, nodes int, privileged bool, args ...string) (*system, error) {
	bin := filepath.Join(filepath.Dir(dir), serverName)
	if _, err := os.Stat(bin); err != nil {
		if err := cluster.Build(bin); err != nil {
			return nil, err
		}
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return nil, err
	}
	id, err := newIdentity(dir)
	if err != nil {
		return nil, err
	}
	hosts, err := id.hosts(nodes, privileged)
	if err != nil {
		return nil, err
	}
	c := cluster.New(bin, dir, cluster.Options{Nodes: nodes, Args: args, Hosts: hosts})
	s := &system{key: millrace, name: "Millrace, three copies", bin: bin, cluster: c, privileged: privileged, stops: []func(){c.Close}}
	for _, n := range c.Nodes {
		if err := c.Launch(n); err != nil {
			s.close()
			return nil, err
		}
		s.pids, s.httpAddrs = append(s.pids, n.PID()), append(s.httpAddrs, n.Addr.HTTP)
	}
	s.addrs = c.Addrs()
	s.secured = &system{key: s.key, name: s.name, pids: s.pids, tls: id.client}
	for _, n := range c.Nodes {
		s.secured.addrs = append(s.secured.addrs, n.Addr.ClientTLS)
	}
	if err := c.AwaitHealthy(cluster.HealthyTimeout); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// newestRedis returns the redis-server for three copies: the one that REDIS86 names, or
// else the one that test/compat/redis86.sh has built, or else the installed one.
func newestRedis() string {
	if bin := os.Getenv("REDIS86"); bin != "" {
		return bin
	}
	if cache, err := os.UserCacheDir(); err == nil {
		if bin := filepath.Join(cache, "millrace", "redis86", "redis-server"); exec.Command(bin, "--version").Run() == nil {
			return bin
		}
	}
	return "redis-server"
}

// redisVersion returns the version of a redis-server, such as 7.0.15.
func redisVersion(bin string) (string, error) {
	out, err := exec.Command(bin, "--version").Output()
	if err != nil {
		return "", err
	}
	for f := range strings.FieldsSeq(string(out)) {
		if v, ok := strings.CutPrefix(f, "v="); ok {
			return v, nil
		}
	}
	return "", fmt.Errorf("%s --version printed %q", bin, out)
}

// startRedis starts a primary with some replicas, all of which sync each write.
func startRedis(ctx context.Context, dir string, replicas int) (*system, error) {
	s, bin := &system{key: redis, name: "Redis %s, one copy"}, "redis-server"
	if replicas > 0 {
		s.key, s.name, bin = redis3, "Redis %s, three copies", newestRedis()
	}
	version, err := redisVersion(bin)
	if err != nil {
		return nil, err
	}
	s.name = fmt.Sprintf(s.name, version)
	primary := ""
	for i := range replicas + 1 {
		addr, err := freeAddr()
		if err != nil {
			return s, err
		}
		data := fmt.Sprint(dir, i)
		if err := os.Mkdir(data, 0o755); err != nil {
			return s, err
		}
		_, port, _ := strings.Cut(addr, ":")
		// A rewrite of the append-only file would hit some turns only, so there is none.
		args := []string{"--port", port, "--bind", "127.0.0.1", "--dir", data, "--appendonly", "yes", "--appendfsync", "always",
			"--save", "", "--auto-aof-rewrite-percentage", "0", "--repl-diskless-sync-delay", "0"}
		if i > 0 {
			args = append(args, "--replicaof", "127.0.0.1", primary)
		} else {
			primary, s.addrs = port, []string{addr}
		}
		p, err := startProcess(data+".log", bin, args...)
		if err != nil {
			return s, err
		}
		s.stops, s.pids = append(s.stops, p.stop), append(s.pids, p.cmd.Process.Pid)
	}
	if err := within(ctx, 30*time.Second, func() error { return s.copied(ctx, replicas) }); err != nil || replicas > 0 {
		return s, err
	}
	s.noTLS = s.secureRedis(ctx, fmt.Sprint(dir, 0)) // the rows that need TLS report it
	return s, nil
}

// copied returns nil once the replicas follow the primary and confirm a write. It chooses
// the command that asks for it: WAITAOF where the server knows it, and WAIT otherwise.
func (s *system) copied(ctx context.Context, replicas int) error {
	c, err := s.dial(ctx, s.addrs[0])
	if err != nil {
		return err
	}
	defer c.Close()
	if replicas == 0 {
		return c.Command("PING")
	}
	info, err := c.Ask("INFO", "replication")
	if err != nil {
		return err
	}
	if n := strings.Count(string(info.Str), "state=online"); n < replicas {
		return fmt.Errorf("%d of %d replicas follow", n, replicas)
	}
	if err := c.Command("SET", "ready", "1"); err != nil {
		return err
	}
	v, err := c.Ask("WAITAOF", "1", "1", "5000")
	switch {
	case err != nil:
		return err
	case v.IsErr():
		s.confirmInMemory()
		s.name += " (WAIT)"
		return nil
	case len(v.Elems) != 2 || v.Elems[1].Int < 1:
		return errors.New("no replica syncs its file yet")
	}
	s.confirm = wire.Request(nil, "WAITAOF", "1", "1", "10000")
	s.confirmed = []string{"*2\r\n:1\r\n:1\r\n", "*2\r\n:1\r\n:2\r\n"}
	s.name += " (WAITAOF)"
	return nil
}

// confirmInMemory lets a write count once a replica of Redis has it, synced or not.
func (s *system) confirmInMemory() {
	s.confirm, s.confirmed = wire.Request(nil, "WAIT", "1", "10000"), []string{":1\r\n", ":2\r\n"}
}
