package acl

import (
	"strings"
	"testing"
	"time"
)

func TestLimitRules(t *testing.T) {
	for _, test := range []struct{ rules, shown string }{
		{"", ""},
		{"limit:commands=1000", "limit:commands=1000"},
		{"LIMIT:Bytes=1MB limit:commands=5", "limit:commands=5 limit:bytes=1048576"},
		{"limit:commands=5 limit:bytes=7 limit:commands=0", "limit:bytes=7"},
		{"limit:commands=5 limit:commands=0", ""},
		{"limit:clients=9", "limit:clients=9"},
		{"limit:clients=9 limit:bytes=7 limit:clients=0", "limit:bytes=7"},
		{"limit:disk=70 limit:clients=9", "limit:clients=9 limit:disk=70"},
		{"limit:disk=70 limit:disk=0", ""},
		{"limit:script=1.5S limit:disk=70", "limit:disk=70 limit:script=1500ms"},
		{"limit:script=100us", "limit:script=1ms"},
		{"limit:script=1s limit:script=0", ""},
		{"limit:commands=5 reset", ""},
		{"limit:commands=1.5k limit:bytes=1.5MiB/s", "limit:commands=1500 limit:bytes=1572864"},
		{"limit:bytes=4M", "limit:bytes=4000000"},
		{"limit:bytes=4Ki", "limit:bytes=4096"},
	} {
		rules := user(t, test.rules).Rules()
		var shown []string
		for w := range strings.FieldsSeq(rules) {
			if strings.HasPrefix(w, "limit") {
				shown = append(shown, w)
			}
		}
		if got := strings.Join(shown, " "); got != test.shown {
			t.Errorf("%q is shown as %q, want %q", test.rules, got, test.shown)
		}
		if again := user(t, rules).Rules(); again != rules {
			t.Errorf("%q becomes %q when it is read again", rules, again)
		}
	}
	for _, rule := range []string{"limit:", "limit:commands", "limit:commands=", "limit:commands=-1", "limit:bytes=2gb", "limit:keys=1", "limit:clients=1.5", "limit:disk=100", "limit:script=200", "limit:script=2h", "(limit:commands=1)"} {
		if u, err := New("joe").Apply(table, []string{rule}); err == nil {
			t.Errorf("%q is accepted as %s", rule, u.Rules())
		}
	}
}

func TestQuota(t *testing.T) {
	type step struct {
		at       time.Duration
		commands int // of 10 bytes each, with replies of reply bytes
		reply    int
		taken    int // the others reach the limit
		reached  string
	}
	for rules, steps := range map[string][]step{
		"limit:commands=3": {
			{0, 5, 0, 3, "commands"},
			{time.Second / 4, 1, 0, 0, "commands"},
			{time.Second / 2, 2, 0, 1, "commands"},
			{time.Minute, 5, 0, 3, "commands"}, // a long rest saves up no more than a second
		},
		"limit:bytes=100": {
			{0, 11, 0, 10, "bytes"},
			{time.Second, 1, 290, 1, ""}, // three seconds' worth
			{3*time.Second - 1, 1, 0, 0, "bytes"},
			{3*time.Second + 1, 1, 0, 1, ""},
		},
		"limit:commands=2 limit:bytes=1000": {{0, 3, 0, 2, "commands"}, {time.Second, 1, 2000, 1, ""}, {2 * time.Second, 1, 0, 0, "bytes"}},
	} {
		q := user(t, rules).Quota
		for i, s := range steps {
			taken, reached := 0, ""
			for range s.commands {
				if r := q.Take(int64(s.at), 10); r != "" {
					reached = r
					continue
				}
				taken++
				q.TakeReply(int64(s.at), s.reply)
			}
			if taken != s.taken || reached != s.reached {
				t.Errorf("%s, step %d: %d commands are taken, and the limit of %q is reached", rules, i, taken, reached)
			}
		}
	}
}

func TestReserve(t *testing.T) {
	q := user(t, "limit:commands=2 limit:bytes=1000").Quota
	for i, step := range []struct {
		at    time.Duration
		bytes int
		wait  time.Duration
	}{
		{0, 1, 0}, {0, 1, 0}, {0, 1, time.Second / 2}, {0, 1, time.Second},
		{time.Minute, 3000, 0}, {time.Minute, 1, 2 * time.Second},
	} {
		if got := q.Reserve(int64(step.at), step.bytes); got != step.wait {
			t.Errorf("step %d waits for %v, want %v", i, got, step.wait)
		}
	}
}
