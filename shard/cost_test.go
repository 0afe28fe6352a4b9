package shard

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/internal/protocol/call"
)

// together runs submit while nothing is proposed, so that its writes form one record.
func (n *testNode) together(submit func()) {
	term := n.shard.lead.leads()
	n.shard.writes.pause(term)
	submit()
	n.shard.writes.resume(term)
}

// A record runs calls only until they have cost enough. The others follow in later records, and
// nobody is refused. The calls of a lane stay in order, and a lane with dear calls lets the
// others pass.
func TestRecordCost(t *testing.T) { onFakeClock(t, testRecordCost) }

func testRecordCost(t *testing.T) {
	c := newTestCluster(t, "a", "b", "c")
	c.startAll()
	n := c.leader()
	var answers []<-chan call.Result
	n.together(func() {
		// Each DEAR costs half of a record, and the third one goes beyond the bound.
		for _, tc := range []struct {
			lane uint32
			line string
		}{
			{1, "DEAR k"}, {1, "DEAR k"}, {1, "DEAR k"},
			{2, "APPEND k b1"}, {1, "APPEND k a4"}, {3, "APPEND k c1"}, {1, "DEAR k"}, {2, "APPEND k b2"},
		} {
			cl, answer := newCall(call.Write, n.shard.lead.leads(), strings.Fields(tc.line)...)
			cl.Lane = tc.lane
			answers = append(answers, answer)
			n.shard.Submit(cl)
		}
	})
	for i, a := range answers {
		if _, err := await(t, a); err != nil {
			t.Errorf("call %d: %v", i+1, err)
		}
	}
	got := strings.Join(values(n.mustDo(t, call.Read, "RANGE", "k")), " ")
	if want := "x x x b1 c1 b2 a4 x"; got != want {
		t.Errorf("the calls ran as %s, want %s", got, want)
	}
	c.converge()
}

// A pipeline that fills many records is done whole and in order, although each of them is cut short.
func TestCutRecordsOfPipeline(t *testing.T) { onFakeClock(t, testCutRecordsOfPipeline) }

func testCutRecordsOfPipeline(t *testing.T) {
	c := newTestCluster(t, "a")
	c.tune = func(_ string, cfg *Config) { cfg.Limits.RecordBytes = 100 }
	c.startAll()
	n := c.leader()
	var answers []<-chan call.Result
	var want []string
	n.together(func() {
		for i := range 60 {
			for _, argv := range [][]string{{"DEAR", "k"}, {"APPEND", "k", fmt.Sprint(i)}} {
				cl, answer := newCall(call.Write, n.shard.lead.leads(), argv...)
				cl.Lane, answers = 1, append(answers, answer)
				n.shard.Submit(cl)
			}
			want = append(want, "x", fmt.Sprint(i))
		}
	})
	for i, a := range answers {
		if _, err := await(t, a); err != nil {
			t.Fatalf("call %d: %v", i+1, err)
		}
	}
	if got := values(n.mustDo(t, call.Read, "RANGE", "k")); !slices.Equal(got, want) {
		t.Errorf("the calls ran as %v", got)
	}
}

// The commands of blocked calls that are left over from a record keep their order, too.
func TestRecordCostOfWaiters(t *testing.T) { onFakeClock(t, testRecordCostOfWaiters) }

func testRecordCostOfWaiters(t *testing.T) {
	c := newTestCluster(t, "a", "b", "c")
	c.startAll()
	n := c.leader()
	const count = 12
	var served []<-chan call.Result
	for i := range count {
		_, done := n.block(0, "TAKE", "dear")
		served = append(served, done)
		n.waiting(t, i+1)
	}
	n.together(func() {
		for i := range count {
			cl, _ := newCall(call.Write, n.shard.lead.leads(), "APPEND", "dear", fmt.Sprint("v", i))
			n.shard.Submit(cl)
		}
	})
	for i, done := range served {
		if got, err := await(t, done); err != nil || !strings.Contains(got, fmt.Sprintf("\nv%d\r", i)) {
			t.Errorf("waiter %d: %q, %v", i, got, err)
		}
	}
	c.converge()
}
