package node

import (
	"errors"
	"testing"

	"millrace/internal/protocol/call"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/replicas"
)

// TestReturnedReplicaIsNotRead gives a node a replica that is behind the one that it had before. Stale reads wait for it.
func TestReturnedReplicaIsNotRead(t *testing.T) {
	n := runNode(t, testConfig(t.TempDir()))
	defer n.end(t)
	w := dial(t, n.members.Addrs.Client)
	incr := func(times int) {
		for range times {
			w.send("INCR k")
			w.line()
		}
	}
	incr(20)
	other := runNode(t, testConfig(t.TempDir())) // its replica stands for the new one
	defer other.end(t)
	r := replicas.New(n.members, n.space)
	r.Put(1, n.replicas.Get(1))
	r.Put(1, nil)
	r.Put(1, other.replicas.Get(1))
	read := func() error {
		done := make(chan call.Result, 1)
		c := leadercall.NewCall(1, 0, call.ReadStale, leadercall.Words([]string{"GET", "k"}))
		c.TimeoutMS, c.Done = uint32(startTimeout.Milliseconds()), func(res call.Result) { done <- res }
		r.Submit(c)
		return (<-done).Err
	}
	if err := read(); !errors.Is(err, call.ErrNoShard) {
		t.Errorf("behind the old replica: %v", err)
	}
	w = dial(t, other.members.Addrs.Client)
	incr(40)
	if err := read(); err != nil {
		t.Errorf("ahead of the old replica: %v", err)
	}
}
