package replay

import (
	"strings"
	"testing"

	"millrace/resp"
	"millrace/test/chaos/client"
)

// A transaction adds an entry and then loses a condition. The ID of the next entry shows whether the first one was kept.
func TestLostConditionInLog(t *testing.T) {
	first, next := strings.Fields("XADD s * p first"), strings.Fields("XADD s * p s1.2")
	loser := [][]string{strings.Fields("XADD s * p s1.1"), strings.Fields("XADD s IFLAST 5-0 * p s1.1")}
	wrongLast := resp.Err("WRONGLAST The last ID is 5-1. The command was not done.")
	for _, c := range []struct {
		name    string
		reply   resp.Value
		nextID  string
		problem bool
	}{
		{"all is undone", wrongLast, "5-1", false},
		{"the entry is kept", wrongLast, "5-2", true},
		{"the reply announces the entry", resp.Array(resp.BulkString("5-1"), wrongLast), "5-1", true},
	} {
		s := Shard{
			Setup: [][]string{first},
			Ops: []Op{
				{Session: 1, Commands: loser, Outcome: client.Replied, Reply: c.reply},
				{Session: 1, Commands: [][]string{next}, Outcome: client.Replied, Reply: resp.BulkString(c.nextID)},
			},
			Log: []Record{{NowMS: 5, Calls: []Call{{Commands: [][]string{first}}, {Commands: loser, Multi: true}, {Commands: [][]string{next}}}}},
		}
		problem := false
		Check(&s, func(string, ...any) { problem = true })
		if problem != c.problem {
			t.Errorf("%s: problem is %t", c.name, problem)
		}
	}
}
