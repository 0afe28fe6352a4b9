package cli

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"

	"millrace/admin"
	"millrace/resp"
)

// causeError replaces the text of an error of a connection by its cause and a remedy.
type causeError struct {
	text string
	err  error
}

func (e *causeError) Error() string { return e.text }

func (e *causeError) Unwrap() error { return e.err }

// Explain returns err, an error of a connection to addr, in words that name its cause if that can be found.
func (o *Operator) Explain(addr string, err error) error {
	if _, done := errors.AsType[*causeError](err); done || err == nil {
		return err
	}
	_, otherProtocol := errors.AsType[*resp.ProtocolError](err)
	_, noTLS := errors.AsType[tls.RecordHeaderError](err)
	alert, cause := CertificateAlert(err), ""
	switch {
	case admin.Refused(err, "WRONGPASS"):
		cause = fmt.Sprintf("%v The user is %v, and %s", err, admin.Text(o.User), o.passwordSource())
	case alert != "" && o.Secure.Cert == "":
		cause = fmt.Sprintf("%s demands a client certificate: name one with --cert and --key (%s)", addr, alert)
	case alert != "":
		cause = fmt.Sprintf("%s refuses the client certificate %s: it has expired, or no authority that the node trusts has signed it for clients (%s)", addr, o.Secure.Cert, alert)
	case noTLS:
		cause = addr + " does not speak TLS: leave out --tls, or name the node's --tls-port"
	case otherProtocol && !errors.Is(err, admin.ErrInDoubt):
		cause = addr + " answers, but not in the Redis protocol: --addr wants the address for clients, not the one for HTTP or for nodes"
	case admin.Refused(err, admin.NeedsTLS):
		cause = addr + " is for clients with TLS: add --tls, and --cacert if the node has an authority of its own"
	default:
		return TlsHint(err)
	}
	return &causeError{cause, err}
}

// passwordSource says where the password of o is from.
func (o *Operator) passwordSource() string {
	if o.Password == "" {
		return "no password was given: name a file with it in --password-file"
	}
	return "the password is from " + o.passwordFrom
}

// CertificateAlert returns the alert with which a server has refused the client's certificate or its absence, or "".
// Package tls exports no type for an alert that it receives.
func CertificateAlert(err error) string {
	op, ok := errors.AsType[*net.OpError](err)
	if ok && op.Op == "remote error" && strings.Contains(op.Err.Error(), "certificate") {
		return op.Err.Error()
	}
	return ""
}
