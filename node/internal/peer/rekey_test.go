package peer

import (
	"errors"
	"testing"
)

func TestOpenConnectionAtChangeOfSecret(t *testing.T) {
	steps := [][2]string{{"old", "new"}, {"new", "old"}, {"new"}}
	for name, test := range map[string]struct {
		changes [2]bool // whether the dialler and the accepter go through the steps
		want    error   // at the first node that does
	}{
		"both change":             {[2]bool{true, true}, nil},
		"the dialler is a thief":  {[2]bool{false, true}, ErrOldSecret},
		"the accepter is a thief": {[2]bool{true, false}, ErrOldSecret},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNet(t, 2, func(_ int, c *Config) { c.Secret = []byte("old") })
			a, b := n.nodes[0], n.nodes[1]
			connect(t, a, b)
			var conns []*conn
			if test.changes[0] {
				conns = append(conns, a.link(b.id).conn.Load())
			}
			if test.changes[1] {
				conns = append(conns, b.link(a.id).conn.Load())
			}
			for _, secrets := range steps {
				for _, c := range conns {
					c.p.SetSecrets([]byte(secrets[0]), []byte(secrets[1]))
				}
				for _, c := range conns {
					wait(t, "the answer behind the proof", send(c.p, c.peer.node, writeCall(1, "X")))
				}
			}
			for _, c := range conns {
				c.lookAfter(c.p.cfg.ClusterID())
				c.mu.Lock()
				got := c.cause
				c.mu.Unlock()
				if !errors.Is(got, test.want) {
					t.Errorf("the connection has ended with %v, want %v", got, test.want)
				}
			}
		})
	}
}
