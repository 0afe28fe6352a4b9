package shard

import (
	"sync/atomic"
	"testing"

	"millrace/internal/protocol/call"
)

type totalTime struct{ micros atomic.Uint32 }

func (t *totalTime) Ran(_ int, micros uint32) { t.micros.Add(micros) }

// The clock is real, because a command takes no time on the fake one.
func TestCallsAreTimed(t *testing.T) {
	c := newStreamCluster(t, "a")
	c.hurry()
	c.startAll()
	l := c.leader()
	for kind, argv := range map[call.Kind][]string{call.Write: {"XADD", "s", "*", "f", "v"}, call.Read: {"XRANGE", "s", "-", "+"}} {
		var total totalTime
		sent, done := newCall(kind, l.shard.lead.leads(), argv...)
		sent.Tag = &total
		l.shard.Submit(sent)
		if _, err := await(t, done); err != nil || total.micros.Load() == 0 {
			t.Errorf("%s: %d µs, %v", argv[0], total.micros.Load(), err)
		}
	}
}
