package shard

import (
	"fmt"
	"strings"
	"testing"

	"millrace/internal/protocol/call"
)

// A blocked XREADGROUP gets an entry that is behind more others than one record passes over.
func TestServedInSteps(t *testing.T) { onFakeClock(t, testServedInSteps) }

func testServedInSteps(t *testing.T) {
	c := newStreamCluster(t, "a")
	c.startAll()
	n := c.leader()
	do := func(lines ...string) {
		t.Helper()
		cl, done := newCall(call.Write, n.shard.lead.leads())
		cl.Cmds, cl.Multi = nil, len(lines) > 1
		for _, line := range lines {
			var argv [][]byte
			for word := range strings.FieldsSeq(line) {
				argv = append(argv, []byte(word))
			}
			cl.Cmds = append(cl.Cmds, argv)
		}
		n.shard.Submit(cl)
		if got, err := await(t, done); err != nil || got[0] == '-' || strings.Contains(got, "\n-") {
			t.Fatalf("%s: %.200q, %v", lines[0], got, err)
		}
	}
	const misses = 45_000
	for from := 1; from <= misses; from += 5000 {
		lines := make([]string, 5000)
		for i := range lines {
			lines[i] = fmt.Sprintf("XADD s %d k miss", from+i)
		}
		do(lines...)
	}
	do(fmt.Sprintf("XADD s %d k wanted", misses+1))
	served := func(name string, done <-chan call.Result) {
		t.Helper()
		if got, err := await(t, done); err != nil || !strings.Contains(got, "wanted") {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	read := func(group string, rest ...string) <-chan call.Result {
		_, done := n.block(0, append([]string{"XREADGROUP", "GROUP", group, "c"}, rest...)...)
		return done
	}

	do("XGROUP CREATE s filter 0", "XGROUP CFGSET s filter FILTER f.k=='wanted'")
	served("a filter", read("filter", "STREAMS", "s", ">"))

	do("XGROUP CREATE t filter 0 MKSTREAM")
	done := read("filter", "NOACK", "STREAMS", "t", "s", ">", ">")
	n.waiting(t, 1)
	do("XGROUP SETID s filter 0")
	served("set back while it waits", done)

	do("XGROUP CREATE s claim 0", "XGROUP CREATE s retry 0", "XGROUP CFGSET s retry ACK-TIMEOUT 1s")
	do(fmt.Sprintf("XGROUP SETID s retry %d", misses-2500))
	do("XREADGROUP GROUP retry lost STREAMS s >")
	for range 5 {
		do("XREADGROUP GROUP claim lost STREAMS s >")
	}
	do("XTRIM s MAXLEN 1")
	c.clock.Add(2000)
	served("deleted retries", read("retry", "STREAMS", "s", ">"))
	served("deleted claims", read("claim", "CLAIM", "1000", "STREAMS", "s", ">"))
}
