package migrate

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"millrace/admin"
	"millrace/internal/kv"
	"millrace/resp"
)

// A SET that needs its key cannot delete it first. If the target refuses the new value, the old one must go all the same.
func TestRefusedSetDeletesOldValue(t *testing.T) {
	var deleted atomic.Bool
	target := newPool(t.Context(), func(ctx context.Context) (*admin.Conn, error) {
		client, server := net.Pipe()
		go func() {
			defer server.Close()
			for in := resp.NewReader(server, resp.DefaultLimits); ; {
				argv, err := in.ReadCommand()
				if err != nil {
					return
				}
				reply := ":0\r\n"
				switch string(argv[0]) {
				case "SET":
					reply = "-ERR The command has more than 4 MiB\r\n"
				case "DEL":
					deleted.Store(true)
				}
				server.Write([]byte(reply))
			}
		}()
		t.Cleanup(func() { client.Close() })
		return admin.NewConn(ctx, client, 1<<10), nil
	})
	r := new(Import).newRound(place{})
	r.Match = "*"
	r.set([]string{"SET", "k", strings.Repeat("x", 5<<20), "KEEPTTL"})
	var refusal error
	q := sequence{target: target, position: "p", report: func(_ step, err error) error { refusal = err; return nil }}
	if err := q.apply(r.steps[lane{r.Import, kv.Slot([]byte("k"))}]); err != nil || refusal == nil || !deleted.Load() {
		t.Errorf("error %v, refusal %v, deleted %t", err, refusal, deleted.Load())
	}
}
