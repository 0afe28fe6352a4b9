package node

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"millrace/internal/base/secure"
	"millrace/node/internal/httpserver"
	"millrace/node/internal/leadercall"
)

// testAuthority signs the certificates of a test, whose files are in a directory of its own.
type testAuthority struct {
	*secure.Authority
	t   *testing.T
	dir string
}

func newTestAuthority(t *testing.T) *testAuthority {
	t.Helper()
	a, err := secure.NewAuthority("test", 1000*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return &testAuthority{a, t, t.TempDir()}
}

// files writes a certificate for loopback that is valid for a time, and returns its files.
func (a *testAuthority) files(name string, valid time.Duration) secure.Files {
	a.t.Helper()
	path := func(kind string) string { return filepath.Join(a.dir, name+"-"+kind+".pem") }
	f := secure.Files{Cert: path("cert"), Key: path("key"), CA: path("ca")}
	if err := a.Write(f, name, valid, "127.0.0.1"); err != nil {
		a.t.Fatal(err)
	}
	return f
}

// client returns the configuration of a client that shows a certificate of the authority.
func (a *testAuthority) client() *tls.Config {
	a.t.Helper()
	cert, err := a.Issue("client", time.Hour)
	if err != nil {
		a.t.Fatal(err)
	}
	trust := x509.NewCertPool()
	trust.AppendCertsFromPEM(a.PEM())
	return &tls.Config{RootCAs: trust, Certificates: []tls.Certificate{cert}}
}

// logBuffer holds the log of a node.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

// want waits until a line of the log has all words.
func (l *logBuffer) want(t *testing.T, words ...string) {
	t.Helper()
	for deadline := time.Now().Add(startTimeout); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		l.mu.Lock()
		lines := strings.Split(l.b.String(), "\n")
		l.mu.Unlock()
	lines:
		for _, line := range lines {
			for _, w := range words {
				if !strings.Contains(line, w) {
					continue lines
				}
			}
			return
		}
	}
	t.Errorf("no line of the log has %q", words)
}

