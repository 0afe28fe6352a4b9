package shard

import (
	"maps"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/protocol/call"
)

// queueOf returns a proposer with a queue of calls. Each is named by its lane, and is large if its name is in
// capitals.
func queueOf(names string) (*proposer, map[*call.Call]string) {
	p := newProposer(&shared{cfg: &Config{Limits: Limits{InFlight: 1, RecordBytes: 1000, QueueBytes: 4000, QueueCalls: 100, MaxCallBytes: 4000}}, counters: new(counters)})
	p.term, p.cfg.Level = 1, func() uint8 { return level.Four }
	named := make(map[*call.Call]string)
	for name := range strings.FieldsSeq(names) {
		c := &call.Call{Term: 1, Lane: uint32(strings.ToLower(name)[0]), TimeoutMS: 1000}
		size := 100
		if name != strings.ToLower(name) {
			size = 900
		}
		named[c] = name
		p.queue.push(queued{call: c, size: size, large: size > 100, deadlineNS: 1})
	}
	return p, named
}

// recordsOf empties the queue, and returns the names of the calls in each record.
func recordsOf(p *proposer, named map[*call.Call]string) string {
	var records []string
	for p.queue.len() > 0 {
		prop := p.queue.take(&p.cfg.Limits, p.window.size)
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
	p, _ := queueOf("A1 A2 A3 A4")
	write := func(size int) error {
		return p.queueLocked(&call.Call{Term: 1, Cmds: [][][]byte{{make([]byte, size)}}}, nil, 0)
	}
	if err := write(900); err == nil {
		t.Error("a fifth large write was taken")
	}
	if err := write(50); err != nil {
		t.Errorf("a small write was refused: %v", err)
	}
}

// After a record that was stopped, the lanes with expensive calls come last, and the next record takes only older calls.
func TestExpensiveLanesComeLast(t *testing.T) {
	p, named := queueOf("b1 a3 c1")
	stopped := p.queue.take(&p.cfg.Limits, p.window.size)
	meanwhile, more := queueOf("a4 c2")
	maps.Copy(named, more)
	p.queue = meanwhile.queue
	p.queue.requeue(stopped.calls, 2, []uint32{'a'})
	if got, want := recordsOf(p, named), "b1 c1 | c2 | a3 a4"; got != want || p.queue.bytes != 0 {
		t.Errorf("got the records %s, want %s; %d bytes are left", got, want, p.queue.bytes)
	}
}

// A lane with expensive calls shares no record with others that wait, and its records grow again from twice the calls that ran.
func TestRecordsAfterCut(t *testing.T) {
	p, named := queueOf("a2 a3 a4 a5 a6 a7")
	stopped := p.queue.take(&p.cfg.Limits, p.window.size)
	meanwhile, more := queueOf("a8 b1 c1 d1")
	maps.Copy(named, more)
	p.queue = meanwhile.queue
	p.queue.requeue(stopped.calls, 1, []uint32{'a'})
	if got, want := recordsOf(p, named), "b1 c1 | d1 | a2 a3 a4 a5 a6 a7 a8"; got != want {
		t.Errorf("got the records %s, want %s", got, want)
	}
}

// After a long call, plain commands pass the transactions of other lanes, but not those of their own.
func TestShortCallsPassLongOnes(t *testing.T) {
	p, named := queueOf("b1 b2 c1 a2")
	stopped := p.queue.take(&p.cfg.Limits, p.window.size)
	meanwhile, more := queueOf("d1 e1 b3")
	maps.Copy(named, more)
	p.queue = meanwhile.queue
	p.queue.requeue(stopped.calls, 8, []uint32{'a'})
	p.queue.promoteShort(func(c *call.Call) bool { return named[c] == "b1" || named[c] == "d1" })
	if got, want := recordsOf(p, named), "c1 | e1 | b1 b2 | d1 b3 | a2"; got != want {
		t.Errorf("got the records %s, want %s", got, want)
	}
}

// A call expires only if its time is over and the shard has made no progress for as long.
func TestLateCallsExpire(t *testing.T) {
	p, named := queueOf("a1 b1 c1")
	p.queue.calls[1].deadlineNS = 0
	if expired := p.queue.expire(0, time.Second-1); len(expired) != 0 {
		t.Errorf("%d calls have expired although the shard makes progress", len(expired))
	}
	expired := p.queue.expire(0, time.Second)
	if left := recordsOf(p, named); left != "a1 c1" || len(expired) != 1 || p.queue.bytes != 0 {
		t.Errorf("%s are proposed and %d calls have expired; %d bytes are left", left, len(expired), p.queue.bytes)
	}
}

// After a full queue has refused a write, no later one of its lane overtakes it. Other lanes get in as soon as there is room.
func TestRefusedLane(t *testing.T) {
	p, named := queueOf("A1 A2 A3 A4 A5")
	write := func(lane uint32, at time.Duration) error {
		return p.queueLocked(&call.Call{Term: 1, Lane: lane, Cmds: [][][]byte{{make([]byte, 900)}}}, nil, int64(at))
	}
	if write(1, 0) == nil {
		t.Fatal("a full queue took a write")
	}
	recordsOf(p, named)
	if write(1, time.Second) == nil {
		t.Error("a write has overtaken a refused one")
	}
	if err := write(2, time.Second); err != nil {
		t.Errorf("a write of another lane: %v", err)
	}
	if err := write(2, 2*refusedFor); err != nil || len(p.refused.untilNS) != 0 {
		t.Errorf("%d lanes are still refused: %v", len(p.refused.untilNS), err)
	}
}

// One call that is larger than the whole queue leaves small calls their quarter, and no more.
func TestRoomBesideHugeWrite(t *testing.T) {
	p, named := queueOf("")
	p.cfg.Limits.MaxCallBytes = 10_000
	write := func(size int) error {
		return p.queueLocked(&call.Call{Term: 1, Cmds: [][][]byte{{make([]byte, size)}}}, nil, 0)
	}
	if err := write(9000); err != nil {
		t.Fatal(err)
	}
	small := 0
	for write(300) == nil {
		small++
	}
	if small != 4 {
		t.Errorf("%d small writes were taken, want 4", small)
	}
	if recordsOf(p, named); p.queue.large != 0 {
		t.Errorf("an empty queue has %d bytes of large calls", p.queue.large)
	}
}

// All loads share one lane, so a refusal of one would refuse the later ones too.
func TestFullQueueTakesLoads(t *testing.T) {
	p, _ := queueOf("A1 A2 A3 A4 A5")
	p.refused.add(loadLane, 0) // a connection may have that lane too
	if err := p.queueLocked(&call.Call{Term: 1, Lane: loadLane, Tag: &blockLoad{}, Cmds: [][][]byte{words("v")}}, nil, 0); err != nil {
		t.Error(err)
	}
}
