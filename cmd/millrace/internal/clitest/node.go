package clitest

import (
	"net"
	"strings"
	"testing"

	"millrace/resp"
)

// DeadAddr is an address on which nobody listens. The system gives its port to no server by chance.
const DeadAddr = "127.0.0.1:1"

// ClientPort answers each connection like a node on which reply runs MILLRACE. It returns its
// address.
func ClientPort(t *testing.T, password string, reply func(words string) resp.Value) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() { // ends with l
		for {
			nc, err := l.Accept()
			if err != nil {
				return
			}
			in, authed := resp.NewReader(nc, resp.DefaultLimits), password == ""
			for {
				argv, err := in.ReadCommand()
				if err != nil {
					break
				}
				v := resp.Err("NOAUTH Authentication required.")
				switch {
				case string(argv[0]) == "AUTH":
					authed = string(argv[1])+" "+string(argv[2]) == "default "+password
					v = resp.OK
				case authed:
					words := make([]string, len(argv))
					for i, w := range argv {
						words[i] = string(w)
					}
					v = reply(strings.Join(words, " "))
				}
				if string(v.Str) == string(HangUp.Str) {
					nc.Close()
					break
				}
				_, _ = nc.Write(resp.Encode(v, 2))
			}
			nc.Close()
		}
	}()
	return l.Addr().String()
}

// HangUp is the reply in whose place a ClientPort closes the connection.
var HangUp = resp.Err("HANGUP")
