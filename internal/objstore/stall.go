package objstore

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/minio/minio-go/v7"
)

// watchedTransport returns a transport whose requests fail when their connection has moved no byte for stall.
func watchedTransport(secure bool, stall time.Duration) (*http.Transport, error) {
	t, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}
	if secure {
		if err := trustBundle(t.TLSClientConfig); err != nil {
			return nil, fmt.Errorf("AWS_CA_BUNDLE: %w", err)
		}
	}
	dial := t.DialContext
	t.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return watchedConn{c, stall}, nil
	}
	return t, nil
}

// watchedConn moves both deadlines with each read and each write, because net/http waits in Read while it sends a file.
type watchedConn struct {
	net.Conn
	stall time.Duration
}

func (c watchedConn) Read(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.stall)) // fails only if Read does
	return c.Conn.Read(b)
}

func (c watchedConn) Write(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.stall)) // fails only if Write does
	return c.Conn.Write(b)
}
