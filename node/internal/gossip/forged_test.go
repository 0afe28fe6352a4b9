package gossip

import (
	"errors"
	"log/slog"
	"net"
	"strings"
	"testing"
)

// forgedDeath returns memberlist's packet that says that a node is dead, in the clear.
func forgedDeath(label, node string) []byte {
	const deadMessage = 5
	text := func(s string) string { return "\xda\x00" + string([]byte{byte(len(s))}) + s }
	return []byte("\xf4" + string([]byte{byte(len(label))}) + label + string([]byte{deadMessage}) +
		"\x83" + text("Incarnation") + "\xce\x7f\xff\xff\xff" + text("Node") + text(node) + text("From") + text(node))
}

// A packet from somebody without the key is not believed.
func TestForgedPacket(t *testing.T) {
	noLeak(t)
	var said lockedBuffer
	conf := config(1)
	conf.Logger = slog.New(slog.NewTextHandler(&said, &slog.HandlerOptions{Level: slog.LevelDebug}))
	a := start(t, conf)
	start(t, config(2, a.LocalAddr()))
	sees(t, a, 1, 2)
	before, _ := a.Lookup(id(2))
	nc, err := net.Dial("udp", a.LocalAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	eventually(t, func() error {
		_, err := nc.Write(forgedDeath(conf.Label, id(2)))
		if err == nil && !strings.Contains(said.String(), "Decrypt packet failed") {
			err = errors.New("the packet was not refused: " + said.String())
		}
		return err
	})
	if after, _ := a.Lookup(id(2)); after != before {
		t.Errorf("a forged packet has changed %+v into %+v", before, after)
	}
}
