package dev

import (
	"net"
	"path/filepath"
	"time"

	"millrace/internal/base/secure"
)

// certificates returns the files of the certificate that all nodes of dev share.
func (o *Config) certificates() secure.Files {
	file := func(name string) string { return filepath.Join(o.Dir, name) }
	return secure.Files{Cert: file("node.crt"), Key: file("node.key"), CA: file("ca.crt")}
}

// makeCertificates makes an authority, whose key is not kept, and a certificate for this machine.
func (o *Config) makeCertificates() error {
	const year = 365 * 24 * time.Hour
	a, err := secure.NewAuthority("millrace dev", year)
	if err != nil {
		return err
	}
	return a.Write(o.certificates(), "node", year, "127.0.0.1", "localhost")
}

// tlsArgs returns the arguments with which a node, counted from 0, serves clients with TLS. They
// need no certificate.
func (o *Config) tlsArgs(i int) []string {
	if !o.TLS {
		return nil
	}
	_, port, _ := net.SplitHostPort(o.address(i, 4))
	f := o.certificates()
	return []string{"--tls-port", port, "--tls-cert-file", f.Cert, "--tls-key-file", f.Key, "--tls-auth-clients", "no"}
}
