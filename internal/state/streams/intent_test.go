package streams_test

import (
	"fmt"
	"slices"
	"testing"

	"millrace/internal/format/intent"
	"millrace/internal/state"
	"millrace/kv"
)

// TestWorkOfIntents is TestWorkOfARecord for the commands of intents. Package courier tests what they do.
func TestWorkOfIntents(t *testing.T) {
	r := manyPending(t, 2000, 0)
	slot := kv.Slot([]byte("s"))
	home := slot - slot%kv.SectionSlots
	deliver := func(seq uint64, cmds ...[][]byte) [][]byte {
		d := intent.Delivery{ID: intent.ID{Seq: seq}, Path: intent.Below(nil, 0), Cmds: cmds}
		return intent.Command(intent.CmdDeliver, slot, 0, d.Append(nil))
	}
	for seq := range uint64(3000) {
		r.run(deliver(seq, argvOf("XDEL", "s", fmt.Sprint(seq))))
	}
	in := intent.Intent{Then: argvOf("DEL", "s")}
	begin := intent.Command(intent.CmdBegin, slot, 0, in.Append(nil))
	begun, err := intent.AnswerIn(r.run(begin))
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		argv [][]byte
		want intent.Status
	}{
		{begin, intent.Done},
		{deliver(5000, slices.Repeat([][][]byte{argvOf("XADD", "s", "MAXLEN", "5", "*", "f", "v")}, 30_000)...), intent.More},
		{intent.Command(intent.CmdEnd, home, 0, begun.Payload), intent.Done},
		{intent.Command(intent.CmdForget, home, 0, intent.ID{Seq: 4000}.Append(nil)), intent.More},
	} {
		c, _ := state.Lookup(tc.argv)
		ops, reply := r.worksOn(tc.argv)
		if a, err := intent.AnswerIn(reply); err != nil || a.Status != tc.want || ops > c.Work.Most(len(tc.argv), 0) {
			t.Errorf("%s: status %d, %v; %d operations, and the bound is %+v", c.Name, a.Status, err, ops, c.Work)
		}
	}
}
