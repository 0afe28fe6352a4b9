package peer

import (
	"context"
	"errors"
	"net"
	"os/exec"
	"sync/atomic"
	"testing"
	"time"

	"millrace/internal/protocol/call"
)

// testWatcher counts suspicions, and knows a successor for shard 1 once replaced is set.
type testWatcher struct {
	suspected, asked atomic.Int64
	replaced         atomic.Bool
}

func (w *testWatcher) Suspect(string) { w.suspected.Add(1) }

func (w *testWatcher) Replaced(_ context.Context, _ string, shard uint32) bool {
	w.asked.Add(1)
	return shard == 1 && w.replaced.Load()
}

// watched returns two connected nodes, of which the one with an index has a watcher. Only the watcher can end a silent connection.
func watched(t *testing.T, index int, silence time.Duration) (n *testNet, w *testWatcher) {
	w = new(testWatcher)
	return newNet(t, 2, func(i int, c *Config) {
		if c.Limits.PingEvery, c.Limits.Silence = time.Hour, silence; i == index {
			c.Watcher = w
		}
	}), w
}

// The node with the higher ID does not dial for a connection, but must find out too.
func TestEndedNodeIsLost(t *testing.T) {
	for index := range 2 {
		n, w := watched(t, index, time.Hour)
		own, other := n.nodes[index], n.nodes[1-index]
		connect(t, own, other)
		other.Close()
		eventually(t, "the node is lost and suspected", func() bool { return own.Lost(other.id) && w.suspected.Load() > 0 })
		connect(t, own, n.add(t, 1-index, nil))
		if own.Lost(other.id) {
			t.Error("the node is still lost after its start")
		}
	}
}

// The address of a dead node may accept connections and close them, or answer nothing.
func TestNodeBehindProxyIsLost(t *testing.T) {
	for name, closes := range map[string]bool{"accepts and closes": true, "answers nothing": false} {
		for index := range 2 {
			n, w := watched(t, index, 300*time.Millisecond)
			own, other := n.nodes[index], n.nodes[1-index]
			connect(t, own, other)
			l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { l.Close() })
			go func() {
				for closes {
					c, err := l.Accept()
					if err != nil {
						return
					}
					c.Close()
				}
			}()
			n.setAddr(other.id, l.Addr().String())
			link := own.link(other.id)
			link.mu.Lock()
			link.hint = "" // the node's own address would refuse
			link.mu.Unlock()
			other.Close()
			eventually(t, "the loss of a node whose address "+name, func() bool { return own.Lost(other.id) && w.suspected.Load() > 1 })
		}
	}
}

func TestResetLosesNobody(t *testing.T) {
	n, w := watched(t, 0, time.Hour)
	a, b := n.nodes[0], n.nodes[1]
	p := newProxy(t, b.Addr().String())
	n.setAddr(b.id, p.addr())
	connect(t, a, b)
	p.cut()
	eventually(t, "a new connection", func() bool {
		if a.Lost(b.id) {
			t.Fatal("a node that lives is lost")
		}
		return a.link(b.id).connects.Load() > 1 && w.suspected.Load() > 0
	})
}

// A silent node is lost until it speaks. Its connection lasts until one of its calls has another leader.
func TestSilentNodeIsLost(t *testing.T) {
	n, w := watched(t, 0, 300*time.Millisecond)
	a, b := n.nodes[0], n.nodes[1]
	p := newProxy(t, b.Addr().String())
	n.setAddr(b.id, p.addr())
	connect(t, a, b)
	c := writeCall(1, "X")
	c.Term = 3
	for _, replaced := range []bool{false, true} {
		p.freeze(true)
		result, asked := send(a.Peers, b.id, c), w.asked.Load()
		eventually(t, "the node is lost, and a successor is sought", func() bool { return a.Lost(b.id) && w.asked.Load() > asked+1 })
		if w.replaced.Store(replaced); replaced {
			if r := wait(t, "the end of the call", result); !errors.Is(r.Err, call.ErrInDoubt) {
				t.Errorf("with a successor, the call ends with %v", r.Err)
			}
			return
		}
		p.freeze(false)
		if r := wait(t, "the reply", result); r.Err != nil {
			t.Errorf("without a successor, the call ends with %v", r.Err)
		}
		eventually(t, "the node is not lost", func() bool { return !a.Lost(b.id) })
	}
}

// The whole process is suspended while a ping waits for its answer, as when the host of a cluster sleeps.
func TestSuspensionLosesNobody(t *testing.T) {
	n, w := watched(t, 0, 3*time.Second)
	a, b := n.nodes[0], n.nodes[1]
	p := newProxy(t, b.Addr().String())
	n.setAddr(b.id, p.addr())
	connect(t, a, b)
	c := a.link(b.id).conn.Load()
	p.freeze(true)
	eventually(t, "a ping is on its way", func() bool { return c.silentFor() > 2100*time.Millisecond })
	if err := exec.CommandContext(t.Context(), "sh", "-c", "kill -STOP $PPID; sleep 1.5; kill -CONT $PPID; sleep 0.1").Run(); err != nil {
		t.Fatal(err)
	}
	p.freeze(false)
	eventually(t, "the answer", func() bool { return c.silentFor() < time.Second })
	if w.suspected.Load() > 0 {
		t.Error("the time of the suspension has counted as silence")
	}
}
