package shard

import (
	"maps"
	"strings"
	"testing"

	"millrace/call"
)

// queueOf returns a proposer with a queue of calls. Each is named by its lane, and is large if its name is in
// capitals.
func queueOf(names string) (*proposer, map[*call.Call]string) {
	p := newProposer(&shared{cfg: &Config{Limits: Limits{RecordBytes: 1000, QueueBytes: 4000, QueueCalls: 100, MaxCallBytes: 4000}}, counters: new(counters)})
	p.term = 1
	named := make(map[*call.Call]string)
	for name := range strings.FieldsSeq(names) {
		c := &call.Call{Term: 1, Lane: uint32(strings.ToLower(name)[0])}
		size := 100
		if name != strings.ToLower(name) {
			size = 900
		}
		named[c] = name
		p.queue.push(queued{call: c, size: size, deadlineNS: 1})
	}
	return p, named
}

// recordsOf empties the queue, and returns the names of the calls in each record.
func recordsOf(p *proposer, named map[*call.Call]string) string {
	var records []string
	for p.queue.len() > 0 {
		prop, _ := p.queue.take(&p.cfg.Limits, 0, nil)
		var list []string
		for _, q := range prop.calls {
			list = append(list, named[q.call])
		}
		records = append(records, strings.Join(list, " "))
	}
	return strings.Join(records, " | ")
}

func TestSmallWritesPass(t *testing.T) {
	for _, tc := range []struct{ queue, records string }{
		{"a1 b1 c1", "a1 b1 c1"},
		{"A1 A2 A3 b1 b2", "b1 b2 | A1 | A2 | A3"},
		{"A1 A2 a3 B1 b2 c1", "c1 | A1 | A2 | a3 | B1 | b2"},
		{"a1 A2 a3 b1", "a1 b1 | A2 | a3"},
		{"A1 b1 b2 b3 b4 b5 b6 b7 b8 b9 b10 b11", "b1 b2 b3 b4 b5 b6 b7 b8 b9 | A1 | b10 b11"}, // A has its turn
	} {
		p, named := queueOf(tc.queue)
		if got := recordsOf(p, named); got != tc.records {
			t.Errorf("queue %s: got the records %s, want %s", tc.queue, got, tc.records)
		}
		if p.queue.bytes != 0 {
			t.Errorf("queue %s: %d bytes are left of an empty queue", tc.queue, p.queue.bytes)
		}
	}
}

// Large writes that fill their part of the queue have only large writes refused.
func TestRoomForSmallWrites(t *testing.T) {
	p, _ := queueOf("A1 A2 A3")
	write := func(size int) error {
		return p.queueLocked(&call.Call{Term: 1, Cmds: [][][]byte{{make([]byte, size)}}}, nil, 0)
	}
	if err := write(900); err == nil {
		t.Error("a fourth large write was taken")
	}
	if err := write(50); err != nil {
		t.Errorf("a small write was refused: %v", err)
	}
}

// Beside records of many bytes, no other record is proposed, so that a small write waits for few of them.
func TestBytesUnderWay(t *testing.T) {
	p, _ := queueOf("A1 A2 A3")
	p.waits, p.inflight, p.cfg.Limits.InFlight = new(waits), newInflight(1), 4
	for i, want := range []bool{true, true, false} {
		p.inflight.add(&proposal{seq: uint64(i), bytes: mostUnderWay/2 - 1 + i})
		if got := p.roomLocked(); got != want {
			t.Errorf("with %d records under way, there is room for another: %v", i+1, got)
		}
	}
}

// After a record that was stopped, the lanes with expensive calls come last, and the next record takes only older calls.
func TestExpensiveLanesComeLast(t *testing.T) {
	p, named := queueOf("b1 a3 c1")
	stopped, _ := p.queue.take(&p.cfg.Limits, 0, nil)
	meanwhile, more := queueOf("a4 c2")
	maps.Copy(named, more)
	p.queue = meanwhile.queue
	p.queue.requeue(stopped.calls, []uint32{'a'})
	if got, want := recordsOf(p, named), "b1 c1 | c2 a3 a4"; got != want || p.queue.bytes != 0 {
		t.Errorf("got the records %s, want %s; %d bytes are left", got, want, p.queue.bytes)
	}
}

// Calls that have waited too long are in no record.
func TestLateCallsExpire(t *testing.T) {
	p, named := queueOf("a1 b1 c1")
	p.queue.calls[1].deadlineNS = 0
	prop, expired := p.queue.take(&p.cfg.Limits, 0, nil)
	if len(prop.calls) != 2 || len(expired) != 1 || named[expired[0].call] != "b1" || p.queue.bytes != 0 {
		t.Errorf("%d calls are proposed and %d have expired; %d bytes are left", len(prop.calls), len(expired), p.queue.bytes)
	}
}
