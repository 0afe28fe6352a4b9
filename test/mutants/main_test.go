package main

import (
	"os"
	"regexp"
	"testing"
)

// TestEveryMutantHasACatcher checks that every mutant is the constant false in a normal build, has a
// letter that selects only its variable, and has a test that must catch it.
func TestEveryMutantHasACatcher(t *testing.T) {
	find := func(file, pattern string) [][]string {
		source, err := os.ReadFile("../../internal/base/mutant/" + file)
		if err != nil {
			t.Fatal(err)
		}
		return regexp.MustCompile(pattern).FindAllStringSubmatch(string(source), -1)
	}
	constants := find("mutant.go", `(?m)^\t(\w+) += (.*)$`)
	variables := find("selected.go", `(?m)^\t(\w+) += active == "(.)"$`)
	if len(constants) != len(catchers) || len(variables) != len(catchers) {
		t.Fatalf("%d constants, %d variables, %d catchers", len(constants), len(variables), len(catchers))
	}
	seen := make(map[string]bool)
	for i, c := range catchers {
		if constants[i][2] != "false" {
			t.Errorf("a normal build has %s", constants[i][0])
		}
		if variables[i][1] != constants[i][1] || variables[i][2] != c.mutant || seen[c.mutant] {
			t.Errorf("mutant %s has the constant %s and the variable %s", c.mutant, constants[i][1], variables[i][0])
		}
		seen[c.mutant] = true
	}
}
