//go:build mutants

package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"millrace/test/chaos/fault"
	"millrace/test/chaos/report"
)

// These tests measure time, so only make mutants runs them, one at a time.

func TestServiceBesideSlowDisk(t *testing.T) {
	checkRound(t, "lasting slow disk", "L7", fault.ServiceChecked)
}

func TestStatusBesideBrokenLink(t *testing.T) {
	checkRound(t, "only copy cut off", "L8", fault.StatusChecked)
}

// checkRound runs the harness for one round of a fault, with the mutant of this process. It fails if the run
// breaks an invariant, or if the counter says that the invariant was not checked.
func checkRound(t *testing.T, name, invariant, counter string) {
	dir := t.TempDir()
	out, runErr := exec.Command("go", "run", ".", "-only", name, "-mutant", os.Getenv("MUTANT"), "-out", dir,
		"-duration", "2s", "-replay", "0", "-rate", "200", "-tier=false").CombinedOutput()
	t.Logf("%s", out)
	text, err := os.ReadFile(filepath.Join(dir, "report.json"))
	if err != nil {
		t.Fatal(runErr, err)
	}
	var r report.Report
	if err := json.Unmarshal(text, &r); err != nil {
		t.Fatal(err)
	}
	if r.Counts[counter] == 0 {
		t.Errorf("%s was not checked, so the run proves nothing", invariant)
	}
	for _, p := range r.Problems {
		if p.Invariant == invariant {
			t.Errorf("%s: %s", invariant, p.Text)
		}
	}
}
