package usage

import (
	"crypto/sha1"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"millrace/state/script"
)

// A script that begins late, in a flood of scripts that come once and cost more a call, still gets to the top.
func TestScriptsInAFlood(t *testing.T) {
	s := NewScripts()
	run := func(source string, units int64) {
		s.Count(sha1.Sum([]byte(source)), []byte(source), script.Counts{Calls: 1, Units: units})
	}
	for i := range 20_000 {
		if run(fmt.Sprint("return ", i), 100); i >= 10_000 {
			run("steady", 10)
		}
	}
	rows, calls := s.Rows()
	for _, r := range rows {
		calls += r.Calls
	}
	top := slices.MaxFunc(rows, func(a, b Script) int { return int(a.Units - b.Units) })
	if len(rows) != sets*ways || calls != 30_000 || top.Excerpt != "steady" || top.Calls < 9_000 {
		t.Errorf("%d rows, %d calls, at the top %+v", len(rows), calls, top)
	}
}

func TestExcerpt(t *testing.T) {
	for source, want := range map[string]string{
		"#!lua flags=no-writes\nreturn 1":                     "return 1",
		"--[[\n  Adds a job.\n]]\n-------\nlocal a = b - 1\n": "Adds a job. local a = b - 1",
		"x" + strings.Repeat("é", 200):                        "x" + strings.Repeat("é", 79) + "…",
	} {
		if got := excerpt([]byte(source)); got != want {
			t.Errorf("%q: got %q", source, got)
		}
	}
}

// Among keys that are used once, a hot key has its rate, and fades within two periods.
func TestKeys(t *testing.T) {
	k := NewKeys()
	const end = 100 * time.Second
	for now := time.Duration(0); now < end; now += time.Millisecond {
		if k.count(fmt.Append(nil, "job:", now), 16, now); now%(10*time.Millisecond) == 0 {
			k.count([]byte("hot"), 16, now)
		}
	}
	if rates := k.rates(end); len(rates) != 1 || rates["hot"] < 1550 || rates["hot"] > 1601 {
		t.Errorf("under load: %v", rates)
	}
	if rates := k.rates(end + 2*period); len(rates) != 0 {
		t.Errorf("a minute later: %v", rates)
	}
}

// BenchmarkCount measures the bookkeeping for a sampled key, and for a call of a script with its two readings of the clock.
func BenchmarkCount(b *testing.B) {
	k, s, name := NewKeys(), NewScripts(), []byte("{millrace-db-1}queue:default")
	b.Run("key", func(b *testing.B) {
		for b.Loop() {
			k.Count(name, 16)
		}
	})
	b.Run("script", func(b *testing.B) {
		for b.Loop() {
			start := s.Now()
			s.Count([20]byte{1}, name, script.Counts{Calls: 1, Units: 9, NS: s.Now() - start})
		}
	})
}
