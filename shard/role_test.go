package shard

import (
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// A paused node wakes up, and begins a pre-vote before it reads the TimeoutNow and the heartbeat that have waited for it.
// Raft then names the old leader throughout its own election.
func TestCandidateNamesNoLeader(t *testing.T) {
	e := newEarlyShard(t)
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		_, own := raft.NewInmemTransport("new")
		_, old := raft.NewInmemTransport("old")
		own.Connect("old", old)
		old.Connect("new", own)
		cfg, store, snapshots := raft.DefaultConfig(), raft.NewInmemStore(), raft.NewInmemSnapshotStore()
		cfg.LocalID, cfg.LogOutput = "new", io.Discard
		voters := raft.Configuration{Servers: []raft.Server{{ID: "new", Address: "new"}, {ID: "old", Address: "old"}}}
		must(raft.BootstrapCluster(cfg, store, store, snapshots, own, voters))
		r, err := raft.NewRaft(cfg, &raft.MockFSM{}, store, store, snapshots, own)
		must(err)
		defer func() {
			must(r.Shutdown().Error())
			time.Sleep(time.Minute) // until the unanswered request for a vote has ended
		}()

		preVote := <-old.Consumer()
		from := raft.RPCHeader{ProtocolVersion: cfg.ProtocolVersion, ID: []byte("old"), Addr: []byte("old")}
		must(old.TimeoutNow("new", "new", &raft.TimeoutNowRequest{RPCHeader: from}, &raft.TimeoutNowResponse{}))
		must(old.AppendEntries("new", "new", &raft.AppendEntriesRequest{RPCHeader: from, Term: 1}, &raft.AppendEntriesResponse{}))
		preVote.Respond(&raft.RequestPreVoteResponse{Term: 2, Granted: true}, nil)
		synctest.Wait()

		if got, want := readRole(r), (role{leader: "old", term: 2}); got != want { // the inbox must see for whom Raft refuses votes
			t.Fatalf("Raft has the role %+v, want %+v", got, want)
		}
		e.lead.update(r)
		if hint := e.hint(); hint.Leader != "" || !slices.Equal(e.heard, []string{"2"}) {
			t.Errorf("the hint is %+v, and the node has heard %q; want no leader in term 2", hint, e.heard)
		}
	})
}
