package replay

import (
	"strings"
	"testing"

	"millrace/resp"
	"millrace/test/chaos/client"
)

func TestOnlyEmptyTakesMayBeMissing(t *testing.T) {
	add, take := strings.Fields("XADD s * p s1.1"), strings.Fields("XREADGROUP GROUP g s1 STREAMS s >")
	id := resp.BulkString("5-0")
	entries := resp.Array(resp.Array(resp.BulkString("s"), resp.Array(resp.Array(id))))
	for _, c := range []struct {
		name     string
		commands [][]string
		reply    resp.Value
		problem  bool
	}{
		{"an empty take alone", [][]string{take}, resp.NullArray(), true},
		{"an empty take in a transaction", [][]string{add, take}, resp.Array(id, resp.NullArray()), false},
		{"a take with entries in a transaction", [][]string{add, take}, resp.Array(id, entries), true},
	} {
		s := Shard{Ops: []Op{{Session: 1, Commands: c.commands, Outcome: client.Replied, Reply: c.reply}}}
		if len(c.commands) > 1 {
			s.Log = []Record{{NowMS: 5, Calls: []Call{{Commands: [][]string{add}, Multi: true}}}}
		}
		problem := false
		Check(&s, func(string, ...any) { problem = true })
		if problem != c.problem {
			t.Errorf("%s: problem is %t", c.name, problem)
		}
	}
}
