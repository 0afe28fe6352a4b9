package shard

import (
	"errors"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"millrace/internal/protocol/call"
	"millrace/shard/internal/format"
)

// skipPoison stops all replicas, skips the record with a command that none can apply, and
// starts them again. They have the same state and take writes.
func (c *testCluster) skipPoison(command string) {
	t := c.t
	t.Helper()
	code, lacking := "", 0
	for _, id := range c.ids {
		cfg := c.quiet(id)
		list, err := ListUnapplied(cfg, 100)
		// A majority can halt before the others have the record. These later get it in its skipped form.
		if err == nil && len(list) == 0 && lacking < len(c.ids)/2 {
			lacking++
			continue
		}
		if err != nil || len(list) != 1 || !strings.Contains(list[0].Text, command) {
			t.Fatalf("%+v, %v", list, err)
		}
		u, err := FindUnapplied(cfg, list[0].Index)
		if err != nil || code != "" && u.Code != code {
			t.Fatalf("%+v, %v, the code was %s", u, err, code)
		}
		code = u.Code
		if err := Skip(cfg, u); err != nil {
			t.Fatal(err)
		}
		if u, err := FindUnapplied(cfg, u.Index); err != nil || !u.Skipped || !strings.Contains(u.Text, "(skipped)") {
			t.Fatalf("%+v, %v", u, err)
		}
	}
	for _, id := range c.ids {
		c.stop(id)
		c.start(id)
	}
	c.leader().mustDo(t, call.Write, "APPEND", "k", "after")
	c.converge()
}

// quiet stops a replica and leaves its databases open. It returns the replica's
// configuration.
func (c *testCluster) quiet(id string) Config {
	c.t.Helper()
	n := c.nodes[id]
	cfg := *n.shard.cfg
	c.net.register(id, nil)
	if err := n.shard.Close(); err != nil {
		c.t.Fatal(err)
	}
	n.shard = nil
	return cfg
}

// Only a record with calls that is not applied can be skipped.
func TestSkipRefuses(t *testing.T) { onFakeClock(t, testSkipRefuses) }

func testSkipRefuses(t *testing.T) {
	c := newTestCluster(t, "a")
	c.startAll()
	n := c.leader()
	n.mustDo(t, call.Write, "APPEND", "k", "v")
	s := n.shard
	cfg := c.quiet("a")
	done := s.Applied() // only now is it sure to cover the APPEND, which is answered before it counts
	if _, err := FindUnapplied(cfg, done); !errors.Is(err, ErrSkip) {
		t.Errorf("an applied record: %v", err)
	}
	if _, err := FindUnapplied(cfg, done+1); !errors.Is(err, ErrNoRecord) {
		t.Errorf("no record: %v", err)
	}
	l := n.log.Store(testShard)
	opening := &raft.Log{Index: done + 1, Term: 9, Data: format.AppendHeader(nil, format.Record{Origin: 1, Seq: 1, Term: 9}, 0)}
	if err := l.StoreLog(opening); err != nil {
		t.Fatal(err)
	}
	if _, err := FindUnapplied(cfg, done+1); !errors.Is(err, ErrSkip) {
		t.Errorf("the first record of a term: %v", err)
	}
}
