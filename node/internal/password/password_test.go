package password

import (
	"strings"
	"testing"
)

func TestDecide(t *testing.T) {
	var (
		other     = Member{}
		otherNew  = Member{Origin: New} // of another password
		down      = Member{Down: true}
		knew      = Member{Knows: true}
		fresh     = Member{HasFile: true, Origin: New}
		first     = Member{HasFile: true, Knows: true, Origin: FirstStart}
		outdated  = Member{HasFile: true, Knows: true}
		takenBack = Member{HasFile: true, Knows: true, Origin: TakenBack}
	)
	for _, tc := range []struct {
		name    string
		members []Member
		want    Verdict
	}{
		{"a single node", []Member{fresh}, Replace},
		{"one wrong file", []Member{fresh, other, other}, Wait},
		{"two different ones", []Member{fresh, otherNew, otherNew}, Wait},
		{"a rolling change before its end", []Member{fresh, fresh, other}, Wait},
		{"and at its end", []Member{fresh, fresh, fresh}, Replace},
		{"with a node that has joined meanwhile", []Member{fresh, fresh, first}, Replace},
		{"with a node that is down", []Member{fresh, fresh, down}, ReplaceLater},
		{"a wrong file beside a node that is down", []Member{fresh, other, down}, Wait},
		{"half is no majority", []Member{fresh, down}, Wait},
		{"a command during the change", []Member{outdated, fresh, fresh}, Stale},
		{"a password that one node has missed", []Member{fresh, knew, knew}, Stale},
		{"a new node with a wrong file", []Member{first, other, other}, Keep},
		{"a new node with the stale file of the others", []Member{first, outdated, outdated}, Stale},
		{"a restored cluster", []Member{first, first, first}, Keep},
		{"a change is taken back on one node", []Member{takenBack, knew, knew}, Wait},
		{"and on all", []Member{takenBack, outdated, outdated}, Replace},
	} {
		if got := Decide(tc.members); got != tc.want {
			t.Errorf("%s: verdict %d, want %d", tc.name, got, tc.want)
		}
	}
}

func TestDiffering(t *testing.T) {
	x, y, none := File{Mark: "x"}, File{Mark: "y"}, File{}
	for _, tc := range []struct {
		name   string
		files  map[string]File
		stored bool
		want   string
	}{
		{"equal files", map[string]File{"a": x, "b": x, "c": x}, false, ""},
		{"no passwords", map[string]File{"a": none, "b": none}, false, ""},
		{"a wrong file", map[string]File{"a": x, "b": y, "c": x}, false, "b"},
		{"a missing file", map[string]File{"a": x, "b": x, "c": none}, false, "c"},
		{"the only file", map[string]File{"a": x, "b": none, "c": none}, false, "a"},
		{"a tie", map[string]File{"a": x, "b": y}, false, "ab"},
		{"outdated and missing files beside a stored password", map[string]File{"a": x, "b": y, "c": none}, true, ""},
		{"wrong files beside it", map[string]File{"a": x, "b": {"y", New}, "c": {"z", FirstStart}}, true, "bc"},
	} {
		if got := strings.Join(Differing(tc.files, tc.stored), ""); got != tc.want {
			t.Errorf("%s: %q, want %q", tc.name, got, tc.want)
		}
	}
}

// Nodes of different releases compare marks, so a mark must never change.
func TestMark(t *testing.T) {
	if got, err := Mark("cluster", "sum"); got != "082bc0bacd739e12311e11d99dcd03528b971ca64e996d6074c20167de1a6651" || err != nil {
		t.Errorf("%s, %v", got, err)
	}
}
