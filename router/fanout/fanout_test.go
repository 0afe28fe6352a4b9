package fanout_test

import (
	"errors"
	"testing"

	"millrace/internal/format/partition"
	"millrace/internal/protocol/call"
	"millrace/router/fanout"
	"millrace/router/fanout/fanouttest"
)

func TestAsk(t *testing.T) {
	c := fanouttest.New(t, 3, 1000)
	c.Run("XADD s * a b")
	if v, err := fanout.Ask(c, []byte("s"), call.Read, fanouttest.Words("XLEN s")); err != nil || v.Int != 1 {
		t.Errorf("XLEN: %v, %v", v, err)
	}
	_, err := fanout.Ask(c, []byte("s"), call.Read, fanouttest.Words("GET s"))
	if refusal, _ := errors.AsType[fanout.Refusal](err); refusal != "WRONGTYPE Operation against a key holding the wrong kind of value" {
		t.Errorf("GET: %v", err)
	}
}

func TestGroups(t *testing.T) {
	c := fanouttest.New(t, 3, 1000)
	l := &partition.Layout{Name: []byte("s"), Salts: partition.Place([]byte("s"), nil, 7, c.Slots())}
	groups, err := fanout.Groups(c, l)
	if err != nil || len(groups) != 3 || len(groups[0].Partitions) != 3 || len(groups[2].Partitions) != 2 {
		t.Errorf("got %v, %v", groups, err)
	}
}

func TestInDoubt(t *testing.T) {
	refused := fanout.Refusal("NOSPACE The command was not done.")
	for _, tc := range []struct {
		err     error
		inDoubt bool
	}{
		{refused, false},
		{fanout.Refusal("INDOUBT Its reply is gone"), true},
		{fanout.AfterChanges(false, refused), false},
		{fanout.AfterChanges(true, refused), true},
		{fanout.AfterChanges(true, nil), false},
	} {
		if errors.Is(tc.err, call.ErrInDoubt) != tc.inDoubt {
			t.Errorf("%v: want in doubt: %v", tc.err, tc.inDoubt)
		}
	}
}
