package replay

import (
	"strings"
	"testing"

	"millrace/resp"
	"millrace/test/chaos/client"
)

// In each case, session 1 loses a condition. The XADD of session 2 stands behind it in the same record, and again in the next one.
func TestLostConditionInLog(t *testing.T) {
	add, lose, other := strings.Fields("XADD s * p s1.1"), strings.Fields("XADD s IFLAST 1-0 * p s1.1"), strings.Fields("XADD s * p s2.1")
	first := strings.Fields("XADD s * p first")
	wrongLast := resp.Err("WRONGLAST The last ID is 5-1. The command was not done.")
	for _, c := range []struct {
		name     string
		commands [][]string
		reply    resp.Value
		problem  bool
	}{
		{"an undo ends the record", [][]string{add, lose}, wrongLast, false},
		{"the other command is kept", [][]string{add, lose}, resp.Array(resp.BulkString("5-1"), wrongLast), true},
		{"without an undo, the XADD runs twice", [][]string{lose, add}, resp.Err("WRONGLAST The last ID is 5-0. The command was not done."), true},
	} {
		again := Call{Commands: [][]string{other}}
		s := Shard{
			Setup: [][]string{first},
			Ops: []Op{
				{Session: 1, Commands: c.commands, Outcome: client.Replied, Reply: c.reply},
				{Session: 2, Commands: again.Commands, Outcome: client.Replied, Reply: resp.BulkString("6-0")},
			},
			Log: []Record{
				{NowMS: 5, Calls: []Call{{Commands: [][]string{first}}, {Commands: c.commands, Multi: true}, again}},
				{NowMS: 6, Calls: []Call{again}},
			},
		}
		problem := false
		Check(&s, func(string, ...any) { problem = true })
		if problem != c.problem {
			t.Errorf("%s: problem is %t", c.name, problem)
		}
	}
}
