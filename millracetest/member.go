package millracetest

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"

	"millrace/node"
)

// member is one node of a test, through all its restarts.
type member struct {
	t      testing.TB
	number int // from 1
	cfg    node.Config
	log    logTail
	node   *node.Node // nil while it is stopped
	ended  chan error // gets the result of Run
}

// newMember returns a member that has not started. It is stopped at the end of the test.
func newMember(t testing.TB, number int) *member {
	const freePort = "127.0.0.1:0"
	m := &member{t: t, number: number, cfg: node.DefaultConfig()}
	c := &m.cfg
	c.DataDir, c.ClientAddr, c.PeerAddr, c.GossipAddr, c.HTTPAddr = t.TempDir(), freePort, freePort, freePort, ""
	c.Embedded, c.MemoryBytes, c.BallastBytes, c.EnableFlush = true, 128<<20, 0, true
	c.Logger = slog.New(slog.NewTextHandler(&m.log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	t.Cleanup(func() { // runs before the directory is removed, because it is registered later
		m.stop()
		if text := m.log.String(); t.Failed() && text != "" {
			t.Logf("millracetest: warnings of node %d:\n%s", number, text)
		}
	})
	return m
}

// start opens the node and runs it. The ports of the first start are kept for later ones.
func (m *member) start() {
	m.t.Helper()
	n, err := node.Open(m.cfg)
	if err != nil {
		m.t.Fatalf("millracetest: node %d: %v", m.number, err)
	}
	addrs := n.Addresses()
	m.cfg.ClientAddr, m.cfg.PeerAddr, m.cfg.GossipAddr = addrs.Client, addrs.Peer, addrs.Gossip
	m.node, m.ended = n, make(chan error, 1)
	go func() { m.ended <- n.Run(context.Background()) }()
}

// stop aborts the node, if it runs, and waits until it has closed everything.
func (m *member) stop() {
	if m.node == nil {
		return
	}
	m.node.Abort()
	if err := <-m.ended; err != nil && !errors.Is(err, node.ErrAborted) {
		m.t.Errorf("millracetest: node %d has failed: %v", m.number, err)
	}
	m.node = nil
}

// maxLogBytes is how much of a node's log is kept. Older bytes are dropped.
const maxLogBytes = 16 << 10

// logTail keeps the end of a log.
type logTail struct {
	mu   sync.Mutex
	text []byte
}

func (l *logTail) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text = append(l.text, p...)
	l.text = l.text[max(0, len(l.text)-maxLogBytes):]
	return len(p), nil
}

func (l *logTail) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return string(l.text)
}
