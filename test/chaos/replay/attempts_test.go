package replay

import (
	"strings"
	"testing"

	"millrace/resp"
	"millrace/test/chaos/client"
)

// The first attempt comes after its recall, and the reply to the second one is lost.
func TestRecalledAttempts(t *testing.T) {
	const read = " GROUP g s1 COUNT 1 STREAMS s >"
	setup := []string{"XGROUP CREATE s g 0 MKSTREAM", "XADD s * f a", "XADD s * f b"}
	for _, tc := range []struct {
		got      entry
		problems int
	}{{entry{id: ID{MS: 5}, fields: []string{"f", "a"}}, 0}, {entry{id: ID{MS: 5, Seq: 1}, fields: []string{"f", "b"}}, 1}} {
		s := Shard{Ops: []Op{{
			Session: 1, Commands: [][]string{strings.Fields("XREADGROUP" + read)}, Outcome: client.Replied,
			Reply: resp.Array(resp.Array(resp.BulkString("s"), resp.Array(tc.got.value()))),
		}}}
		logged := func(lines ...string) {
			for _, line := range lines {
				s.Log = append(s.Log, Record{NowMS: 5, Calls: []Call{{Commands: [][]string{strings.Fields(line)}}}})
			}
		}
		for _, line := range setup {
			s.Setup = append(s.Setup, strings.Fields(line))
		}
		logged(setup...)
		logged("_XRECALL _ATTEMPT x"+read, "XREADGROUP _ATTEMPT x"+read, "XREADGROUP _ATTEMPT y"+read, "_XRECALL _ATTEMPT y"+read)
		problems := 0
		Check(&s, func(format string, args ...any) {
			problems++
			t.Logf(format, args...)
		})
		if problems != tc.problems {
			t.Errorf("the reply %v makes %d problems, want %d", tc.got.id, problems, tc.problems)
		}
	}
}
