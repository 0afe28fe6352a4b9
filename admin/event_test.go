package admin

import (
	"strings"
	"testing"
)

var eventCases = []struct{ text, detail, want string }{
	{"placement step taken", "shard=3 step=propose on=- args=[SHARD.FOUNDED 3] why=the shard has its first leader", "Shard 3 has its first leader."},
	{"placement step taken", "shard=0 step=add non-voter on=0a1b2c3d args=[] why=every node keeps the map", "Node 0a1b2c3d gets a replica of the cluster map, because every node keeps the map."},
	{"placement step taken", "shard=2 step=propose on=- args=[SHARD.REPLICAS 2 9 A B] why=node cccccccc is dead", "The replicas of shard 2 belong on the nodes aaaaaaaa, bbbbbbbb, because node cccccccc is dead."},
	{"placement step failed", "shard=1 step=transfer on=0a1b2c3d args=[] why=it is time error=no answer", "A step of placement has failed (node 0a1b2c3d takes over as the leader of shard 1, because it is time): no answer."},
	{"placement step taken", "shard=2 step=propose args=[SHARD.MOVE 2]", "Placement step taken (shard 2, step propose, args [SHARD.MOVE 2])."},
	{"the cluster map was changed", "user=ann change=NODE.DRAIN A 1", "Node aaaaaaaa is drained (by user ann)."},
	{"the cluster map was changed", "user= change=SHARD.SPLIT 4 17 0", "The split of shard 4 is called off."},
	{"the cluster map was changed", "user=ann change=NEW.THING 1", "The cluster map was changed (user ann, change NEW.THING 1)."},
	{"leading", "shard=2 term=7", "The node leads shard 2, in term 7."},
	{"leading", "", "Leading."},
	{"peer disconnected", "peer=B remote=127.0.0.1:7 err=EOF", "The node has lost its connection to node bbbbbbbb: EOF."},
	{"snapshot from peer answered", "peer=B shard=1 index=5 bytes=9 err=<nil>", "The node was sent a snapshot of shard 1 by node bbbbbbbb."},
	{"a user changes settings", "user=ann change=stream-policies x error={user}", "User ann changes settings: stream-policies x error={user}."},
	{"there is room on the disk again", "free_bytes=1610612736", "There is room on the disk again (free 1.5 GiB)."},
	{"a mirror has changed", "mirror=a\x1b[2J state=paused", `"The mirror a\x1b[2J is paused."`},
}

func TestEventSentence(t *testing.T) {
	ids := strings.NewReplacer(" A", " "+strings.Repeat("a", 40), " B", " "+strings.Repeat("b", 40), "=B", "="+strings.Repeat("b", 40))
	for _, c := range eventCases {
		if got := (&Event{Text: c.text, Detail: ids.Replace(c.detail)}).Sentence(); got != c.want {
			t.Errorf("%s %s:\n got %s\nwant %s", c.text, c.detail, got, c.want)
		}
	}
}

func FuzzEventSentence(f *testing.F) {
	for _, c := range eventCases {
		f.Add(c.text, c.detail)
	}
	f.Fuzz(func(t *testing.T, text, detail string) {
		if s := (&Event{Text: text, Detail: detail}).Sentence(); s == "" || !visible(s) {
			t.Errorf("%q is not safe to show", s)
		}
	})
}
