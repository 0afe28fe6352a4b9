package test

import (
	"fmt"
	"testing"
	"time"
)

// serveUntil lets four workers take one job at a time from the holders in turn, ten a second, until they have got n jobs of other keys
// than flood. It returns the number of jobs of that key meanwhile, and gives up at most.
func (c *crew) serveUntil(n int, flood string, most int) (flooded int) {
	c.t.Helper()
	for p, idle := 0, 0; n > 0 && flooded < most; p = (p + 1) % c.holders() {
		if idle++; idle > 100*c.holders() {
			c.t.Fatal("the group delivers nothing")
		}
		c.step()
		if c.at(p, "_XREADY GROUP g c STREAMS @ >").Elems[0].Int == 1 {
			if v := c.at(p, "XREADGROUP GROUP g c COUNT 1 STREAMS @ >"); !v.IsNull() {
				e := v.Elems[1].Elems[0]
				j := job{string(e.Elems[0].Str), string(e.Elems[1].Elems[1].Str)}
				if c.held, idle = append(c.held, j), 0; j.key == flood {
					flooded++
				} else {
					n--
				}
			}
		}
		if len(c.held) == 4 || idle >= c.holders() {
			c.ack(min(1, len(c.held)))
			c.Sleep(100 * time.Millisecond)
		}
	}
	return flooded
}

// One key has a backlog from before each change. The entries of other keys must not wait for its end, whether they were added before
// the change or after it.
func TestFairGroupStaysFairAcrossChanges(t *testing.T) {
	const backlog, others, most = 5000, 8, 100
	for _, options := range []string{"", "KEY-PENDING OFF", "MAX-PENDING 4", "MAX-PENDING 1", "RATE 5/1s", "KEY-PENDING OFF MAX-PENDING 4 RATE 5/1s"} {
		t.Run(options, func(t *testing.T) {
			c, flood := newCrew(t, 0, "FAIR k "+options), keyIn(3, 4) // both changes move it
			for i, change := range []string{"XPART CONVERT s 2 BY k", "XPART SCALE s 4"} {
				c.put(flood, backlog)
				c.put(fmt.Sprint("before", i), 1)
				c.change(change)
				c.put(flood, 200)
				for key := range others {
					c.put(fmt.Sprint("after", i, "-", key), 1)
				}
				if got := c.serveUntil(1+others, flood, most); got == most {
					t.Fatalf("after %s, other keys still wait behind %d jobs of one key", change, got)
				}
			}
		})
	}
}
