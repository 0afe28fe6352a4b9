package space

import (
	"strings"
	"testing"

	"millrace/admin"
	"millrace/node/placement"
)

func TestStatusNamesHeldUser(t *testing.T) {
	users := []placement.User{
		{Name: "web", Rules: "on nopass ~* +@all"},
		{Name: "reports", Rules: "on nopass ~* -@all +@list +eval (~x* +get) limit:disk=70"},
		{Name: "mail", Rules: "on nopass ~* +@all limit:disk=90"},
	}
	for used, want := range map[int64]string{85: "", 86: `1 of the users, such as "reports"`, 96: `2 of the users, such as "mail"`} {
		var problems admin.Problems
		HeldUserProblems(users, used, &problems)
		got := ""
		if len(problems) > 0 {
			_, got, _ = strings.Cut(problems[0].Text, "the workers of ")
		}
		if got != want || !problems.Healthy() {
			t.Errorf("at %d %%: %v", used, problems)
		}
	}
}
