package shard

import (
	"context"
	"fmt"
	"testing"

	"millrace/internal/format/intent"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
)

// Each way of looking at the state shows a write at once, although the applier keeps it in memory.
func TestDeferredWritesAreSeen(t *testing.T) { onFakeClock(t, testDeferredWritesAreSeen) }

func testDeferredWritesAreSeen(t *testing.T) {
	c := newTestCluster(t, "a")
	c.startAll()
	n := c.leader()
	looks := map[string]func(length int){
		"read": func(length int) {
			if got, want := n.mustDo(t, call.Read, "LEN", "k"), fmt.Sprintf(":%d\r\n", length); got != want {
				t.Errorf("a read answers %q, want %q", got, want)
			}
		},
		"stale read": func(length int) {
			if got, want := n.mustDo(t, call.ReadStale, "LEN", "k"), fmt.Sprintf(":%d\r\n", length); got != want {
				t.Errorf("a stale read answers %q, want %q", got, want)
			}
		},
		"hash": func(int) {
			if index, _, err := n.shard.Hash(context.Background()); err != nil || index != n.shard.Applied() {
				t.Errorf("the hash is of index %d, want %d: %v", index, n.shard.Applied(), err)
			}
		},
		"export": func(int) {
			e, err := newExport(t.Context(), n.shard.shared)
			if err != nil {
				t.Fatal(err)
			}
			defer e.Close()
			if index := e.header.Applied.Index; index != n.shard.Applied() {
				t.Errorf("the export is of index %d, want %d", index, n.shard.Applied())
			}
		},
		"backup": func(int) {
			v, err := n.shard.BackupView()
			if err != nil {
				t.Fatal(err)
			}
			defer v.Close()
			if v.Index != n.shard.Applied() {
				t.Errorf("the backup is of index %d, want %d", v.Index, n.shard.Applied())
			}
		},
		"snapshot": func(int) {
			if err := n.shard.current.Load().raft.Snapshot().Error(); err != nil {
				t.Fatal(err)
			}
			if index, err := n.shard.flushedIndex(); err != nil || index != n.shard.Applied() {
				t.Errorf("a crash would leave index %d, want %d: %v", index, n.shard.Applied(), err)
			}
		},
	}
	length, deferred := 0, 0
	for _, look := range looks {
		n.mustDo(t, call.Write, "APPEND", "k", "v")
		length++
		last := n.shard.current.Load().raft.LastIndex()
		c.eventually("the index rises after the reply", func() bool { return n.shard.Applied() == last })
		if stored, err := AppliedOf(n.state.DB, 0); err == nil && stored < last {
			deferred++
		}
		look(length)
	}
	if deferred == 0 {
		t.Error("no write was deferred")
	}
}

func TestUrgentWrites(t *testing.T) {
	plain, ordered := new(intent.Intent).Append(nil), (&intent.Intent{Keys: [][]byte{[]byte("s")}}).Append(nil)
	for tag, want := range map[byte]bool{
		kv.SystemIntent: true, kv.SystemCutTime: true, kv.SystemLedger: false, kv.SystemReceipt: false, kv.SystemApplied: false, kv.SystemState: false,
	} {
		if got := isUrgent(kv.SystemKey(64, tag), plain); got != want {
			t.Errorf("tag %c: %v", tag, got)
		}
	}
	if isUrgent(kv.SystemKey(64, kv.SystemIntent), ordered) {
		t.Error("the intent of a conditional transaction is not deferred")
	}
	if isUrgent([]byte("\x00\x40\x00\x01J"), plain) {
		t.Error("the key of the name J counts as an intent")
	}
}
