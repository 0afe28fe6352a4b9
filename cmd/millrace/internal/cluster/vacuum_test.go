package cluster

import (
	"strings"
	"testing"

	"millrace/cmd/millrace/internal/clitest"
	"millrace/resp"
)

func TestVacuumOutlastsARestart(t *testing.T) {
	running, done := resp.BulkString(`{"ticket":"t","state":"running"}`), resp.BulkString(`{"state":"done"}`)
	away, forgotten := resp.Err("TRYAGAIN node a does not answer"), resp.Err("ERR node a does not know this vacuum")
	for name, tc := range map[string]struct {
		replies      []resp.Value
		starts, code int
	}{
		"once":            {[]resp.Value{running, away, forgotten, done}, 2, 0},
		"again and again": {[]resp.Value{running, forgotten, running, forgotten, running, forgotten}, 3, 10},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			replies, starts := make(chan resp.Value, len(tc.replies)), make(chan string, len(tc.replies))
			for _, v := range tc.replies {
				replies <- v
			}
			close(replies)
			addr := clitest.ClientPort(t, "", func(words string) resp.Value {
				v, scripted := <-replies
				if !scripted {
					return resp.Err("NOPERM one command too many")
				}
				if strings.Contains(words, "START") {
					starts <- words
				}
				return v
			})
			code, _, stderr := execute(t, "cluster", "vacuum", "--addr", addr)
			if code != tc.code || len(starts) != tc.starts {
				t.Errorf("code %d after %d starts: %s", code, len(starts), stderr)
			}
		})
	}
}

func TestVacuumShowsItsWarning(t *testing.T) {
	t.Parallel()
	addr := clitest.ClientPort(t, "", func(string) resp.Value { return resp.BulkString(`{"state":"done","warning":"the archive has a gap"}`) })
	if code, _, stderr := execute(t, "cluster", "vacuum", "--addr", addr); code != 0 || !strings.Contains(stderr, "warning: the archive has a gap") {
		t.Errorf("code %d: %s", code, stderr)
	}
}
