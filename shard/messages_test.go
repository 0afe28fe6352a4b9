package shard

import (
	"testing"

	"millrace/internal/format/feed"
	"millrace/internal/protocol/call"
)

func TestFollowWaitsForCommit(t *testing.T) { onFakeClock(t, testFollowWaitsForCommit) }

func testFollowWaitsForCommit(t *testing.T) {
	m := newMessages(newStopwatch())
	defer m.close()
	var pages []feed.Page
	ask := func(after uint64) *call.Call {
		c := &call.Call{BlockMS: 10_000, Done: func(res call.Result) {
			p, err := feed.ParsePage(res.Reply)
			if err != nil {
				t.Error(err, res.Err)
			}
			pages = append(pages, p)
		}}
		m.serve(c, after)
		return c
	}
	want := func(n int, messages string, through uint64, lost bool) {
		t.Helper()
		if len(pages) != n || string(pages[n-1].Messages) != messages || pages[n-1].Through != through || pages[n-1].Lost != lost {
			t.Fatalf("pages %+v, want %d, the last with %q through %d, lost %v", pages, n, messages, through, lost)
		}
	}
	m.loaded(4, nil)
	ask(feed.Now)
	ask(4)
	m.committed(5, nil) // without messages
	m.stage([]byte("m"), 6)
	want(1, "", 4, false)
	m.committed(7, nil)
	want(2, "m", 7, false)

	c := ask(7)
	m.committed(8, nil)
	m.release(c)
	m.release(c)
	want(3, "", 8, false)

	ask(8)
	m.loaded(20, nil) // a snapshot
	want(4, "", 0, true)
}
