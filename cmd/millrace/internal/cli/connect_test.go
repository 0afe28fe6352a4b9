package cli

import (
	"context"
	"io"
	"net"
	"sync"
	"testing"

	"millrace/admin"
)

// A backup or an import must try again if a node freezes or dies in the handshake of TLS. A server without TLS does not get better.
func TestBrokenHandshake(t *testing.T) {
	for name, test := range map[string]struct {
		reply   string
		freezes bool
		passing bool
	}{
		"frozen":           {freezes: true, passing: true},
		"dead":             {passing: true},
		"dead in a record": {reply: "\x16\x03\x03\x00\x10abc", passing: true},
		"no TLS":           {reply: "-ERR unknown command\r\n"},
	} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		ctx, giveUp := context.WithCancel(t.Context())
		var serving sync.WaitGroup
		serving.Go(func() {
			c, err := l.Accept()
			if err != nil {
				return
			}
			defer c.Close()
			c.Read(make([]byte, 1))
			if test.freezes {
				giveUp()
			} else {
				io.WriteString(c, test.reply)
				c.(*net.TCPConn).CloseWrite()
			}
			io.Copy(io.Discard, c)
		})
		o := Operator{Addr: l.Addr().String(), Secure: ClientTLS{On: true}}
		if _, err := o.Connect(ctx); err == nil || admin.Passing(err) != test.passing {
			t.Errorf("%s: %v", name, err)
		}
		giveUp()
		l.Close()
		serving.Wait()
	}
}
