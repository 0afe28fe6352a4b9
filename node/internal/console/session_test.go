package console

import (
	"fmt"
	"testing"
	"time"
)

type stampDoor struct {
	Door
	stamp string
}

func (d stampDoor) Stamp(string) string { return d.stamp }
func (stampDoor) Ended(int64) bool      { return false }
func (stampDoor) Key() []byte           { return []byte("key") }

func TestSession(t *testing.T) {
	const now = 100_000
	cookie := func(began, seen int64) string {
		return session{"a.b", "one", (now - began) * 1e6, now - seen}.seal([]byte("key"))
	}
	for _, c := range []struct {
		name, cookie, stamp string
		want                bool
	}{
		{"valid", cookie(7*3600, 1700), "one", true},
		{"idle", cookie(1800, 1800), "one", false},
		{"old", cookie(8*3600, 0), "one", false},
		{"new password", cookie(0, 0), "two", false},
		{"other user", "62" + cookie(0, 0)[2:], "one", false},
		{"other key", session{"a", "one", now * 1e6, now}.seal(nil), "one", false},
		{"no such user", session{"a", "", now * 1e6, now}.seal([]byte("key")), "", false},
		{"empty", "", "one", false},
	} {
		if s, ok := openSession(c.cookie, stampDoor{stamp: c.stamp}, time.Unix(now, 0)); ok != c.want || ok && s.user != "a.b" {
			t.Errorf("%s: %+v, %t", c.name, s, ok)
		}
	}
}

func TestPlaces(t *testing.T) {
	p := places{most: 4}
	got := fmt.Sprint(p.take("a"), p.take("a"), p.take("a"), p.take("b"), p.take("c"), p.take("d"))
	if p.leave("a"); got != "true true false true true false" || !p.take("d") {
		t.Error(got, p.holders)
	}
}
