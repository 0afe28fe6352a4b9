package filter

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
)

var large = []byte(strings.Repeat("x", 1<<20))

func entry(yield func(field, value []byte) bool) {
	for _, p := range [][2]string{{"kind", "paid"}, {"amount", "100.5"}, {"a-b", "1"}, {"a-b", "2"}, {"nan", "NaN"}, {"bad", "\xff\xfe"}} {
		if !yield([]byte(p[0]), []byte(p[1])) {
			return
		}
	}
	yield([]byte("large"), large)
}

// verdict compiles an expression anew, and returns its verdict on entry in words.
func verdict(t testing.TB, text string) string {
	l, err := load()
	if err != nil {
		t.Fatal(err)
	}
	l.compiled.Remove(text)
	f, err := Compile(text)
	if err != nil {
		return err.Error()
	}
	ok, cost, err := f.Match(1000, entry)
	return fmt.Sprintf("%v, cost %d, %v", ok, cost, err)
}

func TestVerdicts(t *testing.T) {
	datadriven.RunTest(t, "testdata/verdicts", func(t *testing.T, d *datadriven.TestData) string {
		var out strings.Builder
		for line := range strings.Lines(d.Input) {
			fmt.Fprintln(&out, verdict(t, strings.TrimSpace(line)))
		}
		return out.String()
	})
}

// FuzzFilter shows that no expression panics, and that each has one verdict.
func FuzzFilter(f *testing.F) {
	for _, text := range benchmarks {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if a, b := verdict(t, text), verdict(t, text); a != b || a == "FILTER cannot be compiled" {
			t.Fatalf("%s, and then %s", a, b)
		}
	})
}

var benchmarks = map[string]string{
	"usual":       `f.kind == "paid" && double(f.amount) > 100.0`,
	"equalities":  strings.Repeat(`[]==[]&&`, 31) + "true",
	"comparisons": strings.Repeat(`1<2&&`, 31) + "true",
	"too-many":    strings.Repeat(`1<2&&`, 200) + "true",
	"unbalanced":  strings.Repeat(`(a?[`, 256),
}

// BenchmarkCompile prints the time of a compilation beside the units that are charged for it.
func BenchmarkCompile(b *testing.B) {
	for name, text := range benchmarks {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				verdict(b, text)
			}
			b.ReportMetric(float64(CompileCost(text)), "units")
		})
	}
}

func BenchmarkMatch(b *testing.B) {
	f, err := Compile(benchmarks["usual"])
	if err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		f.Match(1000, entry)
	}
}