// TestHTTPS asks a node for its pages with TLS and without, and replaces its certificate.
func TestHTTPS(t *testing.T) {
	a := newTestAuthority(t)
	c, log := testConfig(t.TempDir()), &logBuffer{}
	c.Logger = slog.New(slog.NewTextHandler(log, nil))
	c.HTTPTLS = TLS{Files: a.files("http", 1000*time.Hour), Auth: secure.AuthNo}
	r := runNode(t, c)
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: a.client(), DisableKeepAlives: true}, Timeout: startTimeout}
	get := func(url string) (string, *x509.Certificate) {
		t.Helper()
		res, err := client.Get(url)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		if err != nil {
			t.Fatal(err)
		}
		if res.TLS == nil {
			return string(body), nil
		}
		return string(body), res.TLS.PeerCertificates[0]
	}
	addr := r.Addresses().HTTP
	body, first := get("https://" + addr + "/readyz")
	if body != "ok\n" {
		t.Errorf("with TLS: %q", body)
	}
	r.http.Pages.HandleFunc("GET /encrypted", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, httpserver.Encrypted(r))
	})
	if body, _ := get("https://" + addr + "/encrypted"); body != "true" {
		t.Errorf("a request over TLS counts as encrypted: %s", body)
	}
	if body, _ := get("http://" + addr + "/readyz"); !strings.Contains(body, "https://") {
		t.Errorf("without TLS: %q", body)
	}
	log.want(t, "a TLS connection was refused", "listener=http", "remote=127.0.0.1:", "it does not speak TLS")
	if n, err := testutil.GatherAndCount(r.services.exporter.registry(), "millrace_tls_certificate_expiry_seconds"); n != 1 {
		t.Errorf("%d certificates in the metrics, %v", n, err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	leadercall.Await(ctx, func() bool { return r.Status(ctx).Healthy }) // the shards apply their first records
	a.files("http", 100*time.Hour)
	r.ReloadFiles()
	if body, second := get("https://" + addr + "/status"); second.Equal(first) || !strings.Contains(body, `"healthy":true`) {
		t.Errorf("after the reload: the same certificate: %v; %s", second.Equal(first), body)
	}
	if err := r.end(t); err != nil {
		t.Error(err)
	}
}

// TestClientTLS serves clients with TLS beside others.
func TestClientTLS(t *testing.T) {
	a := newTestAuthority(t)
	c := testConfig(t.TempDir())
	c.ClientTLSAddr, c.ClientTLS = "127.0.0.1:0", TLS{Files: a.files("node", time.Hour), Auth: secure.AuthYes}
	r := runNode(t, c)
	addr := r.Addresses().ClientTLS
	nc, err := tls.Dial("tcp", addr, a.client())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	good := &session{t, nc, bufio.NewReader(nc)}
	good.send("XADD s 1-1 a b")
	if got := good.line() + good.line(); got != "$31-1" {
		t.Errorf("XADD: %q", got)
	}
	for _, view := range []struct {
		s    *session
		addr string
	}{{good, addr}, {dial(t, r.Addresses().Client), r.Addresses().Client}} {
		view.s.send("CLUSTER NODES")
		view.s.line() // the length
		if got := view.s.line(); !strings.Contains(got, " "+view.addr+"@") {
			t.Errorf("CLUSTER NODES at %s: %q", view.addr, got)
		}
	}
	plain := dial(t, addr)
	plain.send("PING")
	if got := plain.line(); got != "-ERR This port is for clients with TLS" {
		t.Errorf("without TLS: %q", got)
	}

	good.send("XREAD BLOCK 0 STREAMS s $")
	good.line() // the rest of CLUSTER NODES
	waitBlocked(t, r.Node)
	if err := r.end(t); err != nil {
		t.Error(err)
	}
	if _, err := good.r.ReadByte(); !errors.Is(err, io.EOF) {
		t.Errorf("a client of a node that has stopped in order: %v", err) // EOF only after a goodbye
	}
}

// TestRefusedHandshakes connects to each listener in each wrong way. The log names the cause and the remedy.
func TestRefusedHandshakes(t *testing.T) {
	a, other := newTestAuthority(t), newTestAuthority(t)
	c, log := testConfig(t.TempDir()), &logBuffer{}
	c.Logger, c.Secret = slog.New(slog.NewTextHandler(log, nil)), []byte("the secret of a test")
	all := TLS{Files: a.files("node", time.Hour), Auth: secure.AuthYes}
	c.ClientTLSAddr, c.ClientTLS, c.PeerTLS, c.HTTPTLS = "127.0.0.1:0", all, all, all
	r := runNode(t, c)
	addrs := r.Addresses()
	// shows returns a client with a certificate that is valid for a time.
	shows := func(by *testAuthority, valid time.Duration) *tls.Config {
		cert, err := by.Issue("x", valid)
		if err != nil {
			t.Fatal(err)
		}
		conf := a.client()
		// Without this function, a client shows no certificate of an authority that the server does not name.
		conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
		return conf
	}
	nothing, wrongName := a.client(), a.client()
	nothing.Certificates, wrongName.ServerName = nil, "db2"
	for _, tc := range []struct {
		name          string
		client        *tls.Config // nil: without TLS
		cause, remedy string
	}{
		{"without TLS", nil, "it does not speak TLS", "turn on TLS there"},
		{"no certificate", nothing, "it shows no certificate", "give it one"},
		{"an expired certificate", shows(a, -time.Minute), "its certificate has expired on 2", "replace it"},
		{"another authority", shows(other, time.Hour), "an authority that is not trusted here", "add its authority to tls-ca-cert-file"},
		{"a wrong name", wrongName, "it refuses the certificate of this node", "let it dial a name for which"},
	} {
		for _, l := range []struct{ line, addr string }{
			{"listener=client", addrs.ClientTLS}, {"listener=http", addrs.HTTP}, {"peer connection refused", addrs.Peer},
		} {
			t.Run(tc.name+"/"+l.line, func(t *testing.T) {
				nc, err := net.Dial("tcp", l.addr)
				if err != nil {
					t.Fatal(err)
				}
				defer nc.Close()
				if tc.client != nil {
					conf := tc.client.Clone()
					conf.ServerName = cmp.Or(conf.ServerName, "127.0.0.1")
					nc = tls.Client(nc, conf)
				}
				_, _ = io.WriteString(nc, "GET / HTTP/1.0\r\n\r\n") // it may be refused before
				got, _ := io.ReadAll(nc)
				if tc.client != nil && len(got) > 0 {
					t.Errorf("it is answered %q", got)
				}
				log.want(t, l.line, "remote="+nc.LocalAddr().String(), tc.cause, tc.remedy)
			})
		}
	}
	if err := r.end(t); err != nil {
		t.Error(err)
	}
}

// TestCertificateProblems shows when a certificate is worth a line in the status.
func TestCertificateProblems(t *testing.T) {
	a := newTestAuthority(t)
	const day = 24 * time.Hour
	for _, tc := range []struct {
		valid, later     time.Duration
		problem, warning string
	}{
		{90 * day, 0, "", ""},
		{90 * day, 75 * day, "", ""},
		{90 * day, 77 * day, "", "expires in 12 days"},
		{90 * day, 91 * day, "has expired on", ""},
		{2000 * day, 990 * day, "", `the authority "CN=lasting", which`},
		{day, 0, "", ""}, // a short life
		{day, 20 * time.Hour, "", "expires in 3 hours"},
	} {
		ca, err := secure.NewAuthority("lasting", 1000*day)
		if err != nil {
			t.Fatal(err)
		}
		a.Authority = ca
		s, err := secure.Open(a.files("x", tc.valid), true)
		if err != nil {
			t.Fatal(err)
		}
		c := certificates{stores: []*secure.Store{s}}
		problems, warnings := c.problems(time.Now().Add(tc.later))
		for _, p := range []struct {
			got  []string
			want string
		}{{problems, tc.problem}, {warnings, tc.warning}} {
			if got := strings.Join(p.got, " "); (got == "") != (p.want == "") || !strings.Contains(got, p.want) {
				t.Errorf("%v after the begin of %v: %q, want %q", tc.later, tc.valid, got, p.want)
			}
		}
	}
}
