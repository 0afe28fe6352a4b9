package usage

import (
	"strings"
	"testing"

	"millrace/admin/figures"
)

func FuzzSizesQuery(f *testing.F) {
	f.Add("0 MATCH a* DB 3")
	f.Add("01")
	f.Fuzz(func(t *testing.T, line string) {
		q, refusal := parseSizesQuery(strings.Split(line, " "))
		if refusal == nil && (q.slot() >= 16384 || q.cursor(q.from) == "0") {
			t.Errorf("%q leads to the place %x", line, q.from)
		}
	})
}

func TestScriptsAreCountedSinceTheYoungestStart(t *testing.T) {
	if all := mergeScripts(map[string]figures.Scripts{"a": {CountedMS: 9000}, "b": {CountedMS: 20}, "c": {}}, nil); all.CountedMS != 20 {
		t.Errorf("counted for %d ms", all.CountedMS)
	}
}
