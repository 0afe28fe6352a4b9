package test

import (
	"fmt"
	"strings"
	"testing"

	"millrace/state/statetest"
	"millrace/stream/protocol"
)

// _XWEIGH finds a large entry if the read can get to it.
func TestWeigh(t *testing.T) {
	const large = 100_000
	r := statetest.NewRig(t)
	fill(r, "s", 1, 300)
	r.Do("XADD s 301 f " + strings.Repeat("x", large))
	fill(r, "s", 302, 600)
	r.Do("XGROUP CREATE s g 0")
	weight := func(options string) int64 {
		return r.Read(statetest.Commands("_XWEIGH GROUP g c " + options + " STREAMS s >")...)[0].Int
	}
	if w := weight("COUNT 10"); w < protocol.MaxReadGroupBytes || w > protocol.MaxReadGroupBytes+large/2 {
		t.Errorf("ten small entries weigh %d", w)
	}
	r.Do("XREADGROUP GROUP g c COUNT 295 STREAMS s >")
	for _, options := range []string{"COUNT 10", ""} {
		if w := weight(options); w < protocol.MaxReadGroupBytes+large {
			t.Errorf("with %q, the large entry weighs %d", options, w)
		}
	}
	r.Do("XREADGROUP GROUP g c STREAMS s >")
	if idle, claims := weight(""), weight("CLAIM 0"); idle != 0 || claims != -1 {
		t.Errorf("no entry weighs %d, and claims weigh %d", idle, claims)
	}
}

// The XREADs of a transaction end early enough for its budget, however long their backlogs are.
func TestXReadsOfTransactionFit(t *testing.T) {
	r := statetest.NewRig(t)
	for id := 1; id <= 300; id++ {
		r.Do(fmt.Sprintf("XADD s %d f %s", id, strings.Repeat("x", 1000)))
	}
	r.State.LowerBudgets(0, 1<<20)
	replies := r.Apply(statetest.Commands("XREAD STREAMS s 0", "XREAD STREAMS s 0", "XREAD STREAMS s 0", "SET k v")...)
	if len(replies) != 4 || replies[2].IsErr() || replies[2].IsNull() {
		t.Errorf("the transaction answers %.200v", replies)
	}
}
