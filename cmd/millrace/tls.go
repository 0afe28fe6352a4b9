package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"strconv"
	"syscall"

	"github.com/spf13/pflag"

	"millrace/internal/base/address"
	"millrace/internal/base/input"
	"millrace/internal/base/secure"
	"millrace/internal/base/textfile"
	"millrace/node"
)

// serverTLSFlags declares the flags of a server for TLS. Those for clients have Redis's names.
func serverTLSFlags(fs *pflag.FlagSet) {
	fs.Int("port", 6379, "`port` for clients without TLS, instead of the one in --client-addr; 0: none")
	fs.Int("tls-port", 0, "`port` for clients with TLS, at the host of --client-addr; 0: none")
	fs.String("tls-cert-file", "", "PEM `file` with the certificate of this node, for all its addresses")
	fs.String("tls-key-file", "", "PEM `file` with the key of the certificate")
	fs.String("tls-ca-cert-file", "", "PEM `file` with the authorities that sign the certificates of clients and nodes, one or more")
	fs.String("tls-auth-clients", string(secure.AuthYes), "whether clients with TLS must show a certificate: no, optional or yes")
	fs.String("peer-tls", "no", "whether nodes show certificates to each other, beside the proof that they know the secret: no, optional (none is demanded) or yes")
	fs.String("peer-tls-cert-file", "", "`file` like --tls-cert-file, for other nodes alone")
	fs.String("peer-tls-key-file", "", "`file` like --tls-key-file, for other nodes alone")
	fs.String("peer-tls-ca-cert-file", "", "`file` like --tls-ca-cert-file, for other nodes alone")
	fs.String("http-tls", "optional", "whether the HTTP address speaks TLS once there is a certificate: no, optional (with and without TLS) or yes")
	fs.String("http-tls-cert-file", "", "`file` like --tls-cert-file, for the HTTP address alone")
	fs.String("http-tls-key-file", "", "`file` like --tls-key-file, for the HTTP address alone")
	fs.String("http-tls-ca-cert-file", "", "`file` like --tls-ca-cert-file, for the HTTP address alone")
	fs.String("http-tls-auth-clients", string(secure.AuthNo), "whether HTTP clients with TLS must show a certificate: no, optional or yes")
}

// loadTLS sets the ports for clients and the TLS of each listener from the flags.
func loadTLS(fs *pflag.FlagSet, c *node.Config) error {
	addDefaultPorts(c)
	if err := loadPorts(fs, c); err != nil {
		return err
	}
	c.ClientTLS.Files, c.HTTPTLS.Files = tlsFiles(fs, ""), tlsFiles(fs, "http-")
	for _, auth := range []struct {
		to   *secure.Auth
		flag string
	}{{&c.ClientTLS.Auth, "tls-auth-clients"}, {&c.HTTPTLS.Auth, "http-tls-auth-clients"}} {
		*auth.to = secure.Auth(fs.Lookup(auth.flag).Value.String())
		if err := auth.to.Check(); err != nil {
			return usageError("%s: %v", auth.flag, err)
		}
	}
	if err := loadPeerTLS(fs, &c.PeerTLS); err != nil {
		return err
	}
	return loadTLSMode(fs, "http-tls", &c.HTTPTLS)
}

// addDefaultPorts completes the addresses of c that are hosts alone. Validate reports those that are malformed.
func addDefaultPorts(c *node.Config) {
	complete := func(addr *string, preset string) {
		if full, err := address.WithPort(*addr, portOf(preset)); err == nil {
			*addr = full
		}
	}
	if on, err := input.Bool(c.HTTPAddr); err == nil && !on {
		c.HTTPAddr = "" // "off" is not meant as a host
	}
	if on, err := input.Bool(c.SentinelAddr); err == nil && !on {
		c.SentinelAddr = ""
	}
	d := node.DefaultConfig()
	complete(&c.ClientAddr, d.ClientAddr)
	complete(&c.PeerAddr, d.PeerAddr)
	complete(&c.GossipAddr, d.GossipAddr)
	complete(&c.HTTPAddr, d.HTTPAddr)
	complete(&c.SentinelAddr, ":26379") // Redis's
	for i := range c.Join {
		complete(&c.Join[i], d.GossipAddr)
	}
	c.Advertise, c.AdvertiseClient = address.Unbracket(c.Advertise), address.Unbracket(c.AdvertiseClient)
}

// portOf returns the port of a default address.
func portOf(addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return port
}

// loadPorts sets the addresses for clients from port and tls-port.
func loadPorts(fs *pflag.FlagSet, c *node.Config) error {
	host, _, err := net.SplitHostPort(c.ClientAddr)
	if err != nil {
		return nil // Validate reports it
	}
	if port, _ := fs.GetInt("port"); fs.Changed("port") {
		c.ClientAddr = ""
		if port != 0 {
			c.ClientAddr = net.JoinHostPort(host, strconv.Itoa(port))
		}
	}
	if port, _ := fs.GetInt("tls-port"); port != 0 {
		c.ClientTLSAddr = net.JoinHostPort(host, strconv.Itoa(port))
	}
	return nil
}

