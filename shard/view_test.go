package shard

import (
	"errors"
	"sync/atomic"
	"testing"

	"millrace/internal/base/replybuf"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/resp"
)

// notingMachine answers every read with the reply in the notes, if there is one.
type notingMachine struct {
	*listMachine
	read *atomic.Int64 // reads without notes
}

func (m notingMachine) ReadWithin(v kv.Reader, nowMS int64, cmds [][][]byte, within int, lists *replybuf.Builder) ([]resp.Value, *resp.Value, int, error) {
	place := v.(kv.Noter).Notes()
	if known, ok := (*place).([]resp.Value); ok {
		if string(cmds[0][0]) == "PANIC" {
			panic("poison")
		}
		return known, nil, 0, nil
	}
	m.read.Add(1)
	replies, refusal, taken, err := m.listMachine.ReadWithin(v, nowMS, cmds, within, lists)
	*place = replies
	return replies, refusal, taken, err
}

// Views of the same state share the notes, and views of another state do not. A panic drops them.
func TestNotesBelongToAState(t *testing.T) { onFakeClock(t, testNotesBelongToAState) }

func testNotesBelongToAState(t *testing.T) {
	var read atomic.Int64
	c := newTestCluster(t, "a")
	c.tune = func(_ string, cfg *Config) { cfg.Machine = notingMachine{cfg.Machine.(*listMachine), &read} }
	c.startAll()
	n := c.leader()
	look := func(want string, reads int64) {
		t.Helper()
		before := read.Load()
		for range 3 {
			if got := n.mustDo(t, call.Read, "LEN", "k"); got != want {
				t.Errorf("LEN is %q, want %q", got, want)
			}
			n.shard.reads.views.pool.wait() // the notes are kept after the answer
		}
		if got := read.Load() - before; got != reads {
			t.Errorf("%d of three reads found no notes, want %d", got, reads)
		}
	}
	n.mustDo(t, call.Write, "APPEND", "k", "v")
	look(":1\r\n", 1)
	n.mustDo(t, call.Write, "APPEND", "k", "v")
	look(":2\r\n", 1)
	got, err := n.do(t, call.Read, "PANIC", "k")
	n.shard.reads.views.pool.wait()
	if got == "" || got[0] != '-' || errors.Is(err, call.ErrInDoubt) {
		t.Errorf("PANIC: %q, %v", got, err)
	}
	look(":2\r\n", 1)
}
