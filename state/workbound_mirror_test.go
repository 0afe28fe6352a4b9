package state_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"millrace/internal/keyspace"
	"millrace/state"
	"millrace/state/statetest"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// TestWorkOfMirroredState is TestWorkOfARecord for the commands that need the guard of a mirror. Each page is full.
func TestWorkOfMirroredState(t *testing.T) {
	const n = 2500
	source, copied := statetest.NewRig(t), statetest.NewRig(t)
	source.Do("XGROUP CREATE s g 0 MKSTREAM ORDERED k")
	source.Do("XGROUP CFGSET s g ACK-TIMEOUT 1h")
	var adds, delays []string
	for i := range n {
		adds = append(adds, fmt.Sprintf("XADD s %d-%d k %d", source.NowMS+1000, i, i))
		delays = append(delays, fmt.Sprintf("XADD s IDMP p%d 1 DELAY 1s * k %d", i, i))
	}
	source.Apply(statetest.Commands(append(delays, adds...)...)...)
	source.ReadAll("g", "s")

	copied.Do("_MIRROR m following s host:1 c")
	guard := func(last string) [][]byte {
		return statetest.Argv("_MIRRORED", "s", fmt.Sprint(copied.NowMS), last, "1")
	}
	copied.Apply(append([][][]byte{guard("0-0")}, statetest.Commands(append(adds, "XGROUP CREATE s g 0 ORDERED k")...)...)...)
	last := fmt.Sprintf("%d-%d", source.NowMS+1000, n-1)
	measure := func(name string, argv [][]byte) {
		t.Helper()
		all := state.Commands()
		c := all[slices.IndexFunc(all, func(c *keyspace.Command) bool { return c.Name == name })]
		counts, reply := copied.CountsOn(guard(last), argv)
		if most := c.Work.Most(len(argv), 1); reply.IsErr() || reply.IsNull() || counts.Ops > most {
			t.Errorf("%s answers %.100v after %d operations, and the bound is %d", name, reply, counts.Ops, most)
		}
		copied.Apply(guard(last), argv)
	}
	for _, span := range []protocol.StateSpan{{Section: protocol.SectionScheduled}, {Section: protocol.SectionTokens}, {Section: protocol.SectionHeld, Group: []byte("g")}} {
		span.To = streamid.Max
		query, _ := json.Marshal(protocol.StateQuery{Spans: []protocol.StateSpan{span}})
		var page protocol.StatePage
		if err := json.Unmarshal(source.Read(statetest.Argv("_STATE", "s", string(query)))[0].Str, &page); err != nil || len(page.Rest) == 0 {
			t.Fatalf("section %d does not fill a page: %v", span.Section, err)
		}
		words, err := protocol.SetStateWords("s", &page)
		if err != nil {
			t.Fatal(err)
		}
		measure("_setstate", statetest.Argv(words...))
	}
	measure("_mirrordue", statetest.Argv("_MIRRORDUE", "s", "0-1", streamid.Max.String()))
	measure("_mirrorlowered", statetest.Argv("_MIRRORLOWERED", "s", "1"))
}
