package clients

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"path/filepath"
	"testing"
	"time"

	"millrace/internal/base/secure"
	"millrace/test/cluster"
)

// tlsClients are the tests that run once more over TLS. Each client shows a certificate and checks
// that of the node.
var tlsClients = []clientTest{
	{"go-redis/plain", "", goRedisPlain(3)},
	{"go-redis/cluster", "", goRedisCluster},
	{"redis-py/plain", systemPython, redisPy("plain")},
	{"redis-py/cluster", systemPython, redisPy("cluster")},
	{"phpredis", "php", phpRedis},
	{"redis-cli/commands", "redis-cli", cliCommands},
	{"redis-cli/cluster", "redis-cli", cliCluster},
}

// certificates are the files that the nodes and the clients of a test share. Programs find them in
// the directory that the environment variable TLS_DIR names.
type certificates struct {
	dir    string
	files  secure.Files
	client *tls.Config
}

func newCertificates(t *testing.T) *certificates {
	t.Helper()
	dir := t.TempDir()
	c := &certificates{dir: dir, files: secure.Files{
		Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem"), CA: filepath.Join(dir, "ca.pem"),
	}}
	a, err := secure.NewAuthority("test", 24*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if err := a.Write(c.files, "node", 24*time.Hour, "127.0.0.1"); err != nil {
		t.Fatal(err)
	}
	pair, err := tls.LoadX509KeyPair(c.files.Cert, c.files.Key)
	if err != nil {
		t.Fatal(err)
	}
	c.client = &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	c.client.RootCAs.AppendCertsFromPEM(a.PEM())
	return c
}

// TestTLSClients runs clients over TLS. The nodes refuse clients without a certificate.
func TestTLSClients(t *testing.T) {
	certs := newCertificates(t)
	c := cluster.Start(t, cluster.Options{Hosts: func(int) cluster.Host {
		return cluster.Host{Args: []string{
			"--tls-port", freePort(t), "--tls-cert-file", certs.files.Cert, "--tls-key-file", certs.files.Key, "--tls-ca-cert-file", certs.files.CA,
		}}
	}})
	t.Setenv("TLS_DIR", certs.dir)
	runClients(t, c, tlsClients, certs)
}

// freePort returns a port of loopback on which nobody listens now.
func freePort(t *testing.T) string {
	t.Helper()
	port, err := cluster.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	return port
}

// useTLS replaces the addresses of the site by those for TLS.
func (s *site) useTLS() {
	for i, addr := range s.addrs {
		for _, n := range s.cluster.Nodes {
			if n.Addr.Client == addr {
				s.addrs[i] = n.Addr.ClientTLS
			}
		}
	}
}

// dialer returns a dialer that connects to the first node that accepts, with TLS if the site has
// certificates.
func (s *site) dialer() func(ctx context.Context, network, addr string) (net.Conn, error) {
	dial := dialAny(s.addrs)
	if s.certs == nil {
		return dial
	}
	conf := s.certs.client.Clone()
	conf.ServerName = "127.0.0.1"
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		nc, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return tls.Client(nc, conf), nil
	}
}

// toolArgs returns the arguments with which a tool of Redis connects to a host and port.
func (s *site) toolArgs(host, port string) []string {
	args := []string{"-h", host, "-p", port}
	if s.certs != nil {
		f := s.certs.files
		args = append(args, "--tls", "--cacert", f.CA, "--cert", f.Cert, "--key", f.Key)
	}
	return args
}
