package test

import (
	"errors"
	"strings"
	"testing"

	"millrace/internal/format/cold"
	"millrace/internal/format/intent"
	"millrace/internal/kv"
	"millrace/state/statetest"
)

// partOn returns a command of the protocol with a part that adds 9-0 to s, deletes the cold entry 2-0, and adds 10-0.
func partOn(name string) [][]byte {
	d := intent.Delivery{ID: intent.ID{Seq: 1}, Path: intent.Below(nil, 0), Cmds: [][][]byte{
		statetest.Argv("XADD", "s", "9-0", "f", "v"), statetest.Argv("XDEL", "s", "2-0"), statetest.Argv("XADD", "s", "10-0", "f", "v"),
	}}
	return intent.Command(name, kv.Slot([]byte("s")), 0, d.Append(nil))
}

func TestRehearsalLoadsAndChangesNothing(t *testing.T) {
	r := allCold(t, 8, 0)
	if a, err := intent.AnswerIn(r.run(partOn(intent.CmdRehearse))); err != nil || a.Status != intent.Done {
		t.Fatal(a, err)
	}
	r.wantReply("XLEN s", ":8")
	if r.write(partOn(intent.CmdDeliver)); r.State.Missed() != nil {
		t.Fatal("the delivery misses after the rehearsal")
	}
	r.wantReply("XLEN s", ":9")
}

func TestDeliveryEndsOverALostBlock(t *testing.T) {
	r := allCold(t, 8, 0)
	deliver := func(block int) (intent.Answer, error) {
		lost := cold.Lost{Ref: r.segments()[0].Refs()[block], Cause: errors.New("it is missing")}
		return intent.AnswerIn(r.write(append(partOn(intent.CmdDeliver), []byte(cold.WordLost+lost.Error())))[0])
	}
	if _, err := deliver(1); err == nil || r.State.Missed() == nil {
		t.Fatal("the loss of another block has ended the miss")
	}
	a, err := deliver(0)
	for tries := 0; err == nil && a.Status == intent.More && tries < 3; tries++ {
		a, err = deliver(0)
	}
	if err != nil || a.Status != intent.Done || !strings.Contains(string(a.Payload), "9-0\r\n-TIERLOST the entries from 1-0 to 4-0") {
		t.Fatalf("%+v, %v", a, err)
	}
	r.wantReply("XLEN s", ":10")
}