// tlsFiles returns the files of a listener. Those that it does not have itself are the node's.
func tlsFiles(fs *pflag.FlagSet, prefix string) secure.Files {
	file := func(flag string) string {
		return cmp.Or(fs.Lookup(prefix+flag).Value.String(), fs.Lookup(flag).Value.String())
	}
	return secure.Files{Cert: file("tls-cert-file"), Key: file("tls-key-file"), CA: file("tls-ca-cert-file")}
}

// loadPeerTLS sets the certificates between nodes. They need TLS in any case.
func loadPeerTLS(fs *pflag.FlagSet, t *node.TLS) error {
	auth := secure.Auth(fs.Lookup("peer-tls").Value.String())
	if err := auth.Check(); err != nil {
		return usageError("peer-tls: %v", err)
	}
	if auth == secure.AuthNo {
		return nil
	}
	*t = node.TLS{Files: tlsFiles(fs, "peer-"), Auth: auth}
	if !t.On() {
		return usageError("peer-tls: nodes need a certificate: set tls-cert-file and tls-key-file")
	}
	return nil
}

// loadTLSMode applies a flag with the values no, optional and yes to a listener.
func loadTLSMode(fs *pflag.FlagSet, flag string, t *node.TLS) error {
	switch mode := fs.Lookup(flag).Value.String(); mode {
	case "no":
		*t = node.TLS{}
	case "optional":
		t.Plain = true
	case "yes":
		if !t.On() {
			return usageError("%s: TLS needs a certificate: set tls-cert-file and tls-key-file", flag)
		}
	default:
		return usageError("%s: %q is not no, optional or yes", flag, mode)
	}
	return nil
}

// reloadOnHangUp makes SIGHUP read certificates and secrets again, as other servers do, instead of
// ending this one. It does nothing without such files, nor if the process has a terminal, because then
// SIGHUP says that the terminal is gone. The caller calls end when the node has stopped.
func reloadOnHangUp(n *node.Node, c node.Config) (end func()) {
	terminal, err := os.Open("/dev/tty")
	if err == nil {
		terminal.Close()
	}
	if err == nil || signal.Ignored(syscall.SIGHUP) || c.ReadSecrets == nil && !c.ClientTLS.On() && !c.PeerTLS.On() && !c.HTTPTLS.On() {
		return func() {}
	}
	signal.Ignore(syscall.SIGHUP) // main no longer gets it
	hangUp, done := make(chan os.Signal, 1), make(chan struct{})
	signal.Notify(hangUp, syscall.SIGHUP)
	go func() { // ends with end
		for {
			select {
			case <-hangUp:
				n.ReloadFiles()
			case <-done:
				return
			}
		}
	}()
	return func() { signal.Stop(hangUp); close(done) }
}

// clientTLS are the flags of commands that connect to a node. Their names are those of redis-cli.
type clientTLS struct {
	on                     bool
	cacert, cert, key, sni string
}

func (t *clientTLS) flags(fs *pflag.FlagSet) {
	fs.BoolVar(&t.on, "tls", false, "connect with TLS")
	fs.StringVar(&t.cacert, "cacert", "", "PEM `file` with the authorities that sign the certificates of nodes (default: those of this machine)")
	fs.StringVar(&t.cert, "cert", "", "PEM `file` with the certificate to show")
	fs.StringVar(&t.key, "key", "", "PEM `file` with the key of --cert")
	fs.StringVar(&t.sni, "sni", "", "`name` for which the node's certificate is valid, if it is another one than that in the address")
}

// config returns the TLS configuration for connections to nodes, or nil without --tls.
func (t *clientTLS) config() (*tls.Config, error) {
	if !t.on {
		if t.cacert != "" || t.cert != "" || t.key != "" || t.sni != "" {
			return nil, usageError("--cacert, --cert, --key and --sni need --tls")
		}
		return nil, nil
	}
	c := &tls.Config{ServerName: t.sni, MinVersion: tls.VersionTLS12}
	if t.cacert != "" {
		b, err := textfile.ReadPEM(t.cacert)
		if err != nil {
			return nil, usageError("--cacert: %v", err)
		}
		c.RootCAs = x509.NewCertPool()
		if !c.RootCAs.AppendCertsFromPEM(b) {
			return nil, usageError("--cacert: %s holds no certificate in PEM format", t.cacert)
		}
	}
	if t.cert != "" || t.key != "" {
		pair, err := t.keyPair()
		if err != nil {
			return nil, usageError("--cert with --key: %v", err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c, nil
}

// keyPair reads the certificate to show, with its key.
func (t *clientTLS) keyPair() (tls.Certificate, error) {
	if t.cert == "" || t.key == "" {
		return tls.Certificate{}, errors.New("one needs the other")
	}
	cert, certErr := textfile.ReadPEM(t.cert)
	key, keyErr := textfile.ReadPEM(t.key)
	if err := cmp.Or(certErr, keyErr); err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// tlsHint adds the remedy to an error of a connection, if its reason is TLS.
func tlsHint(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return fmt.Errorf("%w; name the authority's file with --cacert", err)
	}
	if _, ok := errors.AsType[x509.HostnameError](err); ok {
		return fmt.Errorf("%w; name one of these with --sni", err)
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "handshake" && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("%w; the port does not speak TLS, or the node hangs", err)
	}
	return err
}
