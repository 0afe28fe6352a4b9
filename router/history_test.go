package router

import (
	"fmt"
	"strings"
	"testing"

	"millrace/internal/protocol/call"
)

// TestHistory reads the history of a consumer, which no record does.
func TestHistory(t *testing.T) { onFakeClock(t, testHistory) }

func testHistory(t *testing.T) {
	g := newRig(t, 2, nil)
	c := g.dial()
	a, b, d := g.cl.key(0, 0), g.cl.key(0, 1), g.cl.key(1, 0)
	c.want("XREADGROUP GROUP g c STREAMS "+a+" 0", "-NOGROUP No such key '"+a+"' or consumer group 'g' in XREADGROUP with GROUP option")
	value := strings.Repeat("v", 300_000)
	for _, key := range []string{a, b, d} {
		c.want("XGROUP CREATE "+key+" g 0 MKSTREAM", "+OK")
		c.want("XREADGROUP GROUP g c BLOCK 0 STREAMS "+key+" 0", fmt.Sprintf("[[%q, []]]", key))
	}
	var entries []string
	for i := range 8 {
		c.want(fmt.Sprintf("XADD %s %d-1 f %s", a, i+1, value), fmt.Sprintf("%q", fmt.Sprint(i+1, "-1")))
		c.do("XREADGROUP GROUP g c STREAMS " + a + " >")
		entries = append(entries, fmt.Sprintf(`["%d-1", ["f", %q]]`, i+1, value))
	}
	c.want("XADD "+d+" 1-1 f d", `"1-1"`)
	c.do("XREADGROUP GROUP g c STREAMS " + d + " >")
	all := fmt.Sprintf("[%q, [%s]]", a, strings.Join(entries, ", "))
	c.want("XREADGROUP GROUP g c STREAMS "+a+" 0", "["+all+"]")
	c.want("XREADGROUP GROUP g c COUNT 1 STREAMS "+a+" 3-0", fmt.Sprintf("[[%q, [%s]]]", a, entries[2]))
	c.want(fmt.Sprintf("XREADGROUP GROUP g c STREAMS %s %s %s %s 0 0 > 0", a, b, d, d),
		fmt.Sprintf(`[%s, [%q, []], [%q, [["1-1", ["f", "d"]]]]]`, all, b, d))
	c.want(fmt.Sprintf("XREADGROUP GROUP g c MAXCOUNT 1 STREAMS %s %s 0 0", d, a), fmt.Sprintf(`[[%q, [["1-1", ["f", "d"]]]]]`, d))
	c.want("XREADGROUP GROUP g c STREAMS "+a+" $", "-ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history "+
		"of this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.")
	if got := c.do("XPENDING " + a + " g 3-1 3-1 1"); !strings.HasSuffix(got, ", :4]]") {
		t.Errorf("after three histories the entry is %s", got)
	}
	for shard := range 2 {
		for _, line := range g.cl.applied(shard) {
			if words := strings.Fields(line); strings.EqualFold(words[0], "XREADGROUP") && words[len(words)-1] == "0" {
				t.Errorf("a record has read a history: %.100s", line)
			}
		}
	}
}

// TestHistoryChanges changes a history after it was read and before its deliveries are counted.
func TestHistoryChanges(t *testing.T) { onFakeClock(t, testHistoryChanges) }

func testHistoryChanges(t *testing.T) {
	for _, test := range []struct {
		changes, tries int
	}{{1, 2}, {2, 3}, {5, 3}} {
		g := newRig(t, 1, nil)
		c := g.dial()
		key := g.cl.key(0, 0)
		c.want("XGROUP CREATE "+key+" g 0 MKSTREAM", "+OK")
		for i := range 9 {
			c.do(fmt.Sprintf("XADD %s %d-1 f v", key, i+1))
		}
		c.do("XREADGROUP GROUP g c STREAMS " + key + " >")
		tries := 0
		g.cl.setFault(func(_ string, c *call.Call) fault {
			if string(c.Cmds[0][0]) == "_XREVIEWED" {
				if tries++; tries <= test.changes {
					g.cl.put(0, fmt.Sprintf("XACK %s g %d-1", key, tries))
				}
			}
			return fault{}
		})
		got := c.do("XREADGROUP GROUP g c COUNT 1 STREAMS " + key + " 0")
		first := min(test.changes, reviewTries) + 1
		if want := fmt.Sprintf(`[[%q, [["%d-1", ["f", "v"]]]]]`, key, first); got != want || tries != test.tries {
			t.Errorf("%d changes: got %s after %d tries, want %s after %d", test.changes, got, tries, want, test.tries)
		}
		for id, times := range map[int]string{first: ":2", first + 1: ":1"} {
			if got := c.do(fmt.Sprintf("XPENDING %s g %d-1 + 1", key, id)); !strings.HasSuffix(got, times+"]]") {
				t.Errorf("%d changes: entry %d-1 is %s", test.changes, id, got)
			}
		}
	}
}

// TestHistoryBehindSpentEntries reads a history that begins with more used-up entries than one record gives up.
func TestHistoryBehindSpentEntries(t *testing.T) { onFakeClock(t, testHistoryBehindSpentEntries) }

func testHistoryBehindSpentEntries(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	key := g.cl.key(0, 0)
	c.want("XGROUP CREATE "+key+" g 0 MKSTREAM", "+OK")
	c.want("XGROUP CFGSET "+key+" g MAX-DELIVERIES 3", "+OK") // so that second deliveries come in batches
	const usedUp = 10_500
	for i := range usedUp + 1 {
		g.cl.put(0, fmt.Sprintf("XADD %s %d f v", key, i+1))
	}
	for _, from := range []string{">", ">", "0", "5250"} { // two deliveries for all but the last
		g.cl.put(0, fmt.Sprintf("XREADGROUP GROUP g c COUNT %d STREAMS %s %s", usedUp/2, key, from))
	}
	c.want("XGROUP CFGSET "+key+" g MAX-DELIVERIES 2", "+OK")
	g.cl.put(0, "XREADGROUP GROUP g c STREAMS "+key+" >")
	c.want("XREADGROUP GROUP g c STREAMS "+key+" 0", fmt.Sprintf(`[[%q, [["%d-0", ["f", "v"]]]]]`, key, usedUp+1))
}
