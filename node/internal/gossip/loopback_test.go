package gossip

import (
	"bytes"
	"log/slog"
	"net"
	"strings"
	"testing"
)

func TestLoopbackWarning(t *testing.T) {
	for _, tc := range []struct {
		bind, advertise, seeds string
		warns                  bool
	}{
		{"127.0.0.1", "127.0.0.1", "", false},
		{"127.0.0.2", "127.0.0.2", "127.0.0.1:7946 localhost [::1]:7946", false},
		{"0.0.0.0", "192.0.2.1", "192.0.2.2:7946", false},
		{"0.0.0.0", "127.0.1.1", "", true},
		{"127.0.1.1", "127.0.1.1", "db2", true},
		{"0.0.0.0", "127.0.0.1", "db2:7946", true},
		{"192.0.2.1", "::1", "", true},
		{"127.0.0.1", "127.0.0.1", "192.0.2.2", true},
		{"127.0.0.1", "127.0.0.1", "127.0.0.1:1 [2001:db8::2]:7946", true},
	} {
		var log bytes.Buffer
		g := &Gossip{ // it is never started, and so opens no socket
			cfg: Config{Seeds: strings.Fields(tc.seeds)}, log: slog.New(slog.NewTextHandler(&log, nil)),
			addrs: addresses{bind: net.ParseIP(tc.bind), advertise: net.ParseIP(tc.advertise)},
		}
		if g.warnOfLoopback(); strings.Contains(log.String(), "address="+tc.advertise) != tc.warns {
			t.Errorf("%+v: the log has %q", tc, log.String())
		}
	}
}
