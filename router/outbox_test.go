package router

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"millrace/resp"
)

// echoes returns n commands whose replies have 8 KiB each, and begin with their numbers.
func echoes(n int) (commands []byte) {
	for i := range n {
		commands = resp.AppendCommand(commands, []byte("ECHO"), fmt.Appendf(nil, "%-8192d", i))
	}
	return commands
}

// A client may send more than all buffers hold before it reads the first reply.
func TestClientSendsFirst(t *testing.T) {
	t.Parallel()
	c := newRig(t, 1, nil).dial()
	const n = 3000
	c.nc.SetWriteDeadline(time.Now().Add(patience))
	c.raw(echoes(n))
	c.send("SET k v", "GET k", "QUIT")
	for i := range n {
		if v, err := c.read(); err != nil || strings.TrimSpace(string(v.Str)) != fmt.Sprint(i) {
			t.Fatalf("reply %d: %.20q, %v", i, v.Str, err)
		}
	}
	for _, want := range []string{"OK", "v", "OK"} {
		if v, err := c.read(); err != nil || string(v.Str) != want {
			t.Fatalf("got %q, %v; want %s", v.Str, err, want)
		}
	}
	if _, err := c.read(); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("after QUIT: %v", err)
	}
}

// A client that never reads is still closed once its replies have reached their bound.
func TestClientOnlySends(t *testing.T) {
	t.Parallel()
	c := newRig(t, 1, func(cfg *Config) { cfg.Limits.OutputHardBytes, cfg.Limits.WriteStall = 4<<20, time.Second }).dial()
	c.nc.SetWriteDeadline(time.Now().Add(patience))
	var err error
	for commands, sent := echoes(128), 0; err == nil && sent < 256; sent++ {
		_, err = c.nc.Write(commands)
	}
	if err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the client was not closed: %v", err)
	}
}
