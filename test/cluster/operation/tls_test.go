package operation

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/internal/base/secure"
	"millrace/test/cluster"
)

// TestTurnOnTLS changes a cluster that clients use without TLS into one whose clients and nodes
// show certificates, node by node, and then replaces the authority. No acknowledged write is lost.
func TestTurnOnTLS(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	s := newTLSSite(t)
	c := cluster.Start(t, cluster.Options{Shards: 3, Args: []string{"--cluster-secret-file", s.put("secret", []byte("a secret of a test"))}})
	var plain, secured []string
	for _, n := range c.Nodes {
		n.StartWith(ownSession)
		plain = append(plain, n.Addr.Client)
	}
	before := cluster.StartLoad("plain", 6, plain...)
	for _, n := range c.Nodes {
		n.SetArgs(append(s.args(), "--peer-tls", "optional", "--tls-port", cluster.MustFreePort(t))...)
		cluster.RestartInOrder(c, n)
		secured = append(secured, n.Addr.ClientTLS)
	}
	after := cluster.StartLoadOf(s.client, "tls", 6, secured...)
	for _, n := range c.Nodes { // every node has a certificate now, so each may demand those of others
		n.AddArgs("--peer-tls", "yes")
		cluster.RestartInOrder(c, n)
	}

	first, second := s.authority, newAuthority(t)
	s.put("ca", append(first.PEM(), second.PEM()...))
	s.reload(c)
	s.authority = second
	s.issue()
	s.reload(c)
	s.put("ca", second.PEM())
	s.reload(c)
	cluster.RestartInOrder(c, c.Nodes[0]) // its new connections use the new authority
	before.End(t, c)
	after.End(t, c)

	last := c.Nodes[2]
	last.AddArgs("--port", "0")
	addr := last.Addr
	cluster.RestartInOrder(c, last)
	cl := s.client(addr.ClientTLS)
	defer cl.Close()
	if n, err := cl.XLen(context.Background(), "plain-0").Result(); err != nil || n == 0 {
		t.Errorf("with TLS: %d, %v", n, err)
	}
	for _, cmd := range [][]string{
		{"status", "--wait", "--addr", addr.ClientTLS}, {"bench", "--addr", addr.ClientTLS, "--count", "100", "--clients", "2"},
	} {
		cmd = append(cmd, "--tls", "--cacert", s.path("ca"), "--cert", s.path("cert"), "--key", s.path("key"))
		if code, out := cluster.Exec(t, cmd...); code != 0 {
			t.Errorf("%s: exit code %d\n%s", cmd[0], code, out)
		}
	}
	if nc, err := net.Dial("tcp", addr.Client); err == nil {
		nc.Close()
		t.Error("the port without TLS is still open")
	}
}

// ownSession starts a process without a terminal, so that SIGHUP does not say that one is gone.
func ownSession(cmd *exec.Cmd) error {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd.Start()
}

// tlsSite has the certificate that the nodes of a test share.
type tlsSite struct {
	t         *testing.T
	dir       string
	authority *secure.Authority
	reloads   int
}

func newAuthority(t *testing.T) *secure.Authority {
	t.Helper()
	a, err := secure.NewAuthority("test", 1000*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func newTLSSite(t *testing.T) *tlsSite {
	t.Helper()
	s := &tlsSite{t: t, dir: t.TempDir(), authority: newAuthority(t)}
	s.put("ca", s.authority.PEM())
	s.issue()
	return s
}

func (s *tlsSite) path(name string) string { return filepath.Join(s.dir, name) }

// put writes a file at once, so that no node reads half of it, and returns its path.
func (s *tlsSite) put(name string, content []byte) string {
	s.t.Helper()
	if err := os.WriteFile(s.path(name+".new"), content, 0o600); err != nil {
		s.t.Fatal(err)
	}
	if err := os.Rename(s.path(name+".new"), s.path(name)); err != nil {
		s.t.Fatal(err)
	}
	return s.path(name)
}

// issue replaces the certificate and its key, but not the authorities.
func (s *tlsSite) issue() {
	s.t.Helper()
	dir := s.t.TempDir()
	made := secure.Files{Cert: filepath.Join(dir, "cert"), Key: filepath.Join(dir, "key"), CA: filepath.Join(dir, "ca")}
	if err := s.authority.Write(made, "node", 1000*time.Hour, "127.0.0.1"); err != nil {
		s.t.Fatal(err)
	}
	for _, name := range []string{"key", "cert"} {
		b, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			s.t.Fatal(err)
		}
		s.put(name, b)
	}
}

func (s *tlsSite) args() []string {
	return []string{"--tls-cert-file", s.path("cert"), "--tls-key-file", s.path("key"), "--tls-ca-cert-file", s.path("ca")}
}

// client shows the certificate of the moment, whenever it connects.
func (s *tlsSite) client(addr string) *redis.Client {
	o := cluster.NewClient(addr).Options()
	o.TLSConfig = &tls.Config{
		InsecureSkipVerify: true, // VerifyConnection does it, with the authorities of the moment
		VerifyConnection: func(st tls.ConnectionState) error {
			b, err := os.ReadFile(s.path("ca"))
			roots := x509.NewCertPool()
			roots.AppendCertsFromPEM(b)
			if err == nil {
				_, err = st.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots, DNSName: "127.0.0.1"})
			}
			return err
		},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			cert, err := tls.LoadX509KeyPair(s.path("cert"), s.path("key"))
			return &cert, err
		},
	}
	return redis.NewClient(o)
}

// reload tells all nodes to read the changed files, and waits until they have.
func (s *tlsSite) reload(c *cluster.Cluster) {
	s.t.Helper()
	const line = "a new certificate is in use"
	s.reloads++
	for _, n := range c.Nodes {
		n.Signal(syscall.SIGHUP)
		for deadline := time.Now().Add(cluster.HealthyTimeout); strings.Count(c.LogTail(n, 1<<20), line) < s.reloads; time.Sleep(cluster.Poll) {
			if time.Now().After(deadline) {
				s.t.Fatalf("node %d has not read its certificate again\n%s", n.Index+1, c.LogTail(n, 20))
			}
		}
	}
}
