package node

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"millrace/admin"
)

// diskWork counts what a node has done on its way to the disk.
type diskWork struct{ records, syncs, commits int }

func diskWorkOf(t *testing.T, n *Node) (d diskWork) {
	for _, f := range scraped(t, n) {
		for _, m := range f.GetMetric() {
			switch name := strings.TrimPrefix(f.GetName(), "millrace_"); {
			case name == "raftlog_records_total":
				d.records = int(m.GetCounter().GetValue())
			case name == "raftlog_sync_seconds":
				d.syncs = int(m.GetHistogram().GetSampleCount())
			case name == "write_stage_seconds" && m.GetLabel()[0].GetValue() == "apply":
				d.commits = int(m.GetHistogram().GetSampleCount())
			}
		}
	}
	return d
}

// TestRecordsOfHotCommands holds the records, the syncs of the log and the commits of the state for 100 commands. Package
// stream holds their gets, sets and deletes. In a line, # is the number of the command.
func TestRecordsOfHotCommands(t *testing.T) {
	c := testConfig(t.TempDir())
	c.Shards = 1
	r := runNode(t, c)
	nc, err := net.Dial("tcp", r.members.Addrs.Client)
	if err != nil {
		t.Fatal(err)
	}
	conn := admin.NewConn(t.Context(), nc, 0)
	defer conn.Close()
	if _, err := conn.Do("XGROUP", "CREATE", "s", "g", "0", "MKSTREAM"); err != nil {
		t.Fatal(err)
	}
	const own = 5 // records that a new node may write by itself meanwhile
	for _, c := range []struct {
		line        string
		depth       int // commands that are sent at once
		least, most int
	}{
		{"XADD s #-1 f v", 1, 100, 100},
		{"XREADGROUP GROUP g c COUNT 1 STREAMS s >", 1, 100, 100},
		{"XACK s g #-1", 1, 100, 100},
		{"XACK s g #-1", 50, 0, 2}, // nothing is pending now
		{"XDEL s #-1", 1, 100, 100},
		{"XADD s * f v", 50, 2, 10},
		{"XRANGE s - + COUNT 10", 1, 0, 0},
		{"XLEN s", 1, 0, 0},
	} {
		before := diskWorkOf(t, r.Node)
		var commands [][]string
		for i := range 100 {
			if commands = append(commands, strings.Fields(strings.ReplaceAll(c.line, "#", fmt.Sprint(i+1)))); len(commands) < c.depth {
				continue
			}
			if replies, err := conn.Pipeline(commands...); err != nil || replies[0].IsErr() {
				t.Fatalf("%s: %v, %v", c.line, replies, err)
			}
			commands = nil
		}
		after := diskWorkOf(t, r.Node)
		got := diskWork{after.records - before.records, after.syncs - before.syncs, after.commits - before.commits}
		if min(got.records, got.syncs, got.commits) < c.least || max(got.records, got.syncs, got.commits) > c.most+own {
			t.Errorf("%s, %d at once: %+v, want %d to %d of each", c.line, c.depth, got, c.least, c.most)
		}
	}
	if err := r.end(t); err != nil {
		t.Error(err)
	}
}
