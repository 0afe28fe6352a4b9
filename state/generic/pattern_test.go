package generic_test

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"millrace/internal/lang/glob"
	"millrace/state/statetest"
)

// globBytes draws the bytes of patterns and names.
var globBytes = rapid.SampledFrom([]byte("aabbc*?[]^-\\\xff"))

// TestMatchLive compares KEYS of a live Redis with Match, over random names and patterns.
func TestMatchLive(t *testing.T) {
	redis := statetest.NewLiveRedis(t)
	names := make(map[string]bool)
	gen := rapid.Custom(func(p *rapid.T) string { return string(rapid.SliceOfN(globBytes, 1, 6).Draw(p, "name")) })
	for i := range 3000 {
		name := gen.Example(i)
		names[name] = true
		redis.Do(statetest.Argv("SET", name, "v"))
	}
	rapid.Check(t, func(p *rapid.T) {
		pattern := string(rapid.SliceOfN(globBytes, 0, 12).Draw(p, "pattern"))
		var want, got []string
		for name := range names {
			if pattern == "*" || glob.Match([]byte(pattern), []byte(name)) {
				want = append(want, name)
			}
		}
		for _, v := range redis.Do(statetest.Argv("KEYS", pattern)).Elems {
			got = append(got, string(v.Str))
		}
		slices.Sort(want)
		slices.Sort(got)
		if !slices.Equal(want, got) {
			p.Fatalf("%q matches %q, in Redis %q", pattern, want, got)
		}
	})
}
