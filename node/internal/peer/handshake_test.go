package peer

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/base/secure"
	"millrace/internal/protocol/call"
)

// Each case runs a handshake between two nodes whose configurations differ in one field.
func TestHandshakeMatrix(t *testing.T) {
	for _, tc := range []struct {
		name string
		edit func(i int, c *Config)
		want error // of a's Hello to b; nil for success
		logs []string
	}{
		{"alike", nil, nil, nil},
		{"no secret, both", func(_ int, c *Config) { c.Secret = nil }, nil, nil},
		{"no secret here", func(i int, c *Config) { c.Secret = map[int][]byte{1: []byte("s")}[i] }, ErrBadProof, []string{"same cluster secret"}},
		{"no secret there", func(i int, c *Config) { c.Secret = map[int][]byte{0: []byte("s")}[i] }, ErrBadProof, []string{"same cluster secret"}},
		{"another secret", func(i int, c *Config) { c.Secret = []byte{byte(i)} }, ErrBadProof, []string{"same cluster secret"}},
		{"other clusters", func(i int, c *Config) { c.ClusterID = func() string { return string(rune('x' + i)) } }, ErrOtherCluster, []string{"another cluster", `\"x\"`, `\"y\"`}},
		{"no cluster here", func(i int, c *Config) { c.ClusterID = func() string { return []string{"", "y"}[i] } }, nil, nil},
		{"no cluster there", func(i int, c *Config) { c.ClusterID = func() string { return []string{"x", ""}[i] } }, nil, nil},
		{"the same node ID", func(_ int, c *Config) { c.NodeID = nodeID(0) }, ErrSameNode, nil},
		{"a stranger with the same ID", func(i int, c *Config) { c.NodeID, c.Secret = nodeID(0), []byte{byte(i)} }, ErrBadProof, nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			n := newNet(t, 2, tc.edit)
			a, b := n.nodes[0], n.nodes[1]
			h, err := a.Hello(context.Background(), b.Addr().String())
			if !errors.Is(err, tc.want) {
				t.Fatalf("got %v, want %v", err, tc.want)
			}
			if tc.want == nil {
				if want := (HelloInfo{NodeID: b.id, ClusterID: b.cfg.ClusterID(), Version: "v-test", Levels: level.Spoken, Run: b.shaker.run}); h != want {
					t.Errorf("got %+v, want %+v", h, want)
				}
				connect(t, a, b)
				return
			}
			for _, text := range tc.logs {
				eventually(t, "logged: "+text, func() bool { return strings.Contains(b.logs.String(), text) })
			}
			if a.cfg.NodeID == b.cfg.NodeID {
				return // a node with this node's own ID is never dialled by ID
			}
			if r := wait(t, "answer", send(a.Peers, b.id, writeCall(1, "X"))); r.Err != call.ErrNotSent {
				t.Errorf("a call: %v", r.Err)
			}
			for _, text := range tc.logs { // on both sides
				eventually(t, "logged here: "+text, func() bool { return strings.Contains(a.logs.String(), text) })
			}
		})
	}
}

// TestChangeOfSecret connects nodes that are at different steps of a change of the secret.
func TestChangeOfSecret(t *testing.T) {
	type secrets [2]string
	steps := []secrets{{"old"}, {"old", "new"}, {"new", "old"}, {"new"}}
	for i, here := range steps {
		for j, there := range steps {
			t.Run(fmt.Sprint(here, there), func(t *testing.T) {
				n := newNet(t, 2, func(_ int, c *Config) { c.Secret = []byte("before all steps") })
				a, b := n.nodes[0], n.nodes[1]
				a.SetSecrets([]byte(here[0]), []byte(here[1]))
				b.SetSecrets([]byte(there[0]), []byte(there[1]))
				want := error(nil)
				if here[0] != there[0] && here[0] != there[1] {
					want = ErrBadProof
				}
				if (i-j)*(i-j) <= 1 && want != nil {
					t.Error("two steps that follow each other do not fit")
				}
				if _, err := a.Hello(context.Background(), b.Addr().String()); !errors.Is(err, want) {
					t.Errorf("got %v, want %v", err, want)
				}
			})
		}
	}
}

// Without a second secret, a proof with an empty key is refused.
func TestNoEmptyKey(t *testing.T) {
	s := &shaker{}
	for _, second := range [][]byte{nil, {}, []byte("second")} {
		s.setSecrets([]byte("first"), second)
		if _, answer := s.answer(proof(nil, labelDialler, nil, nil, nil), nil, nil, nil); answer != nil {
			t.Errorf("an empty key is accepted beside the second secret %q", second)
		}
	}
}

