package router

import (
	"sync/atomic"
	"testing"

	"millrace/internal/protocol/call"
)

// A client of a numbered database gets the outcome of a write in doubt, which takes effect once. Database 0 does not ask.
func TestWriteInDoubtIsSettled(t *testing.T) { onFakeClock(t, testWriteInDoubtIsSettled) }

func testWriteInDoubtIsSettled(t *testing.T) {
	for _, tc := range []struct {
		db, verdict, want string
		done              bool
	}{
		{db: "1", done: true, verdict: string(call.Applied) + ":1\r\n", want: ":1"},
		{db: "1", verdict: string(call.NeverApplied), want: ":1"},
		{db: "1", done: true, verdict: string(call.Forgotten)},
		{db: "0", done: true, want: "-" + textInDoubt},
	} {
		g := newRig(t, 1, nil)
		c := g.dialDatabase(tc.db)
		var failed atomic.Bool
		g.cl.setFault(func(_ string, c *call.Call) fault {
			switch {
			case c.RequestID != nil && tc.db == "0":
				t.Error("a call of database 0 has a request ID")
			case c.RequestID != nil && c.Kind == call.Read:
				return fault{reply: []byte(tc.verdict)}
			case c.Kind == call.Write && !failed.Swap(true):
				return fault{err: call.ErrInDoubt, done: tc.done}
			}
			return fault{}
		})
		if tc.want == "" {
			c.send("INCR n")
			c.ended()
		} else {
			c.want("INCR n", tc.want)
		}
		g.dialDatabase(tc.db).want("INCR n", ":2")
	}
}
