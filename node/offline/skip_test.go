package offline_test

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/redis/go-redis/v9"

	"millrace/node/datadir"
	"millrace/node/offline"
	"millrace/raftlog"
	"millrace/shard"
)

// crashed returns a data directory as a kill leaves it: the state lacks the last records of shard 1, which
// were acknowledged and end at the index acked. Two records follow that cannot be applied.
func crashed(t *testing.T) (dir string, acked uint64) {
	t.Helper()
	dir = stopped(t)
	state, flushed := filepath.Join(dir, datadir.StateDir), filepath.Join(t.TempDir(), datadir.StateDir)
	if err := os.CopyFS(flushed, os.DirFS(state)); err != nil {
		t.Fatal(err)
	}
	withNode(t, dir, func(c *redis.Client) { do(t, c, "XADD", "s", "*", "acknowledged", "yes") })
	if err := errors.Join(os.RemoveAll(state), os.Rename(flushed, state)); err != nil {
		t.Fatal(err)
	}
	db, err := raftlog.Open(filepath.Join(dir, datadir.RaftlogDir), raftlog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	log := db.Store(1)
	acked, err = log.LastIndex()
	var l raft.Log
	if err := errors.Join(err, log.GetLog(acked, &l)); err != nil {
		t.Fatal(err)
	}
	bad := []*raft.Log{{Index: acked + 1, Term: l.Term, Data: []byte("no record")}, {Index: acked + 2, Term: l.Term, Data: []byte("nor this")}}
	if err := errors.Join(log.StoreLogs(bad), db.Close()); err != nil {
		t.Fatal(err)
	}
	return dir, acked
}

// TestSkipOnlyFirstFailure shows that neither an acknowledged record can be skipped, nor one behind the first that fails.
func TestSkipOnlyFirstFailure(t *testing.T) {
	dir, acked := crashed(t)
	// skip shows a record, and then confirms it with the code that was shown.
	skip := func(index uint64) (string, error) {
		var out strings.Builder
		o, logger := offline.SkipOptions{Shard: 1, Index: index}, slog.New(slog.DiscardHandler)
		err := offline.SkipRecord(dir, o, nil, &out, logger)
		if m := regexp.MustCompile(`code (\w+):`).FindStringSubmatch(out.String()); m != nil {
			o.Code = m[1]
			err = offline.SkipRecord(dir, o, nil, &out, logger)
		}
		return out.String(), err
	}
	for _, step := range []struct {
		index   uint64
		want    string // in the output
		refusal string
	}{
		{acked, `"acknowledged"`, "may have applied"},
		{acked + 2, "8 bytes", "fails before"},
		{acked + 3, "nothing to do", ""},
		{acked + 1, "the record is skipped\n", ""},
		{acked + 1, "skipped already", ""},
		{0, "8 bytes", ""},
		{0, "can apply all records", ""},
	} {
		out, err := skip(step.index)
		if !strings.Contains(out, step.want) || (err != nil) != (step.refusal != "") ||
			err != nil && !(errors.Is(err, shard.ErrSkip) && strings.Contains(err.Error(), step.refusal)) {
			t.Fatalf("%+v: %v: %s", step, err, out)
		}
		if _, err := os.Stat(filepath.Join(dir, datadir.TrialDir)); err == nil {
			t.Fatal("the copy of the state is left")
		}
	}
	if up, err := offline.Diagnose(dir, nil); err != nil || !up.Healthy {
		t.Fatalf("%+v, %v", up, err)
	}
	withNode(t, dir, func(c *redis.Client) {
		if got := do(t, c, "XLEN", "s"); got != "51" {
			t.Errorf("XLEN: %s", got)
		}
	})
}
