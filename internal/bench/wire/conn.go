package wire

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"time"

	"millrace/resp"
)

// Conn is one client connection. It reads replies in order, and keeps only the first line
// of each unless the caller asks for the whole reply. One goroutine uses it.
type Conn struct {
	Head []byte // first line of the last reply, without CRLF

	nc      net.Conn
	release func() bool // stops watching the context
	timeout time.Duration

	buf   []byte // bytes read; those from next on are not consumed yet
	next  int
	frame resp.Framer
}

// replyBuffer is the initial size of a connection's buffer. It grows only for a larger
// reply that is kept.
const replyBuffer = 16 << 10

// Options of a connection.
type Options struct {
	TLS          *tls.Config   // nil: no TLS
	User         string        // empty: the default user
	Password     string        // sent with AUTH unless empty
	Database     string        // sent with SELECT unless empty
	DialTimeout  time.Duration // bounds the time to connect; none if zero
	ReplyTimeout time.Duration // bounds the wait for the replies to the requests of one Send
}

// Dial connects to addr and authenticates. The connection is closed when ctx ends.
func Dial(ctx context.Context, addr string, o Options) (*Conn, error) {
	d := net.Dialer{Timeout: o.DialTimeout}
	nc, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("connect: %w", err)
	}
	if o.TLS != nil {
		if nc, err = handshake(ctx, nc, addr, o); err != nil {
			return nil, fmt.Errorf("connect to %s: %w", addr, err)
		}
	}
	c := &Conn{nc: nc, timeout: o.ReplyTimeout, buf: make([]byte, 0, replyBuffer)}
	c.release = context.AfterFunc(ctx, func() { nc.Close() })
	if o.Password != "" || o.User != "" {
		auth := []string{"AUTH", o.Password}
		if o.User != "" {
			auth = []string{"AUTH", o.User, o.Password}
		}
		if err := c.Command(auth...); err != nil {
			c.Close()
			return nil, fmt.Errorf("%s: AUTH: %w", addr, err)
		}
	}
	if o.Database != "" {
		if err := c.Command("SELECT", o.Database); err != nil {
			c.Close()
			return nil, fmt.Errorf("%s: SELECT: %w", addr, err)
		}
	}
	return c, nil
}

// handshake makes the TLS session of a connection. It closes nc if it fails.
func handshake(ctx context.Context, nc net.Conn, addr string, o Options) (net.Conn, error) {
	if o.DialTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, o.DialTimeout)
		defer cancel()
	}
	conf := o.TLS
	if conf.ServerName == "" {
		conf = conf.Clone()
		conf.ServerName, _, _ = net.SplitHostPort(addr)
	}
	tc := tls.Client(nc, conf)
	if err := tc.HandshakeContext(ctx); err != nil {
		nc.Close()
		return nil, err
	}
	return tc, nil
}

// Close closes the connection.
func (c *Conn) Close() {
	c.release()
	c.nc.Close()
}

// Send writes requests. The time for their replies, Options.ReplyTimeout, starts now.
func (c *Conn) Send(requests []byte) error {
	if err := c.nc.SetDeadline(time.Now().Add(c.timeout)); err != nil {
		return err
	}
	_, err := c.nc.Write(requests)
	return err
}

// Command sends a command. An error reply is returned as an error.
func (c *Conn) Command(words ...string) error {
	v, err := c.Ask(words...)
	if err == nil && v.IsErr() {
		err = fmt.Errorf("%s", v.Str)
	}
	return err
}

// Ask sends a command and returns the reply.
func (c *Conn) Ask(words ...string) (resp.Value, error) {
	if err := c.Send(Request(nil, words...)); err != nil {
		return resp.Value{}, err
	}
	b, err := c.Reply(true)
	if err != nil {
		return resp.Value{}, err
	}
	v, _, err := resp.ParseValue(bytes.Clone(b))
	return v, err
}

// Request appends a command to dst.
func Request(dst []byte, words ...string) []byte {
	dst = resp.AppendArrayLen(dst, len(words))
	for _, w := range words {
		dst = resp.AppendBulk(dst, []byte(w))
	}
	return dst
}

// Reply reads a reply and sets Head. If keep is set, it also returns the whole reply,
// which is valid until the next call.
func (c *Conn) Reply(keep bool) ([]byte, error) {
	at := c.next // the framer continues here; with keep, the reply starts at next
	first := true
	for {
		n, done, err := c.frame.Next(c.buf[at:])
		if err != nil {
			return nil, fmt.Errorf("reply: %w", err)
		}
		if n > 0 && first { // the framer takes the first line as a whole
			line := c.buf[at : at+n]
			if i := bytes.IndexByte(line, '\r'); i >= 0 {
				line = line[:i]
			}
			c.Head = append(c.Head[:0], line...)
			first = false
		}
		at += n
		if done {
			whole := c.buf[c.next:at]
			c.next = at
			return whole, nil
		}
		if !keep {
			c.next = at
		}
		if at, err = c.fill(at); err != nil {
			return nil, err
		}
	}
}

// fill reads once and keeps the bytes from next on. Because these may move, it returns the
// new position of at.
func (c *Conn) fill(at int) (int, error) {
	if c.next > 0 && (c.next == len(c.buf) || len(c.buf) == cap(c.buf)) {
		n := copy(c.buf, c.buf[c.next:])
		c.buf = c.buf[:n]
		at -= c.next
		c.next = 0
	}
	if len(c.buf) == cap(c.buf) {
		c.buf = append(make([]byte, 0, 2*cap(c.buf)), c.buf...)
	}
	n, err := c.nc.Read(c.buf[len(c.buf):cap(c.buf)])
	c.buf = c.buf[:len(c.buf)+n]
	if n > 0 {
		return at, nil
	}
	return at, err
}
