package cluster

import (
	"strings"
	"testing"

	"millrace/cmd/millrace/internal/clitest"
)

func TestSavedUsers(t *testing.T) {
	for form, saved := range clitest.SavedForms("user default off\nuser ann on >pässword\n") {
		if users, err := readUsers(clitest.PrivateFile(t, saved)); len(users) != 2 || !users[1].Accepts([]byte("pässword")) || err != nil {
			t.Errorf("%s: %v, %v", form, users, err)
		}
	}
}

func TestUsersOfRedisConf(t *testing.T) {
	users, err := readUsers(clitest.PrivateFile(t, "bind 127.0.0.1\nuser ann on \">secret\" \"(~a +xadd)\"\nsave \"\"\nuser bob off\n"))
	if len(users) != 2 || !users[0].Accepts([]byte("secret")) || err != nil {
		t.Errorf("%v, %v", users, err)
	}
	for text, want := range map[string]string{
		"port 1\n\nuser ann +@raed\n":        `line 3: user "ann": rule 1`,
		"port 1\nuser ann \">hunter2 on\"\n": "line 2: a quote",
		"user ann on\nusr bob on\n":          "line 2: it must begin",
		"port 1\n":                           "has no users",
	} {
		if _, err := readUsers(clitest.PrivateFile(t, text)); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v", text, err)
		}
	}
}
