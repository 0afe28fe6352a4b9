package observe

import (
	"context"
	"errors"
	"net"
	"net/url"
	"strings"

	"github.com/spf13/pflag"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/resp"
)

// eitherPort asks the client port of a node, and its HTTP pages if --addr turns out to be their address. Without --addr,
// it also asks the pages if the client port is closed or wants a password, because they need none on the same machine.
type eitherPort struct {
	*cli.Operator
	flags    *pflag.FlagSet
	httpAddr string // --addr, or the default of a node
}

func (e eitherPort) status(ctx context.Context) (st admin.Status, err error) {
	err = e.ask(func(from statusSource) (err error) {
		st, err = from.status(ctx)
		return err
	})
	return st, err
}

func (e eitherPort) ready(ctx context.Context) error {
	return e.ask(func(from statusSource) error { return from.ready(ctx) })
}

func (e eitherPort) ask(question func(statusSource) error) error {
	clientErr := question(clientDoor{e.Operator})
	if !e.pagesMayAnswer(clientErr) {
		return clientErr
	}
	pages, err := newHTTPClient(e.httpAddr, &e.Secure)
	if err == nil {
		err = pages.login(e.flags, e.Operator)
	}
	if err == nil {
		err = question(pages)
	}
	_, unreached := errors.AsType[*url.Error](err)
	if unreached || err != nil && admin.Refused(clientErr, "NOAUTH") {
		return clientErr
	}
	return err
}

func (e eitherPort) pagesMayAnswer(clientErr error) bool {
	if e.httpAddr == e.Addr {
		_, otherProtocol := errors.AsType[*resp.ProtocolError](clientErr)
		return otherProtocol && !strings.Contains(e.Addr, ",")
	}
	op, ok := errors.AsType[*net.OpError](clientErr)
	return ok && op.Op == "dial" || admin.Refused(clientErr, "NOAUTH")
}
