package replay

import (
	"testing"

	"millrace/resp"
)

// After a step of the clock, a backup may have a repeating entry that has ended. It may have no other one that the model lacks.
func TestBackupWithEndedSchedule(t *testing.T) {
	for _, tc := range []struct {
		name            string
		ended, violates bool
	}{{repeating, true, false}, {repeating, false, true}, {"", true, true}} {
		violated := false
		c := checker{model: NewModel(), add: func(string, ...any) { violated = true }}
		c.model.streams["s"] = &stream{name: "s", ended: tc.ended}
		row := resp.Array(resp.Bulk([]byte("@9-1")), resp.Int(9), resp.Bulk([]byte(tc.name)), resp.Array())
		c.backups = []Backup{{TimeMS: 1, Reads: []Reading{{Dump("s")[1], resp.Array(row)}}}}
		c.restored(Record{NowMS: 2}, nil)
		if violated != tc.violates {
			t.Errorf("%+v: violated is %t", tc, violated)
		}
	}
}
