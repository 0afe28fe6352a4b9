package main

import (
	"crypto/tls"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"millrace/internal/secure"
)

func TestDatabaseOfSource(t *testing.T) {
	const refused = -1
	for tail, want := range map[string]int{
		"": 0, "/": 0, "/0": 0, "/10": 10, "/3/": 3, "?db=4": 4, "/4?db=4": 4,
		"/x": refused, "/-1": refused, "/1/2": refused, "/1?db=2": refused, "/99999999999": refused,
	} {
		u, _ := url.Parse("redis://old:6379" + tail)
		if got, err := databaseOf(u); (err != nil) != (want == refused) || err == nil && int(got) != want {
			t.Errorf("%q: %d, %v", tail, got, err)
		}
	}
}

// A node that the source names by its IP address may have a certificate for that address or for the host in --from.
func TestSourceNodeByAddress(t *testing.T) {
	authority, err := secure.NewAuthority("test", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	i := importer{source: operator{addr: "redis.test:6379", secure: clientTLS{on: true, cacert: filepath.Join(t.TempDir(), "ca.pem")}}}
	if err := os.WriteFile(i.source.secure.cacert, authority.PEM(), 0o600); err != nil {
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
