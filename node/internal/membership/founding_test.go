package membership

import (
	"testing"
	"time"
)

func TestMistaken(t *testing.T) {
	const day = 24 * time.Hour
	for _, c := range []struct {
		story string
		doubt Doubt
		want  bool
	}{
		{"a member boots without its volume", Doubt{Unconfirmed: true, Age: time.Second, Search: &Search{Led: true, Silent: time.Minute}}, true},
		{"and the others have no majority without it", Doubt{Unconfirmed: true, Age: time.Second, Search: &Search{Silent: time.Minute}}, true},
		{"and the others start a day later", Doubt{Unconfirmed: true, Age: day, Search: &Search{Led: true}}, true},
		{"a node ran before it was given --join", Doubt{Unconfirmed: true, Age: day, Moved: true, Seed: true}, true},
		{"a caller without the secret", Doubt{Unconfirmed: true, Age: time.Second}, false},
		{"old members call a restored, grown or confirmed cluster", Doubt{Search: &Search{Led: true}}, false},
		{"a node of a replaced cluster is switched on", Doubt{Unconfirmed: true, Age: day, Search: &Search{}}, false},
		{"a whole old cluster is switched on", Doubt{Unconfirmed: true, Age: 30 * day, Search: &Search{Led: true}}, false},
		{"--join of an established node names a spare machine", Doubt{Unconfirmed: true, Age: 30 * day, Seed: true}, false},
		{"a cluster moves to a member's address", Doubt{Unconfirmed: true, Age: time.Second, Moved: true, Search: &Search{Led: true}}, false},
		{"a cluster returns to an address that a member has borrowed", Doubt{Unconfirmed: true, Age: time.Hour, Search: &Search{Led: true, Silent: time.Minute}}, false},
	} {
		if got := c.doubt.Mistaken(); got != c.want {
			t.Errorf("%s: mistaken is %t", c.story, got)
		}
	}
}
