package acl

import (
	"strings"
	"testing"
)

func TestRulesAboutCommandsThatMillraceLacks(t *testing.T) {
	const rules = "+@all -geopos +geoadd -hotkeys +hotkeys|get -client|capa +geodist|jobs -json.set +ft.config|get -@search -set"
	u := user(t, "on nopass ~* alldbs "+rules+" (+smove ~a)")
	users, err := Parse(table, map[string]Rules{"joe": {Text: u.Rules()}}, NewDefault(""))
	if err != nil {
		t.Fatal(err)
	}
	u = users.Get("joe")
	if got := u.Selectors[0].Commands(); got != rules {
		t.Errorf("the stored rules are %s", got)
	}
	for name, want := range map[string]Reason{"get": Allowed, "set": NoCommand} {
		if d := u.Check(table[name], [][]byte{[]byte(name), []byte("k"), []byte("v")}); d.Reason != want {
			t.Errorf("%s: %v, want %v", name, d.Reason, want)
		}
	}
	for rule := range strings.FieldsSeq("-geopo +hotkeys|ge -hotkeys|help|x +hotkeys|help|x +hotkeys| -geodist|jobs +@serch +json. +.get db=1 resetdbs") {
		if _, err := New("joe").Apply(table, []string{rule}); err == nil {
			t.Errorf("%s is accepted", rule)
		}
	}
}
