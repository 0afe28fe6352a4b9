package collection_test

import (
	"fmt"
	"strings"
	"testing"

	"millrace/state/statetest"
)

func TestBoundsOfCombinedSets(t *testing.T) {
	r := statetest.NewRig(t)
	for key, from := range map[string]int{"a": 0, "b": 2000} {
		argv := statetest.Argv("SADD", key)
		for i := range 6000 {
			argv = append(argv, fmt.Append(nil, "m", from+i))
		}
		r.Run(argv)
	}
	r.Do("SADD one m1")
	for line, want := range map[string]int{
		"SUNION a b": 8000, "SINTER a b": 4000, "SDIFF a b": 2000,
		"SDIFF a" + strings.Repeat(" one", 5000):       5999,
		"SINTER" + strings.Repeat(" a", 5000) + " one": 1,
	} {
		if v := r.Do(line); len(v.Elems) != want {
			t.Errorf("%.20s: %d members, want %d; %s", line, len(v.Elems), want, v.Str)
		}
	}
	for _, name := range []string{"SUNION", "SINTER", "SDIFF"} {
		for keys, want := range map[int]string{400: "more than 2000000 members", 10_001: "more than 10000 keys"} {
			if v := r.Do(name + strings.Repeat(" a", keys)); !strings.Contains(string(v.Str), want) {
				t.Errorf("%s of %d keys: %q", name, keys, v.Str)
			}
		}
	}
}

func TestLongMembersCountInCombinedSets(t *testing.T) {
	r := statetest.NewRig(t)
	r.Run(statetest.Argv("SADD", "long", strings.Repeat("x", 1<<20)))
	r.Do("SADD short a b")
	for _, start := range []string{"SUNION long", "SINTER long", "SDIFF long", "SDIFF short"} {
		if v := r.Do(start + " long"); v.IsErr() {
			t.Errorf("%s long: %s", start, v.Str)
		}
		if v := r.Do(start + strings.Repeat(" long", 9000)); !strings.Contains(string(v.Str), "more than 2000000 members") {
			t.Errorf("%s and 9,000 more keys: %q", start, v.Str)
		}
	}
}
