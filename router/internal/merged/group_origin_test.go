package merged

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"millrace/internal/format/partition"
	"millrace/internal/protocol/call"
	"millrace/router/courier"
	"millrace/router/fanout"
	"millrace/router/fanout/fanouttest"
	"millrace/stream/streamid"
)

// declare runs CREATE or CONVERT for s, and learns the layout.
func (r *groupRig) declare(verb string) {
	r.change(verb + " k " + strings.Trim(fmt.Sprint(partition.Place([]byte("s"), nil, 2, r.Slots())), "[]"))
	r.settle()
}

// settle lets hours pass for the leaders, and learns the layout.
func (r *groupRig) settle() {
	for range 3 {
		r.Sleep(time.Hour)
		r.RunDue()
		for i := range r.Shards {
			if err := courier.Sweep(r, uint32(i)); err != nil {
				r.t.Fatal(err)
			}
		}
	}
	var err error
	if r.layout, err = partition.DecodeLayout(r.Run("_XLAYOUT s").Elems[0].Str); err != nil {
		r.t.Fatal(err)
	}
}

// newLetterRig has the ordinary stream s, whose only entry has a letter with the returned ID.
func newLetterRig(t *testing.T) (*groupRig, string) {
	r := &groupRig{Cluster: fanouttest.New(t, 3, 1000), t: t, proto: 3}
	for _, line := range []string{
		"XADD s 1-0 k a", "XGROUP CREATE s g 0", "XGROUP CFGSET s g ACK-TIMEOUT 100 MAX-DELIVERIES 1 DEAD-LETTER {s}:dead",
		"XREADGROUP GROUP g c STREAMS s >",
	} {
		r.Run(line)
	}
	r.Sleep(time.Second)
	r.RunDue()
	return r, idOfEntry(r.Run("XRANGE {s}:dead - +").Elems[0]).String()
}

func TestReplayNeedsNoRoot(t *testing.T) {
	r := newGroupRig(t, 2, "")
	r.change("XGROUP CFGSET s g ACK-TIMEOUT 100 MAX-DELIVERIES 1 DEAD-LETTER {s}:dead")
	p := partition.OfSeq(r.add("a", "x").Seq)
	r.deliver("c")
	r.settle()
	letter := idOfEntry(r.Run(fmt.Sprintf("XRANGE %s - +", partition.Name([]byte("{s}:dead"), p, r.layout.Salts[p]))).Elems[0])
	r.Intercept = func(c fanout.Call, run func() call.Result) call.Result {
		if string(c.Cmds[0][0]) == "_XLAYOUT" {
			t.Error("XREPLAY asks the root")
		}
		return run()
	}
	if got := r.value("XREPLAY {s}:dead s IDS 1 " + letter.String()).Elems[0].Int; got != 1 {
		t.Errorf("XREPLAY answers %d", got)
	}
	if got := r.value("XREPLAY {s}:dead s IDS 1 " + letter.String()).Elems[0].Int; got != -1 {
		t.Errorf("the second XREPLAY answers %d", got)
	}
}

func TestReplayOfLettersThatWereTakenOver(t *testing.T) {
	r, letter := newLetterRig(t)
	r.declare("CONVERT")
	r.change("DEL s")
	r.Run("XADD s 1-0 k a")
	r.Run("XTRIM s MAXLEN 0")
	r.declare("CONVERT")
	if got := r.value("XREPLAY {s}:dead s IDS 2 " + letter + " 99999999-0").Elems; got[0].Int != 0 || got[1].Int != -1 {
		t.Errorf("XREPLAY answers %v", got)
	}
	if _, err := r.run("XREPLAY {s}:dead s READD IDS 1 " + letter); !errors.Is(err, errOriginGone) {
		t.Errorf("READD: %v", err)
	}
}

func TestReplayOfOrdinaryLettersWithoutOrigin(t *testing.T) {
	r, letter := newLetterRig(t)
	r.Run("XGROUP DESTROY s g")
	r.Run("XTRIM s MAXLEN 0")
	r.declare("CONVERT")
	if _, err := r.run("XREPLAY {s}:dead s IDS 1 " + letter); !errors.Is(err, errLettersLeft) {
		t.Errorf("XREPLAY: %v", err)
	}
	if got := r.value("XREPLAY {s}:none s IDS 1 " + letter).Elems[0].Int; got != -1 {
		t.Errorf("XREPLAY from a missing stream answers %d", got)
	}
}

func TestIDBefore(t *testing.T) {
	const big = 5 * partition.MaxSeq
	cut := streamid.ID{MS: 5, Seq: big}
	for _, c := range []struct{ id, cut, want streamid.ID }{
		{streamid.ID{MS: 6}, streamid.ID{}, streamid.ID{MS: 5, Seq: partition.MaxSeq - 1}},
		{cut, cut, streamid.ID{MS: 5, Seq: big - 1}},
		{streamid.ID{MS: 6}, cut, cut},
		{streamid.ID{MS: 7}, cut, streamid.ID{MS: 6, Seq: partition.MaxSeq - 1}},
	} {
		if got := idBefore(c.id, c.cut); got != c.want {
			t.Errorf("before %v with the cut %v: got %v, want %v", c.id, c.cut, got, c.want)
		}
	}
}
