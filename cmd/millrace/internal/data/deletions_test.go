package data

import (
	"strings"
	"sync/atomic"
	"testing"

	"millrace/cmd/millrace/internal/clitest"
	"millrace/resp"
)

func TestCountAfterARepeatedStep(t *testing.T) {
	var inDoubt atomic.Bool
	addr := clitest.ClientPort(t, "", func(words string) resp.Value {
		switch name, _, _ := strings.Cut(words, " "); name {
		case "SCAN":
			return resp.Array(resp.BulkString("0"), resp.Array(resp.BulkString("k")))
		case "DEL", "XTRIM":
			if inDoubt.Swap(false) {
				return resp.Err("INDOUBT x")
			}
			return resp.Int(1)
		}
		return resp.Array()
	})
	for _, verb := range []string{"stream trim s 0", "key delete --match k* --db 0"} {
		for fault, want := range map[bool]string{false: `"reply":"1"`, true: `"reply":"at least 1"`} {
			inDoubt.Store(fault)
			code, out, stderr := execute(t, append(strings.Fields(verb), "--yes", "-o", "jsonl", "--addr", addr)...)
			if code != 0 || !strings.Contains(out, want) {
				t.Errorf("%s: code %d, %q, %q; want %s", verb, code, out, stderr, want)
			}
		}
	}
}
