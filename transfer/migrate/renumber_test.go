package migrate

import (
	"fmt"
	"strings"
	"testing"
)

func TestRenumbering(t *testing.T) {
	source := survey{0: false, 1: true, 2: false, 3: true, 17: true}
	for pairs, want := range map[string]string{
		"":             "[0 1 3]",
		"17=2":         "[0 1 3 17]",
		"17=0":         "[1 3 17]",
		"1=3 3=1 17=4": "[0 1 3 17]",
		"0=2":          "database 17 of the source has keys, and the cluster has only",
		"17=3":         "database 3 of the source has keys, and --renumber gives its number to database 17",
		"0=2 17=2":     "the databases 0 and 17 of the source would both become database 2",
		"0=16":         "no database 16",
		"0=1 0=2":      "named twice",
		"0:1":          "not a pair",
		"-1=2":         "not a pair",
	} {
		var numbers []uint64
		r, err := ParseRenumbering(strings.Fields(pairs))
		if err == nil {
			numbers, err = (&Import{Renumber: r}).neededDatabases(source)
		}
		if got := fmt.Sprint(numbers, err); !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", pairs, got, want)
		}
	}
}
