package secure

import (
	"cmp"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func authority(t *testing.T) *Authority {
	t.Helper()
	a, err := NewAuthority("test", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func filesIn(dir string) Files {
	return Files{Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem"), CA: filepath.Join(dir, "ca.pem")}
}

func write(t *testing.T, a *Authority, f Files, valid time.Duration, hosts ...string) {
	t.Helper()
	if err := a.Write(f, "node", valid, hosts...); err != nil {
		t.Fatal(err)
	}
}

func TestOpen(t *testing.T) {
	a, other := authority(t), authority(t)
	both := string(a.PEM()) + string(other.PEM())
	for _, tc := range []struct {
		name   string
		change func(t *testing.T, f *Files)
		mutual bool
		want   string // in the error; empty for none
	}{
		{"good", nil, true, ""},
		{"no authority", func(_ *testing.T, f *Files) { f.CA = "" }, false, ""},
		{"two authorities", func(t *testing.T, f *Files) { put(t, f.CA, both) }, true, ""},
		{"an expired certificate", func(t *testing.T, f *Files) { write(t, a, *f, -time.Minute) }, true, ""},
		{"no key", func(_ *testing.T, f *Files) { f.Key += "x" }, false, "key.pemx"},
		{"a key that everybody can read", func(t *testing.T, f *Files) {
			if err := os.Chmod(f.Key, 0o644); err != nil {
				t.Fatal(err)
			}
		}, false, "chmod 600"},
		{"a key that its group can read", func(t *testing.T, f *Files) {
			if err := os.Chmod(f.Key, 0o640); err != nil {
				t.Fatal(err)
			}
		}, false, ""},
		{"another key", func(t *testing.T, f *Files) {
			g := filesIn(t.TempDir())
			write(t, a, g, time.Hour)
			f.Key = g.Key
		}, false, "does not match"},
		{"an empty authority file", func(t *testing.T, f *Files) { put(t, f.CA, "\n") }, false, "no certificate"},
		{"a key among the authorities", func(_ *testing.T, f *Files) { f.CA = f.Key }, false, "PRIVATE KEY"},
		{"a malformed second authority", func(t *testing.T, f *Files) {
			put(t, f.CA, string(a.PEM())+"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n")
		}, false, "certificate 2"},
		{"another authority", func(t *testing.T, f *Files) { put(t, f.CA, string(other.PEM())) }, true, "other nodes would refuse"},
		{"another authority of clients", func(t *testing.T, f *Files) { put(t, f.CA, string(other.PEM())) }, false, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			f := filesIn(t.TempDir())
			write(t, a, f, time.Hour, "localhost")
			if tc.change != nil {
				tc.change(t, &f)
			}
			_, err := Open(f, tc.mutual)
			if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
				t.Errorf("got %v, want %q", err, tc.want)
			}
		})
	}
}

func put(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// TestRefresh replaces the files of a Store. It uses new ones only as a whole, and reports those
// that it cannot use once.
func TestRefresh(t *testing.T) {
	a := authority(t)
	f := filesIn(t.TempDir())
	write(t, a, f, time.Hour)
	s, err := Open(f, true)
	if err != nil {
		t.Fatal(err)
	}
	first := s.Material()
	look := func(insist, changed bool, fault string) {
		t.Helper()
		got, err := s.Refresh(insist)
		if got != changed || (err == nil) != (fault == "") || err != nil && !strings.Contains(err.Error(), fault) {
			t.Errorf("changed %v, %v; want %v, %q", got, err, changed, fault)
		}
	}
	look(false, false, "")

	// The certificate is replaced before its key.
	next := filesIn(t.TempDir())
	write(t, a, next, 2*time.Hour)
	cert, _ := os.ReadFile(next.Cert)
	put(t, f.Cert, string(cert))
	look(false, false, "")
	key, _ := os.ReadFile(next.Key)
	put(t, f.Key, string(key))
	look(false, true, "")
	if m := s.Material(); m == first || !m.Expires.After(first.Expires.Add(-time.Minute)) {
		t.Error("the new certificate is not in use")
	}

	// A broken file is reported once, but each time if somebody insists.
	used := s.Material()
	put(t, f.Cert, "broken")
	look(false, false, "")
	look(false, false, "cert.pem")
	look(false, false, "")
	look(true, false, "cert.pem")
	put(t, f.Cert, "broken again")
	look(true, false, "cert.pem")
	look(false, false, "")
	write(t, a, f, -time.Minute)
	look(false, false, "")
	look(false, false, "expired")
	if s.Material() != used {
		t.Error("a broken file replaced the certificate")
	}
	put(t, f.Cert, string(cert))
	put(t, f.Key, string(key))
	look(false, false, "") // the files are as they were
	if err := os.Remove(f.CA); err != nil {
		t.Fatal(err)
	}
	look(true, false, "ca.pem")
}

// signed returns an authority that parent has signed, or a root if parent is nil. It has the key of like, unless that is nil.
func signed(t *testing.T, name string, valid time.Duration, parent, like *Authority) *Authority {
	t.Helper()
	a := &Authority{key: cmp.Or(like, authority(t)).key, cert: template(name, valid)}
	a.cert.IsCA, a.cert.KeyUsage = true, x509.KeyUsageCertSign
	parent = cmp.Or(parent, a)
	der, err := x509.CreateCertificate(rand.Reader, a.cert, parent.cert, a.key.Public(), parent.key)
	if err != nil {
		t.Fatal(err)
	}
	if a.cert, err = x509.ParseCertificate(der); err != nil {
		t.Fatal(err)
	}
	return a
}

// TestExpires shows which authorities count beside the certificate itself.
func TestExpires(t *testing.T) {
	const day = 24 * time.Hour
	root, oldRoot := signed(t, "root", 3650*day, nil, nil), signed(t, "old root", 3*day, nil, nil)
	issuing, belowOld := signed(t, "issuing", 2*day, root, nil), signed(t, "below old", 900*day, oldRoot, nil)
	renewed, namesake := signed(t, "issuing", 900*day, root, issuing), signed(t, "issuing", 900*day, root, nil)
	expired := signed(t, "expired", -day, root, nil)
	for _, c := range []struct {
		name    string
		signer  *Authority
		trusted []*Authority
		left    time.Duration
		ending  string
	}{
		{"an intermediate ends", issuing, []*Authority{issuing, root}, 2 * day, "issuing"},
		{"it has ended", expired, []*Authority{expired, root}, -day, "expired"},
		{"it was renewed", issuing, []*Authority{issuing, renewed, root}, 365 * day, ""},
		{"another has its name", issuing, []*Authority{namesake, issuing, root}, 2 * day, "issuing"},
		{"the root above it ends", belowOld, []*Authority{belowOld, oldRoot, root}, 3 * day, "old root"},
		{"a former root ends", root, []*Authority{oldRoot, root}, 365 * day, ""},
		{"the only authority of clients ends", root, []*Authority{oldRoot}, 3 * day, "old root"},
	} {
		f := filesIn(t.TempDir())
		write(t, c.signer, f, 365*day)
		var file []byte
		for _, a := range c.trusted {
			file = append(file, a.PEM()...)
		}
		put(t, f.CA, string(file))
		s, err := Open(f, false)
		if err != nil {
			t.Fatal(err)
		}
		ending := ""
		if cert := s.Material().Ending(time.Now()); cert != nil {
			ending = cert.Subject.CommonName
		}
		if left := time.Until(s.Material().Expires).Round(day); left != c.left || ending != c.ending {
			t.Errorf("%s: %v are left, and %q ends soon; want %v and %q", c.name, left, ending, c.left, c.ending)
		}
	}
}

// handshake connects a client to a server, and returns the error of each. The client reads,
// because with TLS 1.3 it learns only then that it was refused.
func handshake(t *testing.T, server, client *tls.Config) (serverErr, clientErr error) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	done := make(chan error, 1)
	go func() { // ends after one connection
		nc, err := ln.Accept()
		if err != nil {
			done <- err
			return
		}
		c := Server(nc, server)
		err = c.Handshake()
		if err == nil {
			_ = c.CloseWrite()
		}
		_, _ = io.Copy(io.Discard, nc) // the client closes first, so that it can read an alert
		c.Close()
		done <- err
	}()
	nc, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	c := Client(nc, client)
	if clientErr = c.Handshake(); clientErr == nil {
		if _, clientErr = c.Read(make([]byte, 1)); errors.Is(clientErr, io.EOF) {
			clientErr = nil
		}
	}
	c.Close()
	return <-done, clientErr
}

// TestReasons lets a handshake fail for each reason, and reads the reasons that the two sides would log.
func TestReasons(t *testing.T) {
	a, other := authority(t), authority(t)
	issue := func(by *Authority, valid time.Duration, hosts ...string) []tls.Certificate {
		c, err := by.Issue("x", valid, hosts...)
		if err != nil {
			t.Fatal(err)
		}
		return []tls.Certificate{c}
	}
	good := issue(a, time.Hour, "127.0.0.1")
	f := filesIn(t.TempDir())
	write(t, a, f, time.Hour, "127.0.0.1", "db1")
	s, err := Open(f, true)
	if err != nil {
		t.Fatal(err)
	}
	trust := x509.NewCertPool()
	trust.AddCert(a.cert)
	client := func(certs []tls.Certificate, host string) *tls.Config {
		return &tls.Config{Certificates: certs, RootCAs: trust, ServerName: host}
	}
	strangers := client(good, "127.0.0.1")
	strangers.RootCAs = x509.NewCertPool()
	old := client(good, "127.0.0.1")
	old.MinVersion, old.MaxVersion = tls.VersionTLS10, tls.VersionTLS11
	tls12 := client(issue(a, -time.Minute), "127.0.0.1")
	tls12.MaxVersion = tls.VersionTLS12
	for _, tc := range []struct {
		name   string
		auth   Auth
		client *tls.Config
		want   string // in the reason of the server; empty if all is well
	}{
		{"good", AuthYes, client(good, "127.0.0.1"), ""},
		{"another name of the server", AuthYes, client(good, "db1"), ""},
		{"no certificate, none wanted", AuthNo, client(nil, "127.0.0.1"), ""},
		{"no certificate, optional", AuthOptional, client(nil, "127.0.0.1"), ""},
		{"no certificate", AuthYes, client(nil, "127.0.0.1"), "it shows no certificate"},
		{"expired", AuthYes, client(issue(a, -time.Minute), "127.0.0.1"), "its certificate has expired on 2"},
		{"expired, with TLS 1.2", AuthYes, tls12, "its certificate has expired on 2"},
		{"expired, optional", AuthOptional, client(issue(a, -time.Minute), "127.0.0.1"), "its certificate has expired on 2"},
		{"another authority", AuthYes, client(issue(other, time.Hour), "127.0.0.1"), "an authority that is not trusted here"},
		{"a wrong name of the server", AuthYes, client(good, "db2"), "dial a name for which the certificate is valid"},
		{"a client that trusts another authority", AuthYes, strangers, "give it the authority that signed"},
		{"an old version", AuthYes, old, "client offered only unsupported versions"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			err, clientErr := handshake(t, s.Server(tc.auth, tls.VersionTLS12), tc.client)
			if (err == nil) != (tc.want == "") || (clientErr == nil) != (tc.want == "") {
				t.Fatalf("server: %v; client: %v", err, clientErr)
			}
			if err != nil && !strings.Contains(Reason(err), tc.want) {
				t.Errorf("%q does not say %q", Reason(err), tc.want)
			}
		})
	}
}

// TestListener shows which connections a Listener serves: with TLS, without, or both.
func TestListener(t *testing.T) {
	a := authority(t)
	f := filesIn(t.TempDir())
	write(t, a, f, time.Hour, "127.0.0.1")
	s, err := Open(f, false)
	if err != nil {
		t.Fatal(err)
	}
	trust := x509.NewCertPool()
	trust.AddCert(a.cert)
	for _, both := range []bool{true, false} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		refused := make(chan string, 9)
		l := &Listener{Listener: ln, Config: s.Server(AuthNo, tls.VersionTLS12), Plain: both, Refusal: "no\n", Timeout: time.Minute, Refused: func(_ net.Addr, err error) { refused <- Reason(err) }}
		go func() { // echoes the bytes of each connection; ends with the listener
			for {
				nc, err := l.Accept()
				if err != nil {
					return
				}
				go func() { // ends with the client
					defer nc.Close()
					_, _ = io.Copy(nc, nc)
				}()
			}
		}()
		ask := func(nc net.Conn, err error) string {
			if err != nil {
				t.Fatal(err)
			}
			defer nc.Close()
			b := make([]byte, 3)
			_, _ = nc.Write([]byte("yes"))
			n, _ := io.ReadFull(nc, b)
			return string(b[:n])
		}
		addr := ln.Addr().String()
		if got := ask(tls.Dial("tcp", addr, &tls.Config{RootCAs: trust})); got != "yes" {
			t.Errorf("with TLS: %q", got)
		}
		want := map[bool]string{true: "yes", false: "no\n"}[both]
		if got := ask(net.Dial("tcp", addr)); got != want {
			t.Errorf("without TLS: %q, want %q", got, want)
		}
		if !both {
			if got := <-refused; got != ErrPlain.Error() {
				t.Errorf("logged %q", got)
			}
		}
		if len(refused) > 0 {
			t.Errorf("also refused: %s", <-refused)
		}
		ln.Close()
	}
}
