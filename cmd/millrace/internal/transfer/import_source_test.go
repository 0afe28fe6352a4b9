package transfer

import (
	"crypto/tls"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"millrace/cmd/millrace/internal/cli"
	"millrace/internal/base/secure"
)

func TestSourceServer(t *testing.T) {
	for from, want := range map[string]string{
		"old": "old:6379", "old:7000": "old:7000", "::1": "[::1]:6379", "rediss://ann@old/2": "rediss://ann@old:6379",
		"dump.rdb": "rdb:FILE", "doc.go": "rdb:FILE", "rdb:x": "rdb:FILE", "redis://:pw@old": "--from-password-file",
	} {
		server, err := sourceServer(from)
		if err == nil && server.String() != want || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, %v; want %q", from, server, err, want)
		}
	}
}

// A node that the source names by its IP address may have a certificate for that address or for the host in --from.
func TestSourceNodeByAddress(t *testing.T) {
	authority, err := secure.NewAuthority("test", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	i := importer{source: cli.Operator{Addr: "redis.test:6379", Secure: cli.ClientTLS{On: true, CACert: filepath.Join(t.TempDir(), "ca.pem")}}}
	if err := os.WriteFile(i.source.Secure.CACert, authority.PEM(), 0o600); err != nil {
		t.Fatal(err)
	}
	for host, accepted := range map[string]bool{"redis.test": true, "127.0.0.1": true, "other.test": false} {
		cert, err := authority.Issue("node", time.Hour, host)
		if err != nil {
			t.Fatal(err)
		}
		l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{cert}})
		if err != nil {
			t.Fatal(err)
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			for nc, err := l.Accept(); err == nil; nc, err = l.Accept() {
				nc.(*tls.Conn).Handshake()
				nc.Close()
			}
		}()
		var nc net.Conn
		if nc, err = i.dialSource(t.Context(), l.Addr().String()); (err == nil) != accepted {
			t.Errorf("a certificate for %s: %v", host, err)
		}
		if err == nil {
			nc.Close()
		}
		l.Close()
		<-done
	}
}
