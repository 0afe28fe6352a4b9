package peer

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/secure"
	"millrace/internal/protocol/call"
)

// certified returns the TLS of a node with a certificate of a.
func certified(t *testing.T, a *secure.Authority, valid time.Duration, auth secure.Auth) *secure.Nodes {
	t.Helper()
	dir := t.TempDir()
	f := secure.Files{Cert: filepath.Join(dir, "cert"), Key: filepath.Join(dir, "key"), CA: filepath.Join(dir, "ca")}
	if err := a.Write(f, "node", valid); err != nil {
		t.Fatal(err)
	}
	store, err := secure.Open(f, true)
	if err != nil {
		t.Fatal(err)
	}
	return nodesTLS(t, store, auth)
}

func nodesTLS(t *testing.T, store *secure.Store, auth secure.Auth) *secure.Nodes {
	t.Helper()
	n, err := secure.NewNodes(store, auth)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// TestCertificates connects two nodes whose certificates and demands differ.
func TestCertificates(t *testing.T) {
	ours, others := newAuthority(t), newAuthority(t)
	none := func() *secure.Nodes { return nil }
	with := func(a *secure.Authority, valid time.Duration, auth secure.Auth) func() *secure.Nodes {
		return func() *secure.Nodes { return certified(t, a, valid, auth) }
	}
	for _, tc := range []struct {
		name   string
		a, b   func() *secure.Nodes
		reason string // in a log; empty if they connect
	}{
		{"both", with(ours, time.Hour, secure.AuthYes), with(ours, time.Hour, secure.AuthYes), ""},
		{"the dialler has none", none, with(ours, time.Hour, secure.AuthYes), "it shows no certificate"},
		{"the accepter has none", with(ours, time.Hour, secure.AuthYes), none, "it shows no certificate"},
		{"one is optional", none, with(ours, time.Hour, secure.AuthOptional), ""},
		{"one is not looked at", with(others, time.Hour, secure.AuthNo), with(ours, time.Hour, secure.AuthNo), ""},
		{"the dialler's expired", with(ours, -time.Minute, secure.AuthOptional), with(ours, time.Hour, secure.AuthOptional), "has expired"},
		{"the accepter's is another authority's", with(ours, time.Hour, secure.AuthOptional), with(others, time.Hour, secure.AuthNo), "not trusted"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			n := newNet(t, 2, func(i int, c *Config) { c.TLS = []func() *secure.Nodes{tc.a, tc.b}[i]() })
			a, b := n.nodes[0], n.nodes[1]
			if tc.reason == "" {
				connect(t, a, b)
				return
			}
			if _, err := a.Hello(context.Background(), b.Addr().String()); !errors.Is(err, ErrTLS) {
				t.Errorf("hello: %v", err)
			}
			eventually(t, "logged: "+tc.reason, func() bool {
				a.Connect(b.id)
				return strings.Contains(a.logs.String()+b.logs.String(), tc.reason)
			})
			if a.Connected(b.id) || b.Connected(a.id) {
				t.Error("connected")
			}
		})
	}
}

func newAuthority(t *testing.T) *secure.Authority {
	t.Helper()
	a, err := secure.NewAuthority("test", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// TestRelay puts a third party between two nodes. It has two TLS sessions, so a proof that was
// made in one is not valid in the other.
func TestRelay(t *testing.T) {
	n := newNet(t, 2, nil)
	a, b := n.nodes[0], n.nodes[1]
	relay := nodesTLS(t, nil, secure.AuthNo)
	ln, err := tls.Listen("tcp", "127.0.0.1:0", relay.Server())
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	go func() {
		in, err := ln.Accept()
		if err != nil {
			return
		}
		defer in.Close()
		out, err := tls.Dial("tcp", b.Addr().String(), relay.Client())
		if err != nil {
			return
		}
		defer out.Close()
		go func() { _, _ = io.Copy(out, in); out.Close() }()
		_, _ = io.Copy(in, out)
	}()
	if _, err := a.Hello(context.Background(), ln.Addr().String()); !errors.Is(err, ErrBadProof) {
		t.Errorf("through a relay: %v", err)
	}
}

// TestAlteredBytes changes one bit of a call on its way. The connection ends and the call is
// not carried out.
func TestAlteredBytes(t *testing.T) {
	n := newNet(t, 2, nil)
	a, b := n.nodes[0], n.nodes[1]
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	payload := bytes.Repeat([]byte("x"), 50_000)
	go func() {
		for {
			in, err := ln.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", b.Addr().String())
			if err != nil {
				in.Close()
				return
			}
			go func() { _, _ = io.Copy(in, out); in.Close() }()
			go func() { _, _ = io.Copy(out, &flipper{in, 20_000}); out.Close() }()
		}
	}()
	n.setAddr(b.id, ln.Addr().String())
	connect(t, a, b)
	b.handler.onSubmit(func(*call.Call) { t.Error("an altered call was carried out") })
	if r := wait(t, "answer", send(a.Peers, b.id, writeCall(1, string(payload)))); !errors.Is(r.Err, call.ErrInDoubt) {
		t.Errorf("the call: %v", r.Err)
	}
	// TLS alerts a before b sees the error. If a connects again in between, only a logs the cause.
	eventually(t, "logged", func() bool { return strings.Contains(a.logs.String()+b.logs.String(), "bad record MAC") })
}

// flipper changes one bit of a stream, after a number of bytes.
type flipper struct {
	r    io.Reader
	left int
}

func (f *flipper) Read(b []byte) (int, error) {
	n, err := f.r.Read(b)
	if f.left >= 0 && f.left < n {
		b[f.left] ^= 1
	}
	f.left -= n
	return n, err
}
