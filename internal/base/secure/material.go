package secure

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Material is the content of Files at one moment. It does not change.
type Material struct {
	Cert tls.Certificate
	// Expires is the moment from which on the other side refuses the certificate, or this side
	// refuses all others: the end of the certificate, of an authority in its chain, or of the
	// last authority in Files.CA.
	Expires time.Time

	chain       []*x509.Certificate // of Cert, its own first
	needed      []*x509.Certificate // the first of them to end sets Expires
	authorities *x509.CertPool      // never nil, which would stand for those of the system
	sum         [sha256.Size]byte
}

// setCertificate sets the certificate and its key from PEM.
func (m *Material) setCertificate(cert, key []byte) (err error) {
	if m.Cert, err = tls.X509KeyPair(cert, key); err != nil {
		return err
	}
	m.authorities = x509.NewCertPool()
	for i, der := range m.Cert.Certificate {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return fmt.Errorf("certificate %d: %w", i+1, err)
		}
		m.chain = append(m.chain, c)
		m.need(c)
	}
	return nil
}

// need notes that connections fail once c has ended.
func (m *Material) need(c *x509.Certificate) {
	m.needed = append(m.needed, c)
	m.Expires = slices.MinFunc(m.needed, byEnd).NotAfter
}

func byEnd(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }

// signers returns the authorities that lead from c towards a root, or none if no candidate has signed c.
// Of several chains, as after the renewal of an authority, it returns the one that lasts longest.
//
// Certificate.Verify cannot tell this. It returns no chain that has expired, and it stops at the first
// trusted authority, while OpenSSL goes on to the root.
func signers(c *x509.Certificate, candidates []*x509.Certificate) (longest []*x509.Certificate) {
	if signedBy(c, c) {
		return nil
	}
	for _, signer := range candidates {
		if !signedBy(c, signer) {
			continue
		}
		others := slices.DeleteFunc(slices.Clone(candidates), signer.Equal) // authorities may sign each other
		chain := append(signers(signer, others), signer)
		if longest == nil || byEnd(slices.MinFunc(chain, byEnd), slices.MinFunc(longest, byEnd)) > 0 {
			longest = chain
		}
	}
	return longest
}

func signedBy(c, signer *x509.Certificate) bool {
	return bytes.Equal(c.RawIssuer, signer.RawSubject) && c.CheckSignatureFrom(signer) == nil
}

// setAuthorities sets the authorities from PEM. Unlike CertPool.AppendCertsFromPEM, it fails if
// one of them is malformed, instead of trusting only the others.
func (m *Material) setAuthorities(b []byte) error {
	var trusted []*x509.Certificate
	for n := 1; ; n++ {
		var block *pem.Block
		if block, b = pem.Decode(b); block == nil {
			break
		}
		if block.Type != "CERTIFICATE" {
			return fmt.Errorf("it holds a %s among its certificates", block.Type)
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return fmt.Errorf("certificate %d: %w", n, err)
		}
		m.authorities.AddCert(c)
		trusted = append(trusted, c)
	}
	if len(trusted) == 0 {
		return errors.New("it holds no certificate in PEM format")
	}
	m.need(slices.MaxFunc(trusted, byEnd))
	for _, c := range signers(m.chain[0], slices.Concat(m.chain[1:], trusted)) {
		m.need(c)
	}
	return nil
}

// inDate returns an error if the certificate is not valid at a moment.
func (m *Material) inDate(at time.Time) error {
	if begin := m.chain[0].NotBefore; at.Before(begin) {
		return fmt.Errorf("the certificate is valid only from %s on", begin.Format(time.RFC3339))
	}
	if !at.Before(m.Expires) {
		return fmt.Errorf("the certificate, or the authority, has expired on %s", m.Expires.Format(time.RFC3339))
	}
	return nil
}

// vouched returns an error unless the authorities vouch for the certificate in both roles: a
// node accepts connections and opens them. An expired certificate is no error, because a node
// that has one should start and say so.
func (m *Material) vouched() error {
	for _, use := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		err := m.Verify(m.chain, use, "")
		if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); err != nil && (!ok || invalid.Reason != x509.Expired) {
			return err
		}
	}
	return nil
}

// ErrNoCertificate means that the other side has shown no certificate.
var ErrNoCertificate = errors.New("it shows no certificate: give it one that an authority in tls-ca-cert-file has signed")

// Verify checks the certificates that the other side has shown, its own first. use is its role.
// host is the name or the IP address for which its own must be valid; if it is empty, any will
// do.
func (m *Material) Verify(chain []*x509.Certificate, use x509.ExtKeyUsage, host string) error {
	if len(chain) == 0 {
		return ErrNoCertificate
	}
	between := x509.NewCertPool()
	for _, c := range chain[1:] {
		between.AddCert(c)
	}
	_, err := chain[0].Verify(x509.VerifyOptions{
		Roots: m.authorities, Intermediates: between, KeyUsages: []x509.ExtKeyUsage{use}, DNSName: host,
	})
	return err
}

// alarm is the time before the end of a certificate at which somebody should care.
const alarm = 14 * 24 * time.Hour

// Ending returns the first certificate to end among those that should have been replaced by now, or nil. It is
// the node's own or that of an authority. Less than 14 days are left of it, or less than a quarter of its life
// if that is shorter: a certificate of a day is replaced every few hours, and has always less than 14 days left.
// An authority's life counts as no shorter than that of the node's certificate, which relies on it for so long.
func (m *Material) Ending(now time.Time) *x509.Certificate {
	life := func(c *x509.Certificate) time.Duration { return c.NotAfter.Sub(c.NotBefore) }
	for _, c := range slices.SortedStableFunc(slices.Values(m.needed), byEnd) {
		if c.NotAfter.Sub(now) < min(alarm, max(life(c), life(m.chain[0]))/4) {
			return c
		}
	}
	return nil
}

// IsOwn reports whether c is the certificate of this side, and not that of an authority.
func (m *Material) IsOwn(c *x509.Certificate) bool { return m.chain[0].Equal(c) }

// AsClient returns the settings for a connection to another server, with the certificate and the authorities of s.
// If s is nil or has no authorities, those of the system count.
func (s *Store) AsClient(host string) *tls.Config {
	c := &tls.Config{ServerName: host, MinVersion: tls.VersionTLS12}
	if s != nil {
		if c.Certificates = []tls.Certificate{s.Material().Cert}; s.Files().CA != "" {
			c.RootCAs = s.Material().authorities
		}
	}
	return c
}
