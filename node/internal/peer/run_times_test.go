package peer

import (
	"testing"
	"time"

	"millrace/internal/base/timing"
	"millrace/internal/protocol/call"
)

type threeTimes [3]uint32

func (t *threeTimes) Ran(i int, micros uint32) { t[i] += micros }

func TestRunTimesReachTheSender(t *testing.T) {
	n := newNet(t, 2, nil)
	a, b := n.nodes[0], n.nodes[1]
	b.handler.onSubmit(func(c *call.Call) {
		timing.Report(c.Tag, 0, 5*time.Microsecond)
		timing.Report(c.Tag, 2, time.Second)
		c.Done(call.Result{Reply: []byte("abc"), Ends: []int{1, 2, 3}})
	})
	connect(t, a, b)
	var got threeTimes
	ping := [][]byte{[]byte("PING")}
	r := wait(t, "reply", send(a.Peers, b.id, &call.Call{Kind: call.Read, Proto: 2, Cmds: [][][]byte{ping, ping, ping}, Tag: &got}))
	if string(r.Reply) != "abc" || r.Replies() != 3 || got != (threeTimes{5, 0, 1e6}) {
		t.Errorf("%+v with the times %v", r, got)
	}
}