func TestListenNeedsSecret(t *testing.T) {
	cfg := Config{NodeID: nodeID(0), ClusterID: func() string { return "" }, Resolve: func(string) (string, bool) { return "", false }, Handler: &testHandler{}}
	for addr, ok := range map[string]bool{"127.0.0.1:0": true, "127.9.9.9:0": true, "localhost:0": true, "0.0.0.0:0": false, ":0": false, "192.0.2.1:0": false} {
		cfg.ListenAddr = addr
		p, err := Listen(cfg)
		if err == nil {
			p.Close()
		}
		if ok != (err == nil) || !ok && !errors.Is(err, ErrNoSecret) {
			t.Errorf("%s: %v", addr, err)
		}
	}
	cfg.ListenAddr, cfg.Secret = "0.0.0.0:0", []byte("s")
	p, err := Listen(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Listen(Config{NodeID: nodeID(0), ClusterID: cfg.ClusterID, Resolve: cfg.Resolve, Handler: cfg.Handler, ListenAddr: p.Addr().String(), Secret: cfg.Secret}); err == nil {
		t.Error("a port in use was listened on")
	}
	p.Close()
}

// A node that answers at the address of another node is not taken for that node.
func TestWrongNode(t *testing.T) {
	n := newNet(t, 3, nil)
	a, b, c := n.nodes[0], n.nodes[1], n.nodes[2]
	n.setAddr(b.id, c.Addr().String())
	a.Connect(b.id)
	eventually(t, "refused", func() bool { return strings.Contains(a.logs.String(), ErrWrongNode.Error()) })
	if a.Connected(b.id) || c.Connected(a.id) {
		t.Error("connected")
	}
	n.setAddr(b.id, b.Addr().String())
	connect(t, a, b)
}

// rawHello returns the hello of node z, as a correct dialler sends it, and its shaker.
func rawHello(p purpose, target string) ([]byte, *shaker) {
	s := &shaker{node: nodeID(25), cluster: func() string { return "cluster-1" }, address: func() string { return "" },
		timeout: 5 * time.Second}
	s.setSecrets([]byte("open sesame"), nil)
	g := s.self(uint8(p))
	g.target = target
	return appendGreeting(nil, g, true), s
}

// dialRaw dials n as far as the handshake, with TLS if n uses it.
func dialRaw(t *testing.T, n *testNode) net.Conn {
	t.Helper()
	nc, err := net.Dial("tcp", n.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { nc.Close() })
	if n.cfg.TLS != nil {
		nc = secure.Client(nc, n.cfg.TLS.Client())
	}
	if err := nc.SetDeadline(time.Now().Add(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	return nc
}

// refusedWith reads the accepter's last message and returns the refusal in it.
func refusedWith(t *testing.T, nc net.Conn) error {
	t.Helper()
	m, err := readMessage(nc)
	if err != nil {
		return err
	}
	if len(m) != 1 {
		t.Fatalf("the accepter proved itself: %x", m)
	}
	return verdicts[m[0]]
}

// beginHandshake dials a as node z, sends a hello and reads the challenge.
func beginHandshake(t *testing.T, a *testNode) (nc net.Conn, hello, challenge, channel []byte, s *shaker) {
	t.Helper()
	nc = dialRaw(t, a)
	channel, err := channelOf(nc)
	if err != nil {
		t.Fatal(err)
	}
	hello, s = rawHello(purposePeer, a.id)
	if err := writeMessage(nc, hello); err != nil {
		t.Fatal(err)
	}
	if challenge, err = readMessage(nc); err != nil {
		t.Fatal(err)
	}
	return nc, hello, challenge, channel, s
}

// TestForgedProofs first makes a good connection, and then replays its proof and sends
// others that are wrong in one point.
func TestForgedProofs(t *testing.T) {
	n := newNet(t, 1, func(_ int, c *Config) { c.NodeID = nodeID(25) + "z" })
	a := n.nodes[0]
	nc, hello, challenge, channel, s := beginHandshake(t, a)
	good := proof(s.key(), labelDialler, hello, challenge, channel)
	if err := writeMessage(nc, good); err != nil {
		t.Fatal(err)
	}
	m, err := readMessage(nc)
	if err != nil || m[0] != 0 || !bytes.Equal(m[1:], proof(s.key(), labelAccepter, hello, challenge, channel)) {
		t.Fatalf("got %x, %v", m, err)
	}
	nc.Close()
	eventually(t, "disconnected", func() bool { return !a.Connected(nodeID(25)) })

	t.Run("replayed", func(t *testing.T) {
		nc := dialRaw(t, a)
		_ = writeMessage(nc, hello)
		if _, err := readMessage(nc); err != nil {
			t.Fatal(err)
		}
		_ = writeMessage(nc, good)
		if err := refusedWith(t, nc); err != ErrBadProof {
			t.Errorf("got %v", err)
		}
	})
	for _, tc := range []struct {
		name  string
		proof func(key, hello, challenge, channel []byte) []byte
	}{
		{"reflected", func(key, hello, challenge, channel []byte) []byte {
			return proof(key, labelAccepter, hello, challenge, channel)
		}},
		{"for another purpose", func(key, hello, challenge, channel []byte) []byte {
			other := bytes.Clone(hello)
			other[len(magic)+2] = byte(purposeBulk)
			return proof(key, labelDialler, other, challenge, channel)
		}},
		{"empty", func(_, _, _, _ []byte) []byte { return nil }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			nc, hello, challenge, channel, s := beginHandshake(t, a)
			_ = writeMessage(nc, tc.proof(s.key(), hello, challenge, channel))
			if err := refusedWith(t, nc); err != ErrBadProof {
				t.Errorf("got %v", err)
			}
		})
	}
	t.Run("frames before the proof", func(t *testing.T) {
		nc, _, _, _, _ := beginHandshake(t, a)
		_, _ = nc.Write(appendHead(nil, typePing, 0, 0, 0)) // the frame has not the length of a proof
		if err := refusedWith(t, nc); err == nil {
			t.Error("the frame was accepted")
		}
	})
	if a.Connected(nodeID(25)) {
		t.Error("a forger is connected")
	}
}

// TestLaterGreeting reads the greeting of a later version that serves this one's level too. It has
// further fields at its end.
func TestLaterGreeting(t *testing.T) {
	b, _ := rawHello(purposePeer, nodeID(1))
	b[len(magic)+1] = 9
	g, err := parseGreeting(append(b, "and more"...), true)
	if err != nil || g.target != nodeID(1) || g.levels.Max != 9 {
		t.Errorf("%+v, %v", g, err)
	}
}

func TestRefusedGreetings(t *testing.T) {
	n := newNet(t, 1, nil)
	a := n.nodes[0]
	change := func(f func(b []byte) []byte) []byte {
		h, _ := rawHello(purposePeer, a.id)
		return f(h)
	}
	for _, tc := range []struct {
		name    string
		hello   []byte
		verdict error // nil if the connection is closed without an answer
	}{
		{"no level in common", change(func(b []byte) []byte { b[len(magic)], b[len(magic)+1] = 8, 9; return append(b, "and more"...) }), ErrVersion},
		{"release 1.1", change(func(b []byte) []byte { b[len(magic)], b[len(magic)+1] = 2, 5; return b }), ErrVersion},
		{"no purpose", change(func(b []byte) []byte { b[len(magic)+2] = 0; return b }), ErrHandshake},
		{"purpose 5", change(func(b []byte) []byte { b[len(magic)+2] = 5; return b }), ErrHandshake},
		{"another target", change(func([]byte) []byte { b, _ := rawHello(purposePeer, nodeID(3)); return b }), ErrWrongNode},
		{"no target", change(func([]byte) []byte { b, _ := rawHello(purposePeer, ""); return b }), ErrWrongNode},
		{"other magic", change(func(b []byte) []byte { b[0] ^= 1; return b }), nil},
		{"cut short", change(func(b []byte) []byte { return b[:20] }), nil},
		{"too long", change(func(b []byte) []byte { return append(b, 0) }), nil},
		{"empty", nil, nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			nc := dialRaw(t, a)
			_ = writeMessage(nc, tc.hello)
			m, err := readMessage(nc)
			if tc.verdict == nil {
				if err == nil {
					t.Fatalf("answered %q", m)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if g, err := parseGreeting(m, false); err != nil || verdicts[g.code] != tc.verdict {
				t.Errorf("got %+v, %v", g, err)
			}
			if _, err := nc.Read(make([]byte, 1)); err != io.EOF {
				t.Errorf("not closed: %v", err)
			}
		})
	}
}

// A node with a higher ID that dials is refused, although its proof is good.
func TestWrongDirection(t *testing.T) {
	a := newNet(t, 1, nil).nodes[0]
	nc, hello, challenge, channel, s := beginHandshake(t, a) // as z, which is higher than a
	_ = writeMessage(nc, proof(s.key(), labelDialler, hello, challenge, channel))
	if err := refusedWith(t, nc); err != ErrDirection {
		t.Errorf("got %v", err)
	}
}

// Bytes of another protocol get no answer.
func TestOtherProtocols(t *testing.T) {
	a := newNet(t, 1, nil).nodes[0]
	for _, garbage := range []string{"GET / HTTP/1.1\r\n\r\n", "*1\r\n$4\r\nPING\r\n", "\xff\xff\xff\xff", "\x00\x00"} {
		nc := dialRaw(t, a)
		_, _ = nc.Write([]byte(garbage))
		if m, err := io.ReadAll(nc); len(m) != 0 {
			t.Errorf("%q was answered %q, %v", garbage, m, err)
		}
	}
}

// Slow and silent connections are cut, and other connections are accepted meanwhile.
func TestSlowloris(t *testing.T) {
	n := newNet(t, 2, func(_ int, c *Config) { c.Limits.HandshakeTimeout, c.Limits.Handshakes = 300*time.Millisecond, 8 })
	a, b := n.nodes[0], n.nodes[1]
	began := time.Now()
	var conns []net.Conn
	for i := range 40 {
		nc := dialRaw(t, b)
		if i%2 == 0 {
			go func() { // sends one byte at a time
				h, _ := rawHello(purposePeer, b.id)
				for _, c := range append([]byte{0, byte(len(h))}, h...) {
					if _, err := nc.Write([]byte{c}); err != nil {
						return
					}
					time.Sleep(20 * time.Millisecond)
				}
			}()
		}
		conns = append(conns, nc)
	}
	eventually(t, "some refused for their number", func() bool { return strings.Contains(b.logs.String(), "too many peer connections") })
	for _, nc := range conns {
		if m, _ := io.ReadAll(nc); len(m) > 0 {
			t.Errorf("answered %x", m)
		}
	}
	if d := time.Since(began); d > 5*time.Second {
		t.Errorf("the connections were kept for %v", d)
	}
	connect(t, a, b)
	b.mu.Lock()
	defer b.mu.Unlock()
	if n := b.unproved.Len(); n != 0 {
		t.Errorf("%d connections are still counted", n)
	}
}

// When a node learns that it is in another cluster, its connections end.
func TestClusterIDComesLater(t *testing.T) {
	var later atomic.Value
	later.Store("")
	n := newNet(t, 2, func(i int, c *Config) {
		c.Limits.PingEvery = 20 * time.Millisecond
		if i == 0 {
			c.ClusterID = func() string { return later.Load().(string) }
		}
	})
	a, b := n.nodes[0], n.nodes[1]
	connect(t, a, b)
	later.Store("cluster-2")
	eventually(t, "parted", func() bool { return !a.Connected(b.id) && !b.Connected(a.id) })
	eventually(t, "logged", func() bool {
		return strings.Contains(a.logs.String(), ErrOtherCluster.Error()) && strings.Contains(b.logs.String(), ErrOtherCluster.Error())
	})
	later.Store("cluster-1")
	connect(t, a, b)
}

func TestDeriveKey(t *testing.T) {
	// HKDF-SHA256(secret "s", no salt, info "millrace gossip"), computed by another program.
	if got, want := hex.EncodeToString(DeriveKey([]byte("s"), "gossip")), "be4187daafa185a4141f560aa6fadae108d9a4653e21072508042c7e06acb560"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if bytes.Equal(DeriveKey([]byte("s"), "gossip"), DeriveKey([]byte("s"), "peer")) {
		t.Error("two purposes, one key")
	}
}

func FuzzGreeting(f *testing.F) {
	h, _ := rawHello(purposePeer, nodeID(0))
	f.Add(h)
	f.Add(h[:30])
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, hello := range []bool{true, false} {
			g, err := parseGreeting(b, hello)
			switch {
			case err == nil:
				if got := appendGreeting(nil, &g, hello); !bytes.Equal(got, b) {
					t.Fatalf("%x came back as %x", b, got)
				}
			case !errors.Is(err, ErrHandshake) && !errors.Is(err, ErrVersion):
				t.Fatal(err)
			}
		}
	})
}
