package mirror

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/stream/protocol"
)

// The source returns from a snapshot, and takes writes before its mirror looks again.
func TestNewWritesDoNotHideALoss(t *testing.T) {
	const snapshot = "XGROUP CREATE q g 0 MKSTREAM; XADD q 1-1 k kept"
	const others = "XADD {q}busy 1 k kept; XDEL {q}busy 1; XADD {q}busy 2 k kept; XDEL {q}busy 2; DEL {q}busy"
	for name, tc := range map[string]struct{ lost, since string }{
		"greater IDs":    {"XADD q 2-1 k lost; XADD q 2-2 k lost", "XADD q 3-1 k new"},
		"the same IDs":   {"XADD q 2-1 k lost; XADD q 2-2 k lost", "XADD q 2-1 k new; XADD q 2-2 k new; XADD q 2-3 k new"},
		"a trim":         {"XADD q 2-1 k lost; XADD q 2-2 k lost", "XADD q MAXLEN 1 3-1 k new"},
		"a whole stream": {"XADD {q}2 1 k lost; XADD {q}2 2 k lost", "XADD q 3-1 k new; XADD q 3-2 k new"},
		"delayed":        {"XADD q DELAY 9000 * k lost; XADD q DELAY 9000 * k lost", "XADD q DELAY 8000 * k new; XADD q DELAY 8000 * k new"},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := newSites(t)
			a.do("%s; %s; %s", snapshot, tc.lost, others)
			l := newLink(a, b, "")
			l.catchUp()
			l.from, l.memories = newSite(t, level.Seven), [2]memory{} // as under new addresses
			l.from.do("%s; %s", snapshot, tc.since)
			l.catchUp()
			l.wantEqual()
			if aside := fmt.Sprint(b.streams(protocol.Unmirrored)); strings.Count(aside, "lost") != 2 || strings.Contains(aside, "new") {
				t.Errorf("set aside: %s", aside)
			}
			b.check()
		})
	}
}

// Only some shards of the mirror take a new epoch, because the source has lost nothing in the others.
func TestNewWritesDoNotHideALossInAPartition(t *testing.T) {
	for p := range 4 {
		a, earlier, b := newCluster(t, 3, 1000), newCluster(t, 3, 1000), newCluster(t, 4, 1000)
		for _, c := range []*cluster{a, earlier} {
			c.grow("s", 4)
			c.change("s", "XGROUP CREATE s g 0")
			c.add("s", 8)
		}
		l := a.layout("s")
		add := fmt.Sprintf("XADD %s * k %s", l.NameOf(p), keyIn(l, p))
		for range 9 {
			a.ok(a.Run(add))
		}
		f := follow(a, b)
		f.catchUp("s")
		earlier.Sleep(time.Second)
		earlier.ok(earlier.Run(add))
		f.from = earlier
		f.catchUp("s")
		if got := b.Run(fmt.Sprintf("XLEN unmirrored:1001:%s", l.NameOf(p))); got.Int != 9 {
			t.Errorf("partition %d: %d entries are set aside", p, got.Int)
		}
	}
}
