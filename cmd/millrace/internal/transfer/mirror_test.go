package transfer

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	"millrace/cmd/millrace/internal/clitest"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/stream/protocol"
)

func TestMirrorWithoutProblem(t *testing.T) {
	addr := clitest.ClientPort(t, "", func(string) resp.Value {
		return resp.BulkString(`[{"name":"m","from":"db1:6379","state":"following"}]`)
	})
	if _, out, _ := execute(t, "mirror", "list", "--addr", addr); !strings.HasSuffix(out, "db1:6379  -\n") {
		t.Errorf("the list is\n%s", out)
	}
}

func TestFailBackThatEndsEarly(t *testing.T) {
	const giveUp, promoted = "run millrace mirror promote m on the other", `ERR there is no mirror "m", or it was promoted`
	for _, tc := range []struct{ here, there, verb, refusal, want string }{
		{"following", "promoted", "CREATE", "ERR broken", "still takes the writes"},
		{"following", "promoted", "DRAIN", "ERR the source: no reply", "still takes the writes"},
		{"following", "promoted", "DRAIN", "ERR broken", giveUp},
		{"following", "promoted", "interrupt", "", giveUp},
		{"following", "promoted", "partial promotion", "", "gives up the failback"},
		{"following", "promoted", "RESUME", "ERR broken", "Do not promote"},
		{"mixed", "paused", "CREATE", "ERR broken", giveUp}, // it catches up before it takes over
		{"promoted", "mixed", "RESUME", promoted, "both clusters take writes"},
	} {
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		side := func(state string) string {
			return clitest.ClientPort(t, "", func(words string) resp.Value {
				if strings.Contains(words, "PAUSED") {
					state = "paused"
				}
				if strings.Contains(words, "MIRROR DRAIN") {
					state = cmp.Or(map[string]string{"partial promotion": "mixed"}[tc.verb], "draining")
					if tc.verb == "interrupt" {
						interrupt()
					}
				}
				switch {
				case strings.Contains(words, "MIRROR "+tc.verb):
					return resp.Err(tc.refusal)
				case strings.Contains(words, "LIST"):
					return resp.BulkString(`[{"name":"m","cluster":"c","state":"` + state + `"}]`)
				case strings.Contains(words, "HEADS"):
					return resp.BulkString(fmt.Sprintf(`{"Next":%d,"Version":%d}`, protocol.SlotCursor(kv.Slots), protocol.FeedVersion))
				}
				return resp.BulkString(`"c"`)
			})
		}
		var errs strings.Builder
		code := run(ctx, []string{"mirror", "failback", "m", "--yes", "--from", side(tc.there), "--addr", side(tc.here)}, io.Discard, &errs)
		if text := errs.String(); code == 0 || !strings.Contains(text, tc.want) {
			t.Errorf("%+v: exit code %d, and\n%s", tc, code, text)
		}
	}
}
