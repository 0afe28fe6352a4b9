package secure

import (
	"crypto/tls"
	"fmt"
)

// Auth tells whether the other side must show a certificate. Its values are those of Redis's
// tls-auth-clients.
type Auth string

// The values of Auth.
const (
	AuthNo       Auth = "no"       // it is not asked for one
	AuthOptional Auth = "optional" // it may show none, but not one that is refused
	AuthYes      Auth = "yes"      // it must show one that an authority has signed
)

// Check returns an error if a is none of the three values.
func (a Auth) Check() error {
	switch a {
	case AuthNo, AuthOptional, AuthYes:
		return nil
	}
	return fmt.Errorf("%q is not no, optional or yes", string(a))
}

// Server returns the configuration for the server's side of connections of a TLS version or a
// newer one. Each connection takes the certificate and the authorities that the Store has at its
// begin.
func (s *Store) Server(auth Auth, version uint16) *tls.Config {
	ask := map[Auth]tls.ClientAuthType{AuthOptional: tls.VerifyClientCertIfGiven, AuthYes: tls.RequireAndVerifyClientCert}[auth]
	return &tls.Config{
		MinVersion: version,
		// Go keeps the keys of session tickets in the outer configuration, and checks the
		// client's certificate again when a session is resumed.
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			m := s.Material()
			return &tls.Config{
				MinVersion: version, Certificates: []tls.Certificate{m.Cert}, ClientAuth: ask, ClientCAs: m.authorities,
			}, nil
		},
	}
}

// Client returns the configuration for a connection to host, a name or an IP address, of a TLS
// version or a newer one. The client shows the certificate of the Store.
func (s *Store) Client(host string, version uint16) *tls.Config {
	m := s.Material()
	return &tls.Config{MinVersion: version, ServerName: host, Certificates: []tls.Certificate{m.Cert}, RootCAs: m.authorities}
}
