package shard

import (
	"errors"
	"slices"
	"testing"

	"millrace/internal/protocol/call"
)

// A request ID that is not kept counts as never applied only if it cannot have been dropped or missed.
func TestReplyCacheForgets(t *testing.T) {
	var r replyCache
	want := func(term, serial uint64, v call.Verdict) {
		t.Helper()
		if res := r.inquire(call.RequestID{Term: term, Serial: serial}, 9); res.Err != nil || call.Verdict(res.Reply[0]) != v {
			t.Errorf("term %d, serial %d: %.20q, %v; want %c", term, serial, res.Reply, res.Err, v)
		}
	}
	r.missTerm(2)
	want(2, 1<<60, call.Forgotten)
	want(3, 1, call.NeverApplied)

	// Senders' clocks differ, so serials are not applied in order.
	for _, serial := range []uint64{50, 10} {
		r.add(call.RequestID{Term: 3, Serial: serial}, nil)
	}
	for i := range uint64(maxKeptReplies) {
		r.add(call.RequestID{Term: 3, Serial: 100 + i}, nil)
	}
	want(3, 10, call.Forgotten)
	want(3, 50, call.Forgotten)
	want(3, 51, call.NeverApplied)
	want(3, 100, call.Applied)

	r.add(call.RequestID{Term: 4, Serial: 5}, make([]byte, maxKeptReply+1))
	want(4, 5, call.Forgotten)
	want(4, 6, call.NeverApplied)
	want(3, 101, call.Applied)

	for i := range uint64(maxKeptBytes/maxSmallReply + 1) {
		r.add(call.RequestID{Term: 5, Serial: 1 + i}, make([]byte, maxSmallReply))
	}
	want(5, 1, call.Forgotten)
	want(5, 2, call.Applied)

	// The largest jobs displace only each other.
	for i := range uint64(3) {
		r.add(call.RequestID{Term: 6, Serial: 1 + i}, make([]byte, maxKeptReply))
	}
	want(6, 1, call.Forgotten)
	want(6, 2, call.Applied)
	want(6, 3, call.Applied)
	want(5, 2, call.Applied)
}

// The next leader has the reply to a write that it applied as a follower, and knows that a write of a cut-off leader is gone.
func TestInquiryAfterFailover(t *testing.T) { onFakeClock(t, testInquiryAfterFailover) }

func testInquiryAfterFailover(t *testing.T) {
	c := newTestCluster(t, "a", "b", "c")
	c.startAll()
	old := c.leader()
	old.mustDo(t, call.Write, "APPEND", "k", "first")
	term := old.shard.lead.leads()
	send := func(n *testNode, kind call.Kind, serial uint64) (string, error) {
		w, done := newCall(kind, n.shard.lead.leads(), "APPEND", "k", "v")
		w.RequestID = &call.RequestID{Term: term, Sender: 7, Serial: serial}
		n.shard.Submit(w)
		return await(t, done)
	}
	if got, err := send(old, call.Write, 1); got != ":2\r\n" {
		t.Fatalf("the write: %q, %v", got, err)
	}
	if got, err := send(old, call.Read, 2); !errors.Is(err, call.ErrTimeout) {
		t.Fatalf("a write that may still come: %q, %v", got, err)
	}
	c.net.isolate(old.id, c.ids, true, true)
	if got, err := send(old, call.Write, 2); err == nil {
		t.Fatalf("a write on a minority: %q", got)
	}
	next := c.leader(slices.DeleteFunc(slices.Clone(c.ids), func(id string) bool { return id == old.id })...)
	for serial, want := range map[uint64]string{1: string(call.Applied) + ":2\r\n", 2: string(call.NeverApplied)} {
		if got, err := send(next, call.Read, serial); got != want {
			t.Errorf("write %d: %q, %v; want %q", serial, got, err, want)
		}
	}
	if got := next.mustDo(t, call.Read, "LEN", "k"); got != ":2\r\n" {
		t.Errorf("length %q", got)
	}
}

// A replica that has the effect of a write from a snapshot, or from before its restart, never denies that write.
func TestInquiryAfterSnapshotOrRestart(t *testing.T) {
	onFakeClock(t, testInquiryAfterSnapshotOrRestart)
}

func testInquiryAfterSnapshotOrRestart(t *testing.T) {
	for _, bySnapshot := range []bool{true, false} {
		c := newTestCluster(t, "a", "b", "c")
		c.tune = smallLogs(60)
		c.startAll()
		l := c.leader()
		away := c.others(l.id)[0]
		c.converge()
		if bySnapshot {
			c.net.isolate(away, c.ids, true, true)
		}
		id := &call.RequestID{Term: l.shard.lead.leads(), Sender: 7, Serial: 1}
		w, done := newCall(call.Write, id.Term, "APPEND", "once", "v")
		w.RequestID = id
		l.shard.Submit(w)
		if _, err := await(t, done); err != nil {
			t.Fatal(err)
		}
		c.fill(300, 100, c.others(away)...)
		if bySnapshot {
			c.truncated(c.leader(c.others(away)...).id, 20)
			c.net.isolate(away, c.ids, false, true)
			c.eventually("a snapshot is installed", func() bool { return c.nodes[away].shard.Status().SnapshotsStaged > 0 })
		} else {
			c.truncated(away, 20)
			c.stop(away)
			c.start(away)
		}
		c.converge()
		c.eventually("it leads", func() bool {
			l := c.leader()
			return l.id == away || l.shard.Transfer(background(t), away) == nil && c.leader().id == away
		})
		n := c.nodes[away]
		ask, answer := newCall(call.Read, n.shard.lead.leads(), "PING")
		ask.RequestID = id
		n.shard.Submit(ask)
		if got, err := await(t, answer); got != string(call.Forgotten) {
			t.Errorf("by a snapshot: %v: %q, %v", bySnapshot, got, err)
		}
	}
}
