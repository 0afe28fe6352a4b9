package objstore

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
)

// trustBundle adds the certificates of the file that AWS_CA_BUNDLE names to those that c trusts. The system's stay, because
// the server of a role may have a public certificate.
func trustBundle(c *tls.Config) error {
	file := os.Getenv("AWS_CA_BUNDLE")
	if file == "" {
		return nil
	}
	bundle, err := os.ReadFile(file)
	if err != nil {
		return errors.New(err.Error()) // it must not pass for a missing file of the repository
	}
	if c.RootCAs == nil {
		if c.RootCAs, err = x509.SystemCertPool(); err != nil {
			c.RootCAs = x509.NewCertPool()
		}
	}
	if !c.RootCAs.AppendCertsFromPEM(bundle) {
		return fmt.Errorf("%s has no certificate in PEM format", file)
	}
	return nil
}
