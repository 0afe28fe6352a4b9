package acl

import (
	"strings"
	"testing"

	"millrace/internal/protocol/command"
)

func TestPermissionsAllowTheSame(t *testing.T) {
	get := &command.Command{Name: "get", Categories: []string{"read"}, Keys: command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"}}
	del := &command.Command{Name: "del", Categories: []string{"write"}, Keys: command.Keys{First: 1, Last: -1, Step: 1, Access: "RM delete"}}
	table := command.Table{"get": get, "del": del}
	for _, rules := range []string{"", "+@all ~*", "+@all -del ~a*", "+@read %R~a %W~b ~(c) (+del ~b &x)", "+get|a ~*", "-@all +@write ~"} {
		u, err := New("ann").Apply(table, append(strings.Fields(rules), ">secret"))
		if err != nil {
			t.Fatal(err)
		}
		same, err := ParsePermissions(u.Permissions())
		if err != nil || strings.Contains(u.Permissions(), Hash("secret")) {
			t.Fatalf("%q: %v", u.Permissions(), err)
		}
		for _, c := range table {
			for _, key := range []string{"a", "ab", "b", "(c)", ""} {
				argv := [][]byte{[]byte(c.Name), []byte(key)}
				if got, want := same.Check(c, argv), u.Check(c, argv); got != want {
					t.Errorf("%q, %s: %v, want %v", rules, argv, got, want)
				}
			}
		}
	}
}

func FuzzParsePermissions(f *testing.F) {
	for _, seed := range []string{"", "+", "-", "~* &* +@all", "%R~a resetchannels -@all +get\t~b -@all", "on", "%"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		u, err := ParsePermissions(text)
		if err != nil {
			return
		}
		if again, err := ParsePermissions(u.Permissions()); err != nil || len(again.Selectors) != len(u.Selectors) || u.Enabled {
			t.Errorf("%q becomes %q: %v", text, u.Permissions(), err)
		}
	})
}
