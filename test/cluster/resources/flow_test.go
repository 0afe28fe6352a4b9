package resources

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"millrace/admin"
	"millrace/test/cluster"
)

// flowPatience bounds a whole connection of these tests.
const flowPatience = 15 * time.Minute

// lineConn is a connection whose replies have one line each.
type lineConn struct {
	net.Conn
	replies *bufio.Reader
}

func dialLines(t *testing.T, n *cluster.Node, db int) lineConn {
	t.Helper()
	nc, err := net.Dial("tcp", n.Addr.Client)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { nc.Close() })
	_ = nc.SetDeadline(time.Now().Add(flowPatience))
	c := lineConn{nc, bufio.NewReader(nc)}
	if got := c.do("SELECT", fmt.Sprint(db)); got != "+OK" {
		t.Fatal(got)
	}
	return c
}

// line returns the next line, or the error of the connection as an error reply.
func (c lineConn) line() string {
	line, err := c.replies.ReadString('\n')
	if err != nil {
		return "-" + err.Error()
	}
	return strings.TrimSpace(line)
}

func (c lineConn) do(words ...string) string {
	_, _ = c.Write(admin.AppendCommand(nil, words...)) // line fails too
	return c.line()
}

// count sends a command n times before it reads anything, and wants the replies 1 to n.
func (c lineConn) count(n int, words ...string) error {
	w, command := bufio.NewWriterSize(c, 1<<16), admin.AppendCommand(nil, words...)
	for range n {
		_, _ = w.Write(command) // Flush has the error
	}
	if err := w.Flush(); err != nil {
		return err
	}
	for i := 1; i <= n; i++ {
		if got := c.line(); got != fmt.Sprint(":", i) {
			return fmt.Errorf("%s %d of %d: %s", words[0], i, n, got)
		}
	}
	return nil
}

// addJob is a script of 20 kB, as those of BullMQ are.
var addJob = strings.Repeat("-- a line of the helpers that are pasted into the script\n", 350) + `
local id = redis.call('incr', KEYS[1] .. ':id')
redis.call('hset', KEYS[1] .. ':' .. id, 'data', ARGV[1])
redis.call('xadd', KEYS[1] .. ':events', '*', 'event', 'added', 'job', id)
return redis.call('lpush', KEYS[1], id)`

// scriptPipelines sends n calls of addJob by source and n by SHA-1, in both kinds of database, on the leader's node and on another.
func scriptPipelines(t *testing.T, n int) {
	cluster.SkipIfShort(t)
	c := cluster.Start(t, cluster.Options{Shards: 1})
	cluster.WaitReplicas(t, c, 3)
	leader := c.Leader(c.Nodes[0], 1)
	for db, node := range []*cluster.Node{leader, cluster.Others(c, leader)[0]} {
		conn, data := dialLines(t, node, db), strings.Repeat("x", 200)
		conn.do("SCRIPT", "LOAD", addJob)
		sha := conn.line()
		for _, words := range [][]string{{"EVAL", addJob, "1", "{source}", data}, {"EVALSHA", sha, "1", "{sha}", data}} {
			began := time.Now()
			if err := conn.count(n, words...); err != nil {
				t.Fatalf("database %d: %v", db, err)
			}
			t.Logf("database %d: %d calls of %s took %v", db, n, words[0], time.Since(began))
		}
	}
}

func TestScriptPipeline(t *testing.T) {
	t.Parallel()
	scriptPipelines(t, 1500)
}

func TestLongScriptPipeline(t *testing.T) { scriptPipelines(t, 100_000) }

// TestManyFastClients has sixty clients send more than the queue of a shard and the links between the nodes hold.
func TestManyFastClients(t *testing.T) {
	cluster.SkipIfShort(t)
	c := cluster.Start(t, cluster.Options{Shards: 1})
	cluster.WaitReplicas(t, c, 3)
	for db, load := range []struct{ calls, bytes int }{{3000, 10}, {200, 20_000}} {
		var clients sync.WaitGroup
		for i := range 60 {
			conn := dialLines(t, c.Nodes[i%3], db)
			clients.Go(func() {
				if err := conn.count(load.calls, "RPUSH", fmt.Sprint("list", i), strings.Repeat("x", load.bytes)); err != nil {
					t.Errorf("client %d in database %d: %v", i, db, err)
				}
			})
		}
		clients.Wait()
	}
}

// TestEndlessScripts has one client send endless scripts with the largest budget, while others use the same shard through every node.
// Nobody is refused or starved, and the leader stays.
func TestEndlessScripts(t *testing.T) {
	cluster.SkipIfShort(t)
	c := cluster.Start(t, cluster.Options{Shards: 1})
	cluster.WaitReplicas(t, c, 3)
	hog := dialLines(t, c.Nodes[0], 1)
	if got := hog.do("CONFIG", "SET", "script-budget", "16"); got != "+OK" {
		t.Fatal(got)
	}
	term := c.SettledStatus(c.Nodes[0]).Shards[1].Term
	var clients sync.WaitGroup
	var ended atomic.Bool
	commands := []string{"INCR n", "EXISTS n", "BLPOP empty 0.1", "XREAD BLOCK 100 STREAMS none $"}
	answers := make([]atomic.Int64, len(commands)*len(c.Nodes))
	for i := range answers {
		conn, command := dialLines(t, c.Nodes[i%len(c.Nodes)], 1), commands[i/len(c.Nodes)]
		clients.Go(func() {
			for ; !ended.Load(); answers[i].Add(1) {
				if got := conn.do(strings.Fields(command)...); got[0] == '-' {
					t.Errorf("%s: %s", command, got)
					return
				}
			}
		})
	}
	const scripts = 4
	var pipeline []byte
	for n := range scripts { // they differ, because a repeated script would be refused without running
		pipeline = fmt.Appendf(pipeline, "EVAL \"local n = %d while true do end\" 0\r\n", n)
	}
	if _, err := hog.Write(pipeline); err != nil {
		t.Fatal(err)
	}
	before := make([]int64, len(answers))
	for n := 1; n <= scripts; n++ {
		if got := hog.line(); !strings.Contains(got, "budget") {
			t.Errorf("script %d: %s", n, got)
		}
		for i := range answers {
			if n == 1 {
				before[i] = answers[i].Load()
			} else if n == scripts-1 && answers[i].Load() == before[i] {
				t.Errorf("%s got no answer during %d scripts", commands[i/len(c.Nodes)], n-1)
			}
		}
	}
	// The followers run the last script while the leader goes on.
	cluster.Eventually(t, "the clients go on", func() bool { return t.Failed() || answers[0].Load() > before[0]+500 })
	ended.Store(true)
	clients.Wait()
	if now := c.SettledStatus(c.Nodes[0]).Shards[1].Term; now != term {
		t.Errorf("the term went from %d to %d", term, now)
	}
}
