package secure

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"
)

// ErrPlain means that the other side does not speak TLS.
var ErrPlain = errors.New("it does not speak TLS, which this address is for: turn on TLS there, or use https:// for HTTP")

// Reason says in plain words why a handshake has failed and, after a colon, what would help. "It" is the
// other side.
func Reason(err error) string {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" {
		return refusedUs(op.Err.Error())
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return ErrPlain.Error()
	}
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok {
		return badCertificate(invalid)
	}
	if host, ok := errors.AsType[x509.HostnameError](err); ok {
		return "its certificate is not valid for " + host.Host + ", only for " + names(host.Certificate) + ": dial one of these, or give it a certificate for this name"
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return "its certificate is signed by an authority that is not trusted here: replace the certificate, or add its authority to tls-ca-cert-file"
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return "its handshake took too long"
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		return "it closed the connection during the handshake"
	case strings.Contains(err.Error(), "didn't provide a certificate"): // crypto/tls has no value for it
		return ErrNoCertificate.Error()
	case strings.Contains(err.Error(), "bad record MAC"):
		// OpenSSL refuses a certificate by an alert in the clear, where TLS 1.3 wants it encrypted. Bytes that
		// were changed on their way look the same.
		return "its bytes cannot be decrypted, because it refuses the certificate of this node, or because somebody changed the bytes on their way: give it the certificate of the authority, and if that does not help, suspect the network"
	}
	return err.Error()
}

// refusedUs explains an alert, of which crypto/tls gives only the text: the other side has
// refused this one.
func refusedUs(alert string) string {
	switch alert {
	case "tls: bad certificate", "tls: unknown certificate":
		return "it refuses the certificate of this node: give it the authority that signed the certificate, and let it dial a name for which the certificate is valid"
	case "tls: expired certificate":
		return "it refuses the certificate of this node, which has expired: replace the files of tls-cert-file and tls-key-file"
	case "tls: unknown certificate authority":
		return "it does not trust the authority that signed the certificate of this node: give it the authority's certificate"
	case "tls: certificate required":
		return "it wants a certificate, and this side has shown none: set one here"
	}
	return "it ended the handshake: " + strings.TrimPrefix(alert, "tls: ")
}

func badCertificate(err x509.CertificateInvalidError) string {
	switch c := err.Cert; {
	case err.Reason == x509.Expired && time.Now().Before(c.NotBefore):
		return "its certificate is valid only from " + c.NotBefore.Format(time.RFC3339) + " on; are the clocks right?"
	case err.Reason == x509.Expired:
		return "its certificate has expired on " + c.NotAfter.Format(time.RFC3339) + ": replace it"
	case err.Reason == x509.IncompatibleUsage:
		return "its certificate is not made for this use: its extended key usage lacks client or server authentication"
	}
	return "its certificate is refused: " + err.Error()
}

// names lists the names and addresses for which a certificate is valid.
func names(c *x509.Certificate) string {
	all := c.DNSNames
	for _, ip := range c.IPAddresses {
		all = append(slices.Clip(all), ip.String())
	}
	const most = 5
	switch {
	case len(all) == 0:
		return "no name or address at all"
	case len(all) > most:
		return fmt.Sprintf("%s and %d more", strings.Join(all[:most], ", "), len(all)-most)
	}
	return strings.Join(all, ", ")
}
