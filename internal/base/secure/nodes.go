package secure

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"time"
)

// Nodes makes the configurations of connections between two nodes. Both sides prove by other
// means, inside the connection, that they know the cluster's secret. The proof covers the TLS
// session, so that TLS protects the connection even if neither side has a certificate.
type Nodes struct {
	store *Store // nil: this node has no certificate
	auth  Auth
	blank tls.Certificate // shown in place of a certificate, because TLS wants one of the server
}

// blankName is the subject of the certificates that stand for none.
const blankName = "a node without a certificate"

// NewNodes returns a Nodes that shows the certificate of a Store, which may be nil. auth tells
// whether the other node must show one that the Store's authorities have signed.
func NewNodes(store *Store, auth Auth) (*Nodes, error) {
	a, err := NewAuthority(blankName, 24*time.Hour) // nobody looks at its time
	if err != nil {
		return nil, fmt.Errorf("make a key for TLS: %w", err)
	}
	blank := tls.Certificate{Certificate: [][]byte{a.cert.Raw}, PrivateKey: a.key, Leaf: a.cert}
	return &Nodes{store: store, auth: auth, blank: blank}, nil
}

// Server returns the configuration of the side that has accepted a connection.
func (n *Nodes) Server() *tls.Config {
	c := n.config(x509.ExtKeyUsageClientAuth)
	c.ClientAuth = tls.RequestClientCert // VerifyConnection decides whether none will do
	return c
}

// Client returns the configuration of the side that has dialled.
func (n *Nodes) Client() *tls.Config {
	c := n.config(x509.ExtKeyUsageServerAuth)
	c.InsecureSkipVerify = true // VerifyConnection verifies all but the name: see below
	return c
}

// config returns the part that is the same on both sides. theirs is the role of the other side.
//
// A certificate may be for any name. The proof says which node it is, and an address may be
// one that the certificate does not know, such as that from which a node was seen to connect.
func (n *Nodes) config(theirs x509.ExtKeyUsage) *tls.Config {
	own, m := n.blank, (*Material)(nil)
	if n.store != nil {
		m = n.store.Material()
		own = m.Cert
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{own},
		// Small records at the begin of a stream help browsers, not nodes.
		DynamicRecordSizingDisabled: true,
		SessionTicketsDisabled:      true,
		VerifyConnection: func(st tls.ConnectionState) error {
			chain := st.PeerCertificates
			if len(chain) > 0 && chain[0].Subject.CommonName == blankName {
				chain = nil
			}
			if m == nil || n.auth == AuthNo || n.auth == AuthOptional && len(chain) == 0 {
				return nil
			}
			return m.Verify(chain, theirs, "")
		},
	}
}
