package backups

import (
	"testing"

	"millrace/internal/format/cold"
)

func TestParseRun(t *testing.T) {
	ref := func(object string, offset, size uint32) string {
		return string(cold.Ref{Object: object, Offset: offset, Count: 1, Size: size, Plain: 1}.Append(nil))
	}
	for _, c := range []struct {
		name, blocks string
		ok           bool
	}{
		{"neighbours", ref("c/a", 5, 10) + ref("c/a", 15, 1), true},
		{"none", "", false},
		{"cut short", ref("c/a", 5, 10)[:6], false},
		{"a gap", ref("c/a", 5, 10) + ref("c/a", 16, 1), false},
		{"two segments", ref("c/a", 5, 10) + ref("c/b", 15, 1), false},
		{"too large", ref("c/a", 0, 1<<30), false},
	} {
		if _, ok := parseRun([]byte(c.blocks)); ok != c.ok {
			t.Errorf("%s: ok is %v", c.name, ok)
		}
	}
}
