package frameworks

import (
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/admin"
	"millrace/internal/kv"
	"millrace/test/cluster"
)

// A server is three nodes or a pair of Redis servers, with a leader that the test kills again and again.
// The methods are called in this order.
type server interface {
	// prepare waits until all replicas are well.
	prepare()
	// isolate keeps the leader from reaching its replicas. It may be left out.
	isolate()
	// kill ends the leader with SIGKILL, and lets another one take over.
	kill()
	// restart starts the killed server again.
	restart()
}

// nodes is a Millrace cluster. Its leader is that of one shard.
type nodes struct {
	*cluster.Cluster
	t      *testing.T
	shard  uint32
	leader *cluster.Node
	login  []string // further arguments of the command line tool
	// front leads the clients to the leader. If it is nil, they use the first node, which is never killed.
	front *relay
}

// startNodes starts three nodes with further arguments. Their leader is that of key.
func startNodes(t *testing.T, key string, args ...string) *nodes {
	s := &nodes{Cluster: cluster.Start(t, cluster.Options{Args: args}), t: t}
	shards, slot := s.HealthyStatus(s.Nodes[0]).Shards, int(kv.Slot([]byte(key)))
	s.shard = shards[slices.IndexFunc(shards, func(sh admin.ShardStatus) bool { return sh.FirstSlot <= slot && slot <= sh.LastSlot })].ID
	s.operate("shard", "pin", fmt.Sprint(s.shard))
	return s
}

// operate runs the command line tool until it succeeds.
func (s *nodes) operate(args ...string) {
	s.t.Helper()
	await(s.t, strings.Join(args, " "), func() bool {
		code, out, err := s.Run(slices.Concat(args, s.login, []string{"--addr", s.Nodes[0].Addr.Client})...)
		if code != 0 || err != nil {
			s.t.Logf("%v: %s %v", args, out, err)
			time.Sleep(time.Second)
		}
		return code == 0 && err == nil
	})
}

// url returns the URL of a database for the clients.
func (s *nodes) url(db int) string {
	if s.front != nil {
		return fmt.Sprintf("redis://%s/%d", s.front.addr, db)
	}
	return fmt.Sprintf("redis://%s/%d", s.Nodes[0].Addr.Client, db)
}

func (s *nodes) prepare() {
	s.WaitHealthy()
	if s.leader = s.Leader(s.Nodes[0], s.shard); s.front != nil {
		s.leader = s.Nodes[slices.Index(s.Addrs(), s.front.target())]
	} else if s.leader == s.Nodes[0] {
		s.leader = s.Nodes[1]
	}
	if s.Leader(s.Nodes[0], s.shard) != s.leader {
		s.operate("shard", "transfer", fmt.Sprint(s.shard), s.leader.ID())
	}
}

func (s *nodes) followers() []*cluster.Node {
	return slices.DeleteFunc(slices.Clone(s.Nodes), func(n *cluster.Node) bool { return n == s.leader })
}

func (s *nodes) isolate() {
	for _, n := range s.followers() {
		s.Pause(n)
	}
}

func (s *nodes) kill() {
	s.Kill(s.leader)
	for _, n := range s.followers() {
		s.Resume(n)
	}
	if s.front != nil {
		s.front.point(s.followers()[0].Addr.Client)
	}
}

// restart waits for the election, which the killed node might otherwise win.
func (s *nodes) restart() {
	await(s.t, "another leader", func() bool { return s.Leader(s.followers()[0], s.shard) != s.leader })
	s.Restart(s.leader)
}

// redisPair is a Redis with one replica. Both sync every write to an append-only file.
type redisPair struct {
	t                *testing.T
	primary, replica *redisServer
	front            *relay // leads the clients to the primary
	link             *relay // leads the replica to the primary
}

type redisServer struct {
	*redis.Client
	proc *exec.Cmd
}

func startRedisPair(t *testing.T) *redisPair {
	p := &redisPair{t: t, primary: startRedis(t)}
	p.front, p.link = startRelay(t, p.primary.Options().Addr), startRelay(t, p.primary.Options().Addr)
	p.restart()
	return p
}

func startRedis(t *testing.T, args ...string) *redisServer {
	port, err := cluster.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	s := &redisServer{Client: redis.NewClient(&redis.Options{Addr: "127.0.0.1:" + port})}
	s.proc = exec.Command("redis-server", append([]string{"--bind", "127.0.0.1", "--port", port, "--dir", t.TempDir(), "--save", "",
		"--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0"}, args...)...)
	if err := s.proc.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.kill)
	await(t, "redis-server", func() bool {
		c, err := net.Dial("tcp", s.Options().Addr)
		return err == nil && c.Close() == nil
	})
	return s
}

func (s *redisServer) kill() {
	s.proc.Process.Kill()
	s.proc.Wait()
	s.Close()
}

// prepare waits until the replica has confirmed a write.
func (p *redisPair) prepare() {
	conn := p.primary.Conn()
	defer conn.Close()
	await(p.t, "the replica", func() bool {
		return conn.Incr(p.t.Context(), "probe").Err() == nil && conn.Wait(p.t.Context(), 1, time.Second).Val() == 1
	})
}

func (p *redisPair) isolate() { p.link.point("") }

// kill promotes the replica as soon as it has read all that the primary has sent.
func (p *redisPair) kill() {
	p.primary.kill()
	await(p.t, "the end of replication", func() bool {
		return strings.Contains(p.replica.Info(p.t.Context(), "replication").Val(), "master_link_status:down")
	})
	if err := p.replica.Do(p.t.Context(), "REPLICAOF", "NO", "ONE").Err(); err != nil {
		p.t.Fatal(err)
	}
	p.primary = p.replica
	p.front.point(p.primary.Options().Addr)
	p.link.point(p.primary.Options().Addr)
}

// restart starts an empty replica. The old primary would drop its data as well, when it becomes a replica.
func (p *redisPair) restart() {
	host, port, _ := net.SplitHostPort(p.link.addr)
	p.replica = startRedis(p.t, "--replicaof", host, port)
}
