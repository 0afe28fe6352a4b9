package shard

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/resp"
)

// A call that is canceled in the queue takes nothing, also if no other call waits.
func TestCanceledInQueue(t *testing.T) { onFakeClock(t, testCanceledInQueue) }

func testCanceledInQueue(t *testing.T) {
	n := single(t)
	n.mustDo(t, call.Write, "APPEND", "k", "v")
	n.together(func() {
		c, done := n.block(0, "TAKE", "k")
		n.shard.Cancel(c)
		if _, err := await(t, done); !errors.Is(err, call.ErrCanceled) {
			t.Error(err)
		}
	})
	n.mustDo(t, call.Write, "APPEND", "other", "v")
	if got := values(n.mustDo(t, call.Read, "RANGE", "k")); len(got) != 1 {
		t.Errorf("%q are left, want v", got)
	}
}

// hookedMachine calls hook before each DEAR.
type hookedMachine struct {
	*listMachine
	hook *func()
}

func (m hookedMachine) Apply(b kv.Batch, nowMS int64, cmds [][][]byte) ([]resp.Value, *resp.Value, error) {
	if string(cmds[0][0]) == "DEAR" {
		(*m.hook)()
	}
	return m.listMachine.Apply(b, nowMS, cmds)
}

// A call that is canceled while its command is in a record takes nothing if the record ends before
// that command.
func TestCanceledInCutRecord(t *testing.T) { onFakeClock(t, testCanceledInCutRecord) }

func testCanceledInCutRecord(t *testing.T) {
	hook := func() {}
	c := newTestCluster(t, "a")
	c.tune = func(_ string, cfg *Config) { cfg.Machine = hookedMachine{cfg.Machine.(*listMachine), &hook} }
	c.startAll()
	n := c.leader()
	n.mustDo(t, call.Write, "APPEND", "k", "v")
	var done <-chan call.Result
	n.together(func() {
		for range 3 {
			cl, _ := newCall(call.Write, n.shard.lead.leads(), "DEAR", "other")
			n.shard.Submit(cl)
		}
		var take *call.Call
		take, done = n.block(0, "TAKE", "k")
		hook = func() { n.shard.Cancel(take) }
	})
	if got, err := await(t, done); !errors.Is(err, call.ErrCanceled) {
		t.Errorf("%q, %v", got, err)
	}
	if got := values(n.mustDo(t, call.Read, "RANGE", "k")); len(got) != 1 {
		t.Errorf("%q are left, want v", got)
	}
}

// recordSizes notes the size of the largest record.
type recordSizes struct{ most int }

func (m *recordSizes) Committed(_, bytes int, _ call.Stages) { m.most = max(m.most, bytes) }
func (m *recordSizes) Applied(int, time.Duration)            {}
func (m *recordSizes) ReadIndex(int, time.Duration, bool)    {}

// Large calls that may all find something are served by several records, in order of arrival.
func TestServingsBytes(t *testing.T) { onFakeClock(t, testServingsBytes) }

func testServingsBytes(t *testing.T) {
	const limit, count = 2000, 40
	var sizes recordSizes
	c := newTestCluster(t, "a")
	c.tune = func(_ string, cfg *Config) { cfg.Limits.RecordBytes, cfg.Metrics = limit, &sizes }
	c.startAll()
	n := c.leader()
	var served []<-chan call.Result
	take := func() {
		_, done := n.block(0, "TAKE", "k", "", strings.Repeat("x", 500))
		served = append(served, done)
	}
	for range count / 2 {
		take()
		n.waiting(t, len(served))
	}
	n.together(func() {
		for i := range count {
			cl, _ := newCall(call.Write, n.shard.lead.leads(), "APPEND", "k", fmt.Sprint(i))
			n.shard.Submit(cl)
		}
		for range count / 2 {
			take()
		}
	})
	for i, done := range served {
		if got, err := await(t, done); err != nil || !strings.Contains(got, fmt.Sprintf("\n%d\r", i)) {
			t.Errorf("waiter %d: %q, %v", i, got, err)
		}
	}
	if err := n.shard.Close(); err != nil {
		t.Fatal(err)
	}
	if sizes.most > 2*limit {
		t.Errorf("a record has %d bytes, want at most %d of the calls and %d of the servings", sizes.most, limit, limit)
	}
}

// An entry that has been pending for long enough does not send all calls that may claim it to the log.
// Many such entries reach as many calls.
func TestClaimWakesFew(t *testing.T) { onFakeClock(t, testClaimWakesFew) }

func testClaimWakesFew(t *testing.T) {
	const count = 200
	for _, entries := range []int{1, count} {
		c := newStreamCluster(t, "a")
		c.startAll()
		n := c.leader()
		n.mustDo(t, call.Write, "XGROUP", "CREATE", "s", "g", "0", "MKSTREAM")
		for range entries {
			n.mustDo(t, call.Write, "XADD", "s", "*", "f", "v")
		}
		n.mustDo(t, call.Write, "XREADGROUP", "GROUP", "g", "lost", "STREAMS", "s", ">")
		for i := range count {
			n.block(0, "XREADGROUP", "GROUP", "g", fmt.Sprint("c", i), "COUNT", "1", "CLAIM", "60000", "STREAMS", "s", ">")
		}
		n.waiting(t, count)
		before := n.shard.Status()
		c.clock.Add(60_000)
		c.eventually("the entries are claimed", func() bool { return n.shard.Status().Waiters == int64(count-entries) })
		if got := n.shard.Status().Calls - before.Calls; int(got) > entries+count/2 {
			t.Errorf("%d commands for %d entries", got, entries)
		}
	}
}
