package mirror

import (
	"context"
	"errors"
	"net"
	"testing"

	"millrace/admin"
	"millrace/resp"
	"millrace/stream/protocol"
)

func TestCheckVersion(t *testing.T) {
	info := func(version string) resp.Value {
		return resp.BulkString("# Server\r\nredis_version:8.6.3\r\nmillrace_version:" + version + "\r\n")
	}
	for _, tc := range []struct {
		reply resp.Value
		want  error
	}{
		{info("0.2.0"), ErrOldSource},
		{info("1.1.0+b7bace4"), ErrOldSource},
		{info("1.2.0"), nil},
		{info("1.10.0-dev"), nil},
		{info("2.0.0"), nil},
		{resp.Err("NOPERM User mirror has no permissions to run the 'info' command"), nil},
	} {
		here, there := net.Pipe()
		go func() {
			defer there.Close()
			_, _ = there.Read(make([]byte, 1<<10))
			_, _ = there.Write(resp.Encode(tc.reply, 2))
		}()
		c := admin.NewConn(t.Context(), here, MaxReplyBytes)
		if err := CheckVersion(c); !errors.Is(err, tc.want) {
			t.Errorf("%q: %v, want %v", tc.reply.Str, err, tc.want)
		}
		c.Close()
	}
}

// A page of release 0.1 has no version, and lacks facts without which a mirror would delete streams or lose fences.
func TestPageWithoutVersionIsRefused(t *testing.T) {
	empty := Feed(func(context.Context, any, ...string) error { return nil })
	if _, err := empty.heads(t.Context(), protocol.Mirror{}, 0); !errors.Is(err, ErrOldSource) {
		t.Error(err)
	}
}
