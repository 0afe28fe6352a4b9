package test

import (
	"strings"
	"testing"
	"time"

	"millrace/internal/base/level"
)

func TestKeylessEntries(t *testing.T) {
	for _, kind := range []string{"ORDERED k", "FAIR k"} {
		c := &crew{changeRig: newChangeRig(t)}
		c.setLevel(level.Five)
		c.change("XPART CREATE s 1 BY k", "XGROUP CREATE s g 0 "+kind)
		want := func(count string) {
			t.Helper()
			c.at(0, "XREADGROUP GROUP g c STREAMS @ >")
			for _, s := range c.Shards {
				s.State.Reset() // so that the records are decoded again
			}
			for _, line := range []string{"XINFO STREAM @ POLICY", "XINFO GROUPS @ POLICY"} {
				text := changeText(c.at(0, line))
				_, rest, found := strings.Cut(text, "keyless ")
				if found != (count != "") || !strings.HasPrefix(rest, count) {
					t.Errorf("%s: %s answers %s, want keyless %q", kind, line, text, count)
				}
			}
		}
		c.at(0, "XADD @ * K a")
		want("")
		c.setLevel(level.KeylessAreCounted)
		c.at(0, "XADD @ * other 1 k a")
		want("")
		c.at(0, "XADD @ * K a")
		c.at(0, "XADD @ * other k")
		c.at(0, "XADD @ DELAY 1s * K a")
		want("2")
		c.settle(2 * time.Second)
		want("3")
	}
}
