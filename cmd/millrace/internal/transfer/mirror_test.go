package transfer

import (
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
	const giveUp = "millrace mirror promote m --addr"
	for verb, want := range map[string]string{"CREATE": "still takes the writes", "DRAIN": giveUp, "interrupt": giveUp, "RESUME": "Do not promote"} {
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		side := func(state string) string {
			return clitest.ClientPort(t, "", func(words string) resp.Value {
				if verb == "interrupt" && strings.Contains(words, "DRAIN") {
					interrupt()
				}
				switch {
				case strings.Contains(words, "MIRROR "+verb):
					return resp.Err("ERR broken")
				case strings.Contains(words, "LIST"):
					return resp.BulkString(`[{"name":"m","cluster":"c","state":"` + state + `"}]`)
				case strings.Contains(words, "HEADS"):
					return resp.BulkString(fmt.Sprintf(`{"Next":%d,"Version":%d}`, protocol.SlotCursor(kv.Slots), protocol.FeedVersion))
				}
				return resp.BulkString(`"c"`)
			})
		}
		var errs strings.Builder
		code := run(ctx, []string{"mirror", "failback", "m", "--yes", "--from", side("promoted"), "--addr", side("following")}, io.Discard, &errs)
		if text := errs.String(); code == 0 || !strings.Contains(text, want) || !strings.Contains(text, "Run the command again") {
			t.Errorf("%s: exit code %d, and\n%s", verb, code, text)
		}
	}
}
