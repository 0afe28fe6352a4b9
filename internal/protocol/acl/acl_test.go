package acl

import (
	"strings"
	"testing"

	"millrace/internal/protocol/command"
)

var table = command.Table{
	"get": {Name: "get", Arity: 2, Categories: []string{"read", "string", "fast"}, Keys: command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"}},
	"set": {Name: "set", Arity: -3, Categories: []string{"write", "string", "slow"}, Keys: command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access update variable_flags"}},
	"bitfield": {
		Name: "bitfield", Arity: -2, Categories: []string{"write", "bitmap", "slow"},
		Keys: command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access update variable_flags"},
	},
	"copy": {Name: "copy", Arity: -3, Categories: []string{"write", "keyspace"}, Keys: command.Keys{First: 1, Last: 2, Step: 1, Access: "RO access; OW update"}},
	"auth": {Name: "auth", Arity: -2, Flags: command.NoAuth, Categories: []string{"connection"}},
	"xgroup": {Name: "xgroup", Arity: -2, Subcommands: []*command.Command{
		{Name: "xgroup|create", Arity: -5, Categories: []string{"write", "stream"}, Keys: command.Keys{First: 2, Last: 2, Step: 1, Access: "RW insert"}},
		{Name: "xgroup|destroy", Arity: 4, Categories: []string{"write", "stream"}, Keys: command.Keys{First: 2, Last: 2, Step: 1, Access: "RW delete"}},
	}},
}

func user(t *testing.T, rules string) *User {
	t.Helper()
	u, err := New("joe").Apply(table, strings.Fields(rules))
	if err != nil {
		t.Fatal(err)
	}
	return u
}

func TestCheck(t *testing.T) {
	for _, test := range []struct{ rules, line, refused string }{
		{"", "auth pw", ""},
		{"", "get a", "command get"},
		{"+get", "get a", "key a"},
		{"+get ~a*", "get abc", ""},
		{"+get ~a*", "get b", "key b"},
		{"+@read ~*", "get a", ""},
		{"+@read ~*", "set a 1", "command set"},
		{"+@all -@write ~*", "set a 1", "command set"},
		{"+@all -@write +set ~*", "set a 1", ""},
		{"+@all %R~a", "get a", ""},
		{"+@all %R~a", "set a 1", "key a"},
		{"+@all %W~a", "set a 1", ""},
		{"+@all %W~a", "set a 1 GET", "key a"},
		{"+@all %R~a", "bitfield a get u8 0", ""},
		{"+@all %R~a", "bitfield a get u8 0 incrby u8 0 1", "key a"},
		{"+@all %R~from %W~to", "copy from to", ""},
		{"+@all %R~from %W~to", "copy to from", "key to"},
		{"+xgroup|create ~*", "xgroup create s g $", ""},
		{"+xgroup|create ~*", "xgroup destroy s g", "command xgroup|destroy"},
		{"+xgroup -xgroup|destroy ~*", "xgroup destroy s g", "command xgroup|destroy"},
		{"+xgroup|create -xgroup ~*", "xgroup create s g $", "command xgroup|create"},
		{"+get|\u00c9 ~*", "get \u00e9", ""},
		{"+get|\ua7cb ~*", "get \ua7cb", ""},
		{"+get|\u0264 ~*", "get \ua7cb", "command get"}, // its upper case only from Unicode 16 on
		{"+get ~a (+set ~b)", "set b 1", ""},
		{"+get ~a (+set ~b)", "get b", "key b"},
		{"+get ~a (+set ~b)", "set a 1", "key a"},
	} {
		var argv [][]byte
		for w := range strings.FieldsSeq(test.line) {
			argv = append(argv, []byte(w))
		}
		cmd, wrong := table.Lookup(argv)
		if wrong != nil {
			t.Fatalf("%s: %s", test.line, wrong)
		}
		got := ""
		if d := user(t, test.rules).Check(cmd, argv); d.Reason != Allowed {
			got = d.Reason.String() + " " + d.Object
		}
		if got != test.refused {
			t.Errorf("with %q, %q is refused for %q, want %q", test.rules, test.line, got, test.refused)
		}
	}
}

func TestAccepts(t *testing.T) {
	for _, test := range []struct {
		rules, password string
		want            bool
	}{
		{"on >pw", "pw", true},
		{"on >pw", "", false},
		{"on >pw", "pw2", false},
		{"off >pw", "pw", false},
		{"on", "", false},
		{"on >old >new", "old", true},
		{"on >old >new <old", "old", false},
		{"on >old >new <old", "new", true},
		{"on >pw nopass", "anything", true},
		{"on nopass >pw", "anything", false},
		{"on nopass resetpass", "", false},
		{"on #" + Hash("pw"), "pw", true},
		{"on >pw !" + Hash("pw"), "pw", false},
	} {
		if got := user(t, test.rules).Accepts([]byte(test.password)); got != test.want {
			t.Errorf("with %q, the password %q is accepted: %t, want %t", test.rules, test.password, got, test.want)
		}
	}
}

// If a rule has several mistakes, the error names the one that Redis names. The texts are those of Redis 7.0 and 8.6.
func TestFirstMistake(t *testing.T) {
	for _, test := range []struct{ rule, want string }{
		{"", ""},
		{"(+xgroup|create|x +@transaction ))", whySubcommand},
		{"(foo +xgroup|create|x)", whySyntax},
		{"(~a) +nosuch)", whyUnknown},
		{"(~a) +nosuch))", whyUnknown},
		{"(+get))", whyUnknown},
		{"(+get ))", whySyntax},
		{"())", whySyntax},
		{"((+get))", whySyntax},
		{"(+nosuch allkeys ~a)", whyUnknown},
		{"(allkeys ~a +nosuch)", whyAllKeys},
		{"+xgroup|", whySyntax},
		{"-xgroup|", whyUnknown},
		{"+get|", whySyntax},
		{"-get|", whyUnknown},
		{"+|", whyUnknown},
		{"+|get", whyUnknown},
		{"+nosuch|", whyUnknown},
		{"+xgroup||", whyUnknown},
		{"+xgroup|nosuch|x", whyUnknown},
		{"+xgroup|create|", whySubcommand},
		{"+xgroup|create|x|y", whyUnknown},
		{"-xgroup|create|x", whyUnknown},
		{"+get|a|b", whyUnknown},
	} {
		got := ""
		if _, err := New("joe").Apply(table, []string{test.rule}); err != nil {
			got = err.Error()
		}
		want := ""
		if test.want != "" {
			want = (&RuleError{test.rule, test.want}).Error()
		}
		if got != want {
			t.Errorf("%q is answered %q, want %q", test.rule, got, want)
		}
	}
}

// Rules that a newer server wrote, about commands that this one lacks, do not keep a node from
// reading the users. Damage does.
func TestParse(t *testing.T) {
	users, err := Parse(table, map[string]Rules{"ann": {Text: "on nopass ~* +get +xnewer (+@all ~b)"}}, NewDefault(""))
	if err != nil {
		t.Fatal(err)
	}
	if names := strings.Join(users.Names(), " "); names != "ann default" {
		t.Errorf("the users are %s", names)
	}
	if d := users.Get("ann").Check(table["get"], [][]byte{[]byte("get"), []byte("k")}); d.Reason != Allowed {
		t.Errorf("ann lacks %v", d)
	}
	for _, rules := range []string{"on nopass bogus", "on (+get", "#12"} {
		users, err := Parse(table, map[string]Rules{"ann": {Text: rules}, "joe": {Text: "on nopass"}}, NewDefault(""))
		if err == nil || !strings.Contains(err.Error(), `"ann"`) {
			t.Errorf("the rules %q are accepted: %v", rules, err)
		}
		if users.Get("ann").Accepts(nil) || !users.Get("joe").Accepts(nil) {
			t.Errorf("after the rules %q, ann can log in, or joe cannot", rules)
		}
	}
}

// A rule must not become another one when it is read again.
func TestRulesAreReadAgain(t *testing.T) {
	u := user(t, "%R~* %W~a %W~*")
	if got := u.Selectors[0].Keys(); got != "~*" {
		t.Errorf("the patterns are %s", got)
	}
	for _, rule := range []string{"~t\u00a0allkeys", "~a b", "&a\u3000b", "+get|a b", "(+get ~a))"} {
		if u, err := New("joe").Apply(table, []string{rule}); err == nil {
			t.Errorf("%q is accepted as %s", rule, u.Rules())
		}
	}
}

// FuzzRules checks that a user can be made again from the rules that describe it. The words are
// in lines, because they may have blanks.
func FuzzRules(f *testing.F) {
	f.Add("on\n>pw\n~a*\n%R~b\n+@all\n-set\n(+get ~c)\n(%W~d\n+@read)")
	f.Add("limit:commands=1k\nlimit:bytes=1mb\n+@all")
	f.Add("nopass\nallkeys\nallchannels\n+xgroup|create\n-xgroup")
	f.Add("&a*\nresetkeys\nskip-sanitize-payload\n+get|x\n%R~*\n%W~*")
	f.Fuzz(func(t *testing.T, text string) {
		u, err := New("joe").Apply(table, strings.Split(text, "\n"))
		if err != nil {
			if strings.Contains(err.Error(), "read again") {
				t.Error(err) // an earlier check should have refused it, with Redis's text
			}
			return
		}
		rules := u.Rules()
		users, err := Parse(table, map[string]Rules{"joe": {Text: rules}}, NewDefault(""))
		if err != nil {
			t.Fatalf("%q gives the rules %q: %v", text, rules, err)
		}
		if again := users.Get("joe").Rules(); again != rules {
			t.Errorf("%q gives the rules %q, which give %q", text, rules, again)
		}
	})
}

func TestRulesForClients(t *testing.T) {
	for rules, want := range map[string]string{
		"MODE:standalone errors:close":              "errors:close mode:standalone",
		"errors:close mode:standalone errors:reply": "mode:standalone",
		"errors:close mode:standalone mode:cluster": "errors:close",
		"errors:close mode:standalone reset":        "",
	} {
		users, err := ParseFile(table, "user default "+rules)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(users[0].Flags()[2:], " "); got != want {
			t.Errorf("%q is shown as %q, want %q", rules, got, want)
		}
	}
}
