package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"millrace/admin"
)

// Do runs a subcommand of MILLRACE and stores its JSON in result.
func (o *Operator) Do(ctx context.Context, result any, words ...string) error {
	return o.With(ctx, func(c *admin.Conn) error { return c.Operate(result, words...) })
}

// Connect returns a connection that has logged in, and that ends with ctx. Several goroutines may call it.
func (o *Operator) Connect(ctx context.Context) (*admin.Conn, error) {
	nc, err := o.Dial(ctx)
	if err != nil {
		return nil, o.Explain(o.Addr, err)
	}
	c := admin.NewConn(ctx, nc, 0)
	if err = o.logIn(c); err == nil && o.Selects {
		_, err = c.Do("SELECT", fmt.Sprint(o.Database))
	}
	if err != nil {
		c.Close()
		return nil, o.Explain(c.Addr(), err)
	}
	return c, nil
}

// logIn sends the password. Without one it still exchanges a command over TLS, because a node refuses
// a certificate only after the client's handshake is done, and a change must not be in doubt for that.
func (o *Operator) logIn(c *admin.Conn) (err error) {
	switch {
	case o.Password != "" || o.User != "default":
		_, err = c.Do("AUTH", o.User, o.Password)
	case o.Secure.On:
		if _, err = c.Do("PING"); admin.Refused(err, "NOAUTH", "NOPERM") {
			return nil
		}
	}
	return err
}

// With calls use with such a connection, and adds a remedy to its errors.
func (o *Operator) With(ctx context.Context, use func(*admin.Conn) error) error {
	c, err := o.Connect(ctx)
	if err == nil {
		defer c.Close()
		if err = use(c); errors.Is(err, admin.ErrNoReply) || admin.Refused(err, admin.NeedsTLS) {
			err = o.Explain(c.Addr(), err)
		}
	}
	_, explained := errors.AsType[*causeError](err)
	switch {
	case admin.Refused(err, "NOAUTH"):
		return fmt.Errorf("%w Name a file with the password in --password-file", err)
	case explained || !errors.Is(err, admin.ErrNoReply):
		return err
	case errors.Is(err, admin.ErrInDoubt):
		if o.lacksLeader(ctx) {
			return fmt.Errorf("%w: a shard has no leader that answers", err)
		}
		return err
	case errors.Is(context.Cause(ctx), context.DeadlineExceeded):
		return &CodeError{ExitUnhealthy, fmt.Errorf("%s has not answered within %v (--timeout)", o.Addr, o.Timeout)}
	case ctx.Err() != nil:
		return errors.New("interrupted")
	case o.lacksLeader(ctx):
		return errNoLeader
	}
	return fmt.Errorf("%w: the node has stopped, or --addr wants the address for clients", err)
}

// errNoLeader stands for the error that a node withholds in a numbered database, where it closes the connection instead.
const errNoLeader = admin.Refusal("CLUSTERDOWN A shard has no leader that answers, and the node has closed the connection. See millrace status.")

// lacksLeader reports whether the node still answers, and misses the leader of a shard. It asks for a list, which any reader may.
func (o *Operator) lacksLeader(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*StatusTimeout)
	defer cancel()
	c, err := o.Connect(ctx)
	if err != nil {
		return false
	}
	defer c.Close()
	l, err := c.Streams(admin.Query{Count: 1})
	return admin.Refused(err, "CLUSTERDOWN") || err == nil && len(l.Missing) > 0
}

// DialTimeout limits the connection to one address, so that the next one gets its turn.
const DialTimeout = 5 * time.Second

// Dial returns a connection to the first address that takes one, with TLS if o has it. It does not log in.
func (o *Operator) Dial(ctx context.Context) (nc net.Conn, err error) {
	conf, err := o.Secure.Config()
	if err != nil {
		return nil, err
	}
	plain := &net.Dialer{Timeout: DialTimeout}
	dial := plain.DialContext
	if conf != nil {
		dial = (&tls.Dialer{NetDialer: plain, Config: conf}).DialContext
	}
	for addr := range strings.SplitSeq(o.Addr, ",") {
		if nc, err = dial(ctx, "tcp", addr); err == nil {
			return nc, nil
		}
	}
	// A node that freezes or dies in the handshake of TLS is away, as one that refuses the connection is.
	away := []error{context.DeadlineExceeded, context.Canceled, io.EOF, io.ErrUnexpectedEOF}
	if slices.Contains(away, err) {
		err = &net.OpError{Op: "handshake", Net: "tcp", Err: err}
	}
	return nil, fmt.Errorf("no node at %s: %w", cmp.Or(o.AddrName, "--addr"), err)
}

// At returns an operator for another node of the cluster.
func (o *Operator) At(n *admin.NodeStatus) *Operator {
	there := *o
	there.Addr = n.ClientAddr
	if o.Secure.On || there.Addr == "" {
		there.Addr = n.ClientTLSAddr
	}
	return &there
}

// StatusTimeout limits one request for the status.
const StatusTimeout = 5 * time.Second
