package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"

	"github.com/spf13/pflag"

	"millrace/internal/base/textfile"
)

// ClientTLS are the flags of commands that connect to a node. Their names are those of redis-cli.
type ClientTLS struct {
	On                     bool
	CACert, Cert, Key, SNI string
}

func (t *ClientTLS) flags(fs *pflag.FlagSet) {
	fs.BoolVar(&t.On, "tls", false, "connect with TLS")
	fs.StringVar(&t.CACert, "cacert", "", "PEM `file` with the authorities that sign the certificates of nodes (default: those of this machine)")
	fs.StringVar(&t.Cert, "cert", "", "PEM `file` with the certificate to show")
	fs.StringVar(&t.Key, "key", "", "PEM `file` with the key of --cert")
	fs.StringVar(&t.SNI, "sni", "", "`name` for which the node's certificate is valid, if it is another one than that in the address")
}

// Config returns the TLS configuration for connections to nodes, or nil without --tls.
func (t *ClientTLS) Config() (*tls.Config, error) {
	if !t.On {
		if t.CACert != "" || t.Cert != "" || t.Key != "" || t.SNI != "" {
			return nil, UsageError("--cacert, --cert, --key and --sni need --tls")
		}
		return nil, nil
	}
	c := &tls.Config{ServerName: t.SNI, MinVersion: tls.VersionTLS12}
	if t.CACert != "" {
		b, err := textfile.ReadPEM(t.CACert)
		if err != nil {
			return nil, UsageError("--cacert: %v", err)
		}
		c.RootCAs = x509.NewCertPool()
		if !c.RootCAs.AppendCertsFromPEM(b) {
			return nil, UsageError("--cacert: %s holds no certificate in PEM format", t.CACert)
		}
	}
	if t.Cert != "" || t.Key != "" {
		pair, err := t.keyPair()
		if err != nil {
			return nil, UsageError("--cert with --key: %v", err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c, nil
}

// keyPair reads the certificate to show, with its key.
func (t *ClientTLS) keyPair() (tls.Certificate, error) {
	if t.Cert == "" || t.Key == "" {
		return tls.Certificate{}, errors.New("one needs the other")
	}
	cert, certErr := textfile.ReadPEM(t.Cert)
	key, keyErr := textfile.ReadPEM(t.Key)
	if err := cmp.Or(certErr, keyErr); err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// TlsHint adds the remedy to an error of a connection, if its reason is TLS.
func TlsHint(err error) error {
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
