package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strconv"

	"millrace/internal/base/secure"
	"millrace/node/internal/console"
	"millrace/node/internal/health"
	"millrace/node/internal/httpserver"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/members"
	"millrace/node/internal/shardclient"
	"millrace/router"
)

// consoleDoor implements console.Door with connections to the router inside this process.
type consoleDoor struct {
	cfg         *Config
	router      *router.Router
	members     *members.Roster
	health      *health.Checker
	credentials *credentials
	shards      *shardclient.Client
}

// Admit lets a browser in only if a Redis client at its place could connect, so that the console is no way around TLS.
func (d consoleDoor) Admit(r *http.Request) (console.Visit, error) {
	cfg, local := d.cfg, httpserver.SameMachine(r)
	v := console.Visit{Encrypted: httpserver.Encrypted(r), Local: local, Open: d.router.Open(), ReadOnly: cfg.Console == "read-only"}
	reaches := func(addr string) bool { return addr != "" && (local || !isLoopback(addr)) }
	knowsUsers := d.members.Table().Version() > 0
	switch {
	case !knowsUsers && !httpserver.LocalClient(r): // the reason can name other nodes
		return v, errors.New("this node does not know the users yet")
	case !knowsUsers:
		return v, fmt.Errorf("this node does not know the users yet: %w", cmp.Or(d.health.Ready(), members.ErrNoCluster))
	case v.Open && !httpserver.LocalClient(r):
		return v, errors.New("without a password, the console is for browsers on the node's own machine, without a proxy: start the nodes with --requirepass-file")
	case reaches(cfg.ClientAddr):
	case !reaches(cfg.ClientTLSAddr):
		return v, errors.New("this node serves clients on its own machine only, and so does its console: see --client-addr")
	case !v.Encrypted:
		return v, errors.New("clients of this node need TLS, and so does its console: use https://")
	case cfg.ClientTLS.Auth == secure.AuthYes && !httpserver.Certified(r):
		return v, errors.New("clients of this node need a certificate, and so does its console: see --http-tls-auth-clients")
	}
	return v, nil
}

func (d consoleDoor) guest(user, stamp string) router.Guest {
	return router.Guest{User: user, Stamp: stamp, ReadOnly: d.cfg.Console == "read-only"}
}

func (d consoleDoor) Dial(from netip.AddrPort, user, stamp string) (net.Conn, error) {
	return d.router.Connect(from, d.guest(user, stamp))
}

func (d consoleDoor) May(user string, command []string) bool {
	return d.router.May(d.guest(user, ""), leadercall.Words(command))
}

func (d consoleDoor) MayUseDatabaseZero(user string) bool { return d.router.MayUseDatabaseZero(user) }

func (d consoleDoor) End(ctx context.Context, beganUS int64) error {
	return d.shards.ChangeMap(ctx, "SESSION.END", strconv.FormatInt(beganUS, 10))
}

func (d consoleDoor) Ended(beganUS int64) bool {
	return d.members.Table().Map().EndedSessions.Has(uint64(beganUS))
}

func (d consoleDoor) Stamp(user string) string { return d.router.Stamp(user) }
func (d consoleDoor) Key() []byte              { return *d.credentials.session.Load() }
