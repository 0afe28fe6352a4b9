package node

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"millrace/admin"
	"millrace/internal/base/secure"
)

// TLS configures the TLS of one listener.
type TLS struct {
	// Files are the certificate, its key and the trusted authorities. Without a certificate,
	// the listener does not speak TLS.
	Files secure.Files
	// Auth tells whether the other side must show a certificate.
	Auth secure.Auth
	// Plain serves connections without TLS at the same address, while clients change over.
	Plain bool
}

// On reports whether there is a certificate.
func (t TLS) On() bool { return t.Files.Cert != "" }

// check returns an error for settings that contradict each other. prefix is that of the names
// of the settings: "", "peer-" or "http-".
func (t TLS) check(prefix string) error {
	switch f := t.Files; {
	case !t.On() && f.Key != "":
		return badSetting(prefix+"tls-key-file", "a key needs its certificate, %stls-cert-file", prefix)
	case !t.On():
		return nil
	case f.Key == "":
		return badSetting(prefix+"tls-cert-file", "a certificate needs its key, %stls-key-file", prefix)
	case f.CA == "" && t.Auth != secure.AuthNo:
		return badSetting(prefix+"tls-ca-cert-file", "the authority is needed to check the certificates of the other side")
	}
	return nil
}

// checkTLS checks the settings of all listeners for TLS.
func (c Config) checkTLS() error {
	switch {
	case c.ClientAddr == "" && c.ClientTLSAddr == "":
		return badSetting("client-addr", "clients need an address: set port or tls-port")
	case c.ClientTLSAddr != "" && !c.ClientTLS.On():
		return badSetting("tls-port", "TLS needs a certificate: set tls-cert-file and tls-key-file")
	}
	if err := c.ClientTLS.check(""); err != nil && c.ClientTLSAddr != "" {
		return err
	}
	if err := c.PeerTLS.check("peer-"); err != nil {
		return err
	}
	return c.HTTPTLS.check("http-")
}

// certificates holds the certificates of this node's listeners.
type certificates struct {
	log    *slog.Logger
	stores []*secure.Store          // one for each set of files, which listeners may share
	of     map[string]*secure.Store // by listener: client, peer or http; absent without a certificate
	// refusals counts the failed handshakes of clients. Those of nodes are counted by package peer.
	refusals struct{ client, http atomic.Uint64 }
}

// open reads the files of all listeners.
func (c *certificates) open(cfg *Config, log *slog.Logger) error {
	c.log, c.of = log, map[string]*secure.Store{}
	byFiles := map[secure.Files]*secure.Store{}
	for _, l := range []struct {
		name string
		tls  TLS
		addr string
	}{
		{"peer", cfg.PeerTLS, cfg.PeerAddr}, // first, because it demands most of a certificate
		{"client", cfg.ClientTLS, cfg.ClientTLSAddr}, {"http", cfg.HTTPTLS, cfg.HTTPAddr},
	} {
		if !l.tls.On() || l.addr == "" {
			continue
		}
		s := byFiles[l.tls.Files]
		if s == nil {
			var err error
			if s, err = secure.Open(l.tls.Files, l.name == "peer"); err != nil {
				return fmt.Errorf("%w: certificate: %w", ErrConfig, err)
			}
			byFiles[l.tls.Files] = s
			c.stores = append(c.stores, s)
		}
		c.of[l.name] = s
	}
	return nil
}

// refresh reads the files of the certificates again. With insist it also reports broken files
// that it has reported before.
func (c *certificates) refresh(insist bool) {
	for _, s := range c.stores {
		changed, err := s.Refresh(insist)
		switch {
		case err != nil:
			c.log.Warn("a new certificate cannot be used, so the one before stays in use", "error", err, "expires", s.Material().Expires)
		case changed:
			c.log.Info("a new certificate is in use", "file", s.Files().Cert, "expires", s.Material().Expires)
		}
	}
}

// expiries returns when the certificate of each listener expires.
func (c *certificates) expiries() (ends []time.Time) {
	for _, s := range c.of {
		ends = append(ends, s.Material().Expires)
	}
	return ends
}

// asClient returns the TLS with which this node connects to the port for clients of another cluster.
func (c *certificates) asClient(host string) *tls.Config { return c.of["client"].AsClient(host) }

// betweenNodes returns the TLS of the connections to other nodes, or nil if this node has no
// certificate for them.
func (c *certificates) betweenNodes(t TLS) (*secure.Nodes, error) {
	if c.of["peer"] == nil {
		return nil, nil
	}
	return secure.NewNodes(c.of["peer"], t.Auth)
}

// refused returns a function that counts and logs the refusal of a connection to a listener.
// The logger counts repeated messages.
func (c *certificates) refused(listener string, count *atomic.Uint64) func(net.Addr, error) {
	return func(remote net.Addr, err error) {
		count.Add(1)
		c.log.Warn("a TLS connection was refused", "listener", listener, "remote", remote.String(), "reason", secure.Reason(err))
	}
}

// handshakeTimeout is the longest time that a client may take for the handshake.
const handshakeTimeout = 5 * time.Second

// clientRefusal is the answer to a Redis client without TLS at the port for TLS.
const clientRefusal = "-" + admin.NeedsTLS + "\r\n"

// listenClients adds TLS to a listener for clients. With plain, it serves clients without TLS too.
func (c *certificates) listenClients(ln net.Listener, t TLS, plain bool) net.Listener {
	return &secure.Listener{
		Listener: ln, Config: c.of["client"].Server(t.Auth, tls.VersionTLS12), Plain: plain, Refusal: clientRefusal,
		Timeout: handshakeTimeout, Refused: c.refused("client", &c.refusals.client),
	}
}

// httpRefusal is the answer to a request without TLS at an address that is for TLS only.
const httpRefusal = "HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\nThis address speaks TLS only: use https://\n"

// listenHTTP adds TLS to the listener for HTTP, if t says so.
func (c *certificates) listenHTTP(ln net.Listener, t TLS) net.Listener {
	s := c.of["http"]
	if s == nil {
		return ln
	}
	return &secure.Listener{
		Listener: ln, Config: s.Server(t.Auth, tls.VersionTLS12), Plain: t.Plain, Refusal: httpRefusal,
		Timeout: handshakeTimeout, Refused: c.refused("http", &c.refusals.http),
	}
}

// problems describes the certificates that have ended, and warnings those that end soon.
func (c *certificates) problems(now time.Time) (problems, warnings []string) {
	for _, s := range c.stores {
		m := s.Material()
		ending := m.Ending(now)
		if ending == nil {
			continue
		}
		what := "the certificate in " + s.Files().Cert
		if !m.IsOwn(ending) {
			what = fmt.Sprintf("the authority %q, which %s needs,", ending.Subject, what)
		}
		left, on := ending.NotAfter.Sub(now), ending.NotAfter.UTC().Format(time.DateTime)
		if left <= 0 {
			problems = append(problems, fmt.Sprintf("%s has expired on %s", what, on))
		} else {
			warnings = append(warnings, fmt.Sprintf("%s expires in %s, on %s", what, days(left), on))
		}
	}
	return problems, warnings
}

// days returns d in days, or in hours if it is less than two days.
func days(d time.Duration) string {
	if d < 48*time.Hour {
		return fmt.Sprintf("%d hours", int(d.Hours()))
	}
	return fmt.Sprintf("%d days", int(d.Hours()/24))
}
