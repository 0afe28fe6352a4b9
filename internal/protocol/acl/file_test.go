package acl

import (
	"slices"
	"strings"
	"testing"

	"millrace/internal/protocol/command"
)

var fileCommands = command.Table{"xadd": {Name: "xadd"}}

func TestParseFile(t *testing.T) {
	users, err := ParseFile(fileCommands, "# ours\n\nuser default off\n  USER Ann\tON  >\"pw\" #"+Hash("old")+" ~a:* -geopos (+xadd ~log) \n")
	if err != nil || len(users) != 2 {
		t.Fatalf("%v, %v", users, err)
	}
	want := "on sanitize-payload #" + Hash(`"pw"`) + " #" + Hash("old") + " ~a:* resetchannels -@all -geopos (~log resetchannels -@all +xadd)"
	if users[0].Name != Default || users[0].Enabled || users[1].Name != "Ann" || users[1].Rules() != want {
		t.Errorf("%s: %s\n%s: %s", users[0].Name, users[0].Rules(), users[1].Name, users[1].Rules())
	}
}

// TestBadFiles also shows that no error has the password, which is hunter2.
func TestBadFiles(t *testing.T) {
	for text, want := range map[string]string{
		"user a\n\nuser b >hunter2 ~* +xad":            `line 3: user "b": rule 3 after the name, "+xad": Unknown command`,
		"user a on hunter2":                            `line 1: user "a": rule 2 after the name (not shown, because it may be a password): Syntax error`,
		"user a >hunter2 +@raed":                       `rule 2 after the name, "+@raed": Unknown`,
		"user a >hunter2 allkey":                       `"allkey": Syntax error`,
		"user a >hunter2 limit:commands=many":          `"limit:...": A limit is`,
		"user a on limit:commands=many":                `"limit:commands=many": A limit is`,
		"user a on >hunter2 +xad":                      `"+xad": Unknown command`,
		"user a >hunter2 -xdad":                        `"-xdad": Unknown command`,
		"user a >hunter2 mode:standalon":               `"mode:standalon": Syntax`,
		"user a >my mode:hunter2":                      "(not shown",
		"user a >my +@hunter2":                         "(not shown",
		"user a >my db=hunter2":                        "(not shown",
		"user a >my limit:hunter2":                     `"limit:..."`,
		"user a on db=1":                               `"db=1": Syntax error`,
		"user a >hunter2 (~a +xad)":                    `rule 2 after the name, "+xad": Unknown`,
		"user a +@all>hunter2":                         `"+@all>...": Unknown`,
		"user a>hunter2 +xad":                          `user "a>...": rule 1`,
		"user a >my -hunter2":                          "rule 2 after the name (not shown",
		"user a #hunter2":                              `"#...": The password hash`,
		"user a <hunter2":                              "does not exist",
		"user a (>hunter2)":                            "Syntax error",
		"user a (>hunter2":                             "parenthesis",
		"user >hunter2":                                "must begin with the word user and a name",
		"requirepass hunter2":                          "must begin with the word user and a name",
		"user a\nuser b\nuser a":                       `line 3: the user "a" is a duplicate of line 1`,
		"user a" + strings.Repeat(" on", maxLineBytes): "more than 65536 bytes",
	} {
		if _, err := ParseFile(fileCommands, text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%.40q: %v; want %s", text, err, want)
		}
	}
}

// TestFalseSpaces has lines as they are copied from a web page.
func TestFalseSpaces(t *testing.T) {
	for text, want := range map[string]string{
		"user\u00a0a on >hunter2":                "line 1: word 1 has a no-break space (U+00A0)",
		"user a\n\u00a0\u00a0user b":             "line 2: word 1 has a no-break space",
		"user a\u00a0on >hunter2":                "word 2 has a no-break space",
		"user a on\u00a0>hunter2":                "word 3 has a no-break space",
		"user a on >hunter2\u00a0~*":             "word 4 has a no-break space",
		"user a on >hunter2\u00a0(+xadd ~log)":   "word 4 has a no-break space",
		"user a on >\u00a0hunter2":               "word 4 has a no-break space",
		"user a on >\u200b":                      "word 4 has an invisible character",
		"user a on >hunter2\u00a0 ~*":            "word 4 has a no-break space",
		"user a on >hunter2 ~a:*\u00a0+xadd":     "word 5 has a no-break space",
		"user a on >hunter2 ~a:*\u202f+xadd":     "word 5 has a no-break space (U+202F)",
		"user a on\u3000>hunter2":                "word 3 has an unusual space (U+3000)",
		"user a on \u200b>hunter2":               "word 4 has an invisible character (U+200B)",
		"user a\u200b on":                        "word 2 has an invisible character",
		"user a on ~orders:*\u2060":              "word 4 has an invisible character",
		"user a >hunter2\u00a0x +xad":            `"+xad": Unknown command`,
		"user a\n\ufeffuser b":                   "line 2: word 1 has an invisible character (U+FEFF)",
		"user a on >hunter2\u00a0x\u00a0allkeys": "word 4 has a no-break space",
	} {
		if _, err := ParseFile(fileCommands, text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%+q: %v; want %s", text, err, want)
		}
	}
	// A comment and a selector may have such a space, and so may a password in which it separates no rule.
	const password = "mot\u00a0de\u00a0passe"
	users, err := ParseFile(fileCommands, "# nos\u00a0clients\nuser a on >"+password+" (+xadd\u00a0~log)")
	if err != nil || !slices.Equal(users[0].Passwords, []string{Hash(password)}) {
		t.Errorf("%v, %v", users, err)
	}
}

// FuzzParseFile checks that ACL SETUSER makes the same user from the rules of each user of a file.
func FuzzParseFile(f *testing.F) {
	f.Add("user a on >p ~a* &c +xadd limit:clients=1 (%R~b +@read)\n# x\nuser b")
	f.Fuzz(func(t *testing.T, text string) {
		users, _ := ParseFile(fileCommands, text)
		for _, u := range users {
			same, err := NewDefault("x").Apply(fileCommands, strings.Fields("reset "+u.Rules()))
			if err != nil || same.Rules() != u.Rules() {
				t.Fatalf("%s: %v", u.Rules(), err)
			}
		}
	})
}
