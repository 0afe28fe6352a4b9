package cluster

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/admin"
	"millrace/resp"
	raw "millrace/test/chaos/client"
)

// NewClient returns a client that never repeats a command by itself, because a command with an
// unknown outcome must not be executed twice.
func NewClient(addr string) *redis.Client {
	return redis.NewClient(&redis.Options{
		Addr: addr, Password: Password, MaxRetries: -1, DialTimeout: time.Second, ReadTimeout: 10 * time.Second,
		WriteTimeout: time.Second, PoolSize: 2, DisableIdentity: true, DialerRetries: 1,
	})
}

// AdminConn returns an operator's connection to a node.
func AdminConn(t *testing.T, n *Node) *admin.Conn {
	t.Helper()
	nc, err := net.Dial("tcp", n.Addr.Client)
	if err != nil {
		t.Fatal(err)
	}
	c := admin.NewConn(t.Context(), nc, 0)
	if Password != "" {
		if _, err := c.Do("AUTH", Password); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// DialRaw returns a connection that can also receive messages.
func DialRaw(addr string) (*raw.Conn, error) {
	return raw.Dial(0, addr, raw.Options{Password: Password, Dial: 5 * time.Second, Reply: 5 * time.Minute})
}

// Ask sends the bytes of words and returns the first line of the reply.
func Ask(t *testing.T, addr, words string) string {
	t.Helper()
	nc, err := net.DialTimeout("tcp", addr, 5*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	nc.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := nc.Write([]byte(words)); err != nil {
		return err.Error()
	}
	line, err := bufio.NewReader(nc).ReadString('\n')
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(line)
}

// Reply runs a line on a node, and returns the reply or the error as text.
func Reply(n *Node, line string) string {
	cl := NewClient(n.Addr.Client)
	defer cl.Close()
	v, err := cl.Do(context.Background(), ToAny(strings.Fields(line))...).Result()
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(v)
}

// WantReply fails the test unless Reply returns want.
func WantReply(t *testing.T, n *Node, line, want string) {
	t.Helper()
	if got := Reply(n, line); got != want {
		t.Fatalf("%s: %s, want %s", line, got, want)
	}
}

// ReplyAs runs a command on a node for a user, on a connection of its own, and returns the reply's
// text or the error's.
func ReplyAs(n *Node, user, password, line string) string {
	cl := redis.NewClient(&redis.Options{Addr: n.Addr.Client, Username: user, Password: password, MaxRetries: -1, DisableIdentity: true})
	defer cl.Close()
	var words []any
	for w := range strings.FieldsSeq(line) {
		words = append(words, w)
	}
	reply, err := cl.Do(context.Background(), words...).Text()
	if err != nil {
		return err.Error()
	}
	return reply
}

// MustSend fails the test unless a command succeeds.
func MustSend(t *testing.T, cl *redis.Client, words ...any) {
	t.Helper()
	if err := cl.Do(t.Context(), words...).Err(); err != nil {
		t.Fatalf("%.60q: %v", words, err)
	}
}

// MustDo returns the reply to a command as admin.Plain prints it. An error fails the test.
func MustDo(t *testing.T, c *admin.Conn, words ...string) string {
	t.Helper()
	v, err := c.Do(words...)
	if err != nil {
		t.Fatalf("%.60q: %v", words, err)
	}
	return admin.Plain(v)
}

// MustValue returns the reply to a command. An error fails the test.
func MustValue(t *testing.T, c *admin.Conn, words ...string) resp.Value {
	t.Helper()
	v, err := c.Do(words...)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// MustPipeline sends count commands at once. An error fails the test.
func MustPipeline(t *testing.T, c *admin.Conn, count int, command func(i int) []string) {
	t.Helper()
	var commands [][]string
	for i := range count {
		commands = append(commands, command(i))
	}
	replies, err := c.Pipeline(commands...)
	for _, v := range replies {
		if v.IsErr() {
			t.Fatalf("%.60q: %s", commands[0], v.Str)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}

// RunLines sends commands that are separated by semicolons.
func RunLines(cl *redis.Client, format string, args ...any) error {
	p := cl.Pipeline()
	for line := range strings.SplitSeq(fmt.Sprintf(format, args...), ";") {
		var words []any
		for w := range strings.FieldsSeq(line) {
			words = append(words, w)
		}
		p.Do(context.Background(), words...)
	}
	_, err := p.Exec(context.Background())
	return err
}

// ToAny returns words as arguments for go-redis.
func ToAny(words []string) []any {
	out := make([]any, len(words))
	for i, w := range words {
		out[i] = w
	}
	return out
}

// NotDone reports whether an error reply guarantees that the command had no effect.
func NotDone(err error) bool {
	for _, code := range []string{"CLUSTERDOWN ", "TRYAGAIN ", "OVERLOADED ", "NOSPACE "} {
		if strings.HasPrefix(err.Error(), code) {
			return true
		}
	}
	return false
}

// Rotating holds a client of one node, and moves on to the next node after a failure.
type Rotating struct {
	c  *Cluster
	at int
	cl *redis.Client
}

// NewRotating returns a Rotating that begins with the node at an index, modulo the number of nodes.
func NewRotating(c *Cluster, at int) *Rotating { return &Rotating{c: c, at: at} }

// Get returns the client of the present node.
func (r *Rotating) Get() *redis.Client {
	if r.cl == nil {
		r.cl = NewClient(r.c.Nodes[r.at%len(r.c.Nodes)].Addr.Client)
	}
	return r.cl
}

// Next closes the client, and moves on to the next node.
func (r *Rotating) Next() {
	if r.cl != nil {
		r.cl.Close()
		r.cl = nil
	}
	r.at++
}

// IDsOf returns the IDs of some streams, each with its stream behind it, in order.
func IDsOf(t *testing.T, n *Node, streams []string) (ids []string) {
	c := AdminConn(t, n)
	defer c.Close()
	for _, s := range streams {
		for e, err := range c.Walk(s, "-", "+", 1000, false) {
			if err != nil {
				t.Fatal(err)
			}
			ids = append(ids, e.ID+" "+s)
		}
	}
	slices.Sort(ids)
	return ids
}
