package cluster

import (
	"strings"
	"testing"

	"millrace/cmd/millrace/internal/clitest"
	"millrace/resp"
)

// Each command that gives a shard to a node without --tier warns, and goes on.
func TestWarningOfMissingTier(t *testing.T) {
	addr := clitest.ClientPort(t, "", func(words string) resp.Value {
		switch {
		case words == "MILLRACE TIERING":
			return resp.BulkString(`{"nodes":[{"node":"bbbb1111","bucket":"/cold"},{"node":"cccc2222"}]}`)
		case words == "MILLRACE STATUS":
			return resp.BulkString(`{"node_id":"cccc2222","nodes":[{"id":"bbbb1111"},{"id":"cccc2222","client_addr":"c:6379"}]}`)
		case strings.HasPrefix(words, "MILLRACE NODE CANLEAVE aaaa"):
			return resp.BulkString(`[{"shard":1,"to":"cccc2222"},{"shard":2,"to":"cccc2222"}]`)
		case strings.HasPrefix(words, "MILLRACE NODE CANLEAVE"):
			return resp.BulkString(`[{"shard":0,"to":"cccc2222"},{"shard":1,"to":"bbbb1111"}]`)
		}
		return resp.BulkString(`[]`)
	})
	for args, warnings := range map[string]int{
		"node replace aaaa CCCC":           1,
		"node replace aaaa c:6379 --force": 1,
		"node replace cccc bbbb":           0,
		"node decommission aaaa":           1,
		"node decommission aaaa --dry-run": 1,
		"node decommission dddd":           0,
		"shard move 1 aaaa self":           1,
		"shard move 1 cccc bbbb":           0,
		"shard transfer 1 cccc":            1,
	} {
		code, _, stderr := execute(t, append(strings.Fields(args), "--addr", addr)...)
		if code != 0 || strings.Count(stderr, "warning: node cccc2222 was started without --tier") != warnings {
			t.Errorf("%s: code %d, %q", args, code, stderr)
		}
	}
}
