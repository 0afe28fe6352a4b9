package router

import (
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"
)

// A user who comes over HTTP needs the same password and rights, and a wrong password counts.
func TestAuthorize(t *testing.T) { onFakeClock(t, testAuthorize) }

func testAuthorize(t *testing.T) {
	var log strings.Builder
	g := newRig(t, 1, func(c *Config) { c.RequirePass, c.Audit = "secret", slog.New(slog.NewTextHandler(&log, nil)) })
	c, from := g.dial(), netip.MustParseAddr("192.0.2.1")
	c.want("AUTH secret", "+OK")
	c.want("ACL SETUSER metrics on >pw +info", "+OK")
	c.want("ACL SETUSER gone off >pw +@all", "+OK")
	if !g.r.NeedsPassword("info") {
		t.Error("no password is needed")
	}
	for _, test := range []struct {
		user, password, command string
		want                    error
	}{
		{"default", "secret", "debug", nil},
		{"metrics", "pw", "info", nil},
		{"metrics", "pw", "debug", ErrNoPermission},
	} {
		if err := g.r.Authorize(t.Context(), from, test.user, test.password, test.command); err != test.want {
			t.Errorf("%+v: %v", test, err)
		}
	}
	if n := len(g.r.access.logins.Debtors()); n != 0 {
		t.Errorf("right passwords count: %d debts", n)
	}
	for _, test := range [][2]string{{"metrics", "secret"}, {"gone", "pw"}, {"nobody", ""}, {"default", ""}} {
		if err := g.r.Authorize(t.Context(), from, test[0], test[1], "info"); err != ErrWrongPassword {
			t.Errorf("%q: %v", test, err)
		}
	}
	if !slices.Contains(g.r.access.logins.Debtors(), netip.MustParsePrefix("192.0.2.1/32")) {
		t.Error("wrong passwords do not count")
	}
	for _, want := range []string{`user=metrics client=192.0.2.1 door=http outcome=command command="a page for debug"`, `user=gone client=192.0.2.1 door=http outcome=auth`} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the audit log lacks %s:\n%s", want, log.String())
		}
	}
}

// A log-in succeeds if the node hears of its user while it waits for news.
func TestLoginWaitsForNews(t *testing.T) { onFakeClock(t, testLoginWaitsForNews) }

func testLoginWaitsForNews(t *testing.T) {
	g := newRig(t, 1, nil)
	c, from := g.dial(), netip.MustParsePrefix("192.0.2.1/32")
	u := g.r.access.verify(from, []byte("joe"), []byte("pw"), func(d time.Duration) {
		if d == newsTime {
			c.want("ACL SETUSER joe on >pw", "+OK")
		}
	})
	if u == nil || u.Name != "joe" {
		t.Errorf("the log-in gives %+v", u)
	}
}
