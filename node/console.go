package node

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"

	"millrace/console"
	"millrace/internal/secure"
	"millrace/router"
)

// mountConsole serves the console under /ui/, unless it is switched off.
func (n *Node) mountConsole() {
	if n.cfg.Console != "off" {
		n.http.mux.Handle("/ui/", console.New(consoleDoor{n}))
		n.http.mux.Handle("GET /{$}", http.RedirectHandler("/ui/", http.StatusFound))
	}
}

// consoleDoor implements console.Door with connections to the router inside this process.
type consoleDoor struct{ n *Node }

// Admit lets a browser in only if a Redis client at its place could connect, so that the console is no way around TLS.
func (d consoleDoor) Admit(r *http.Request) (console.Visit, error) {
	cfg, local := &d.n.cfg, sameMachine(r)
	nc, ok := r.Context().Value(httpConn{}).(interface {
		Encrypted() bool
		Certified() bool
	})
	v := console.Visit{Encrypted: ok && nc.Encrypted(), Local: local, Open: d.n.router.Open(), ReadOnly: cfg.Console == "read-only"}
	reaches := func(addr string) bool { return addr != "" && (local || !isLoopback(addr)) }
	switch {
	case d.n.maps.Table().Version() == 0:
		return v, fmt.Errorf("this node does not know the users yet: %w", cmp.Or(d.n.Ready(), errNoCluster))
	case v.Open && !local:
		return v, errors.New("without a password, the console is for browsers on the node's own machine: start the nodes with --requirepass-file")
	case reaches(cfg.ClientAddr):
	case !reaches(cfg.ClientTLSAddr):
		return v, errors.New("this node serves clients on its own machine only, and so does its console: see --client-addr")
	case !v.Encrypted:
		return v, errors.New("clients of this node need TLS, and so does its console: use https://")
	case cfg.ClientTLS.Auth == secure.AuthYes && !nc.Certified():
		return v, errors.New("clients of this node need a certificate, and so does its console: see --http-tls-auth-clients")
	}
	return v, nil
}

func (d consoleDoor) guest(user, stamp string) router.Guest {
	return router.Guest{User: user, Stamp: stamp, ReadOnly: d.n.cfg.Console == "read-only"}
}

func (d consoleDoor) Dial(from netip.AddrPort, user, stamp string) (net.Conn, error) {
	return d.n.router.Connect(from, d.guest(user, stamp))
}

func (d consoleDoor) May(user string, command []string) bool {
	return d.n.router.May(d.guest(user, ""), words(command))
}

func (d consoleDoor) Stamp(user string) string { return d.n.router.Stamp(user) }
func (d consoleDoor) Key() []byte              { return *d.n.secrets.session.Load() }
