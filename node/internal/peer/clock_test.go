package peer

import (
	"testing"
	"time"
)

// Connected nodes know each other's clocks, and remember them when a node has left.
func TestClockOfOtherNode(t *testing.T) {
	const hour = 3_600_000
	n := newNet(t, 2, func(i int, c *Config) {
		c.Clock = func() int64 { return time.Now().UnixMilli() + int64(i)*hour }
	})
	a, b := n.nodes[0], n.nodes[1]
	if ms, ok := a.Clock(b.id); ok {
		t.Errorf("before they are connected, the clock is %d", ms)
	}
	connect(t, a, b)
	ahead := func() int64 {
		ms, ok := a.Clock(b.id)
		if !ok {
			return 0
		}
		return ms - time.Now().UnixMilli()
	}
	eventually(t, "the clock is known", func() bool { return ahead() != 0 })
	if got := ahead(); got > hour || got < hour-60_000 {
		t.Errorf("the clock is ahead by %d ms, want %d", got, hour)
	}
	b.Close()
	if got := ahead(); got > hour || got < hour-60_000 {
		t.Errorf("when the node has left, its clock is ahead by %d ms, want %d", got, hour)
	}
}
