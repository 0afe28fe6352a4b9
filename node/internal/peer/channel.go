package peer

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"

	"millrace/internal/base/secure"
)

// ErrTLS is returned if the two nodes have no TLS session, for example because of a certificate.
var ErrTLS = errors.New("peer: no TLS session with the other node")

// errNoSecret is the ErrBadProof between a node with a secret, which uses TLS, and one without.
var errNoSecret = fmt.Errorf("%w: one of them has none", ErrBadProof)

// channelOf makes the TLS session of a connection, and returns a value that is unique to it.
// Without TLS it returns nil.
func channelOf(nc net.Conn) ([]byte, error) {
	tc, ok := nc.(*secure.Conn)
	if !ok {
		return nil, nil
	}
	if err := tc.Handshake(); err != nil { // under the connection's deadline
		head, isPlain := errors.AsType[tls.RecordHeaderError](err)
		if isPlain && string(head.RecordHeader[2:]) == magic[:3] { // behind the message's length
			return nil, errNoSecret
		}
		return nil, fmt.Errorf("%w: %s", ErrTLS, secure.Reason(err))
	}
	st := tc.ConnectionState()
	return st.ExportKeyingMaterial("EXPORTER-millrace-peer", nil, 32)
}

// brokenHandshake returns the error for a connection that has failed before the next message.
// With TLS 1.3, a side that has dialled learns only there that its certificate was refused.
func brokenHandshake(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" {
		return fmt.Errorf("%w: %s", ErrTLS, secure.Reason(err))
	}
	return fmt.Errorf("%w: %w", ErrHandshake, err)
}

// refuseOutside refuses a connection of which only one side uses TLS, in the clear, so that the
// other side can log the reason.
func (s *shaker) refuseOutside(nc net.Conn, reason error) {
	if tc, ok := nc.(*secure.Conn); ok {
		nc = tc.NetConn()
	}
	_ = writeMessage(nc, appendGreeting(nil, s.self(verdictOf(reason)), false))
}
