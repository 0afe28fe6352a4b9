package router

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"millrace/internal/protocol/acl"
	"millrace/router/sentinel"
)

// One refused channel fails a whole SUBSCRIBE, so the manual's user needs each one on which a library acts.
func TestFinderOfTheManualHearsAllEvents(t *testing.T) {
	page, err := os.ReadFile("../docs/reference/sentinel.md")
	if err != nil {
		t.Fatal(err)
	}
	_, recipe, _ := strings.Cut(string(page), "-- finder on")
	recipe, _, _ = strings.Cut(recipe, "```")
	u, err := acl.New("finder").Apply(Commands(), regexp.MustCompile(`&[^']+`).FindAllString(recipe, -1))
	if err != nil {
		t.Fatal(err)
	}
	events := 0
	for _, quoted := range regexp.MustCompile("`([^` ]+)`").FindAllSubmatch(page, -1) {
		if channel := quoted[1]; sentinel.IsEventChannel(channel) {
			if events++; !u.MayHear(channel, false) {
				t.Errorf("it may not subscribe to %s", channel)
			}
		}
	}
	for pattern := range strings.FieldsSeq("switch-master [-+]sdown +slave +sentinel [-+]odown +slave-reconf-done") { // of node-redis
		if !u.MayHear([]byte(pattern), true) {
			t.Errorf("it may not subscribe to the pattern %s", pattern)
		}
	}
	if events == 0 || u.MayHear([]byte("orders"), false) {
		t.Errorf("the page names %d events, and the user has the channels %s", events, u.Selectors[0].Channels())
	}
}
