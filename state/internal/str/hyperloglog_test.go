package str_test

import (
	"strings"
	"testing"

	"millrace/state/statetest"
)

func TestKeysOfUnionAreBounded(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("PFADD k a")
	for _, name := range []string{"PFCOUNT", "PFMERGE"} {
		if v := r.Do(name + strings.Repeat(" k", 1000)); v.IsErr() {
			t.Errorf("%s of 1,000 keys: %s", name, v.Str)
		}
		if v := r.Do(name + strings.Repeat(" k", 1001)); !strings.Contains(string(v.Str), "more than 1000 keys") {
			t.Errorf("%s of 1,001 keys: %q", name, v.Str)
		}
	}
}
