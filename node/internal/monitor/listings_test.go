package monitor

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"millrace/admin"
	"millrace/node/internal/census"
	"millrace/node/internal/members"
	"millrace/resp"
)

// A shard that cannot be counted makes its node unhealthy after ten seconds.
func TestOldFiguresAreAProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stuck := func(ctx context.Context, _ uint32, _ ...string) (resp.Value, error) {
			<-ctx.Done()
			return resp.Value{}, ctx.Err()
		}
		l := &Listings{Env{Members: &members.Roster{ID: "me"}, Census: census.New(census.Config{Led: func() []uint32 { return []uint32{7} }, Read: stuck})}}
		go l.Census.Run(t.Context())
		var problems admin.Problems
		for _, wait := range []time.Duration{9 * time.Second, 3 * time.Second} {
			time.Sleep(wait)
			l.OwnProblems(&problems)
		}
		if len(problems) != 1 || problems.Healthy() || problems[0].Text != "shard 7 has no lags and depths: node me has been counting its keys for 12 s" {
			t.Errorf("%+v", problems)
		}
	})
}
