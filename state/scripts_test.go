package state_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"millrace/state/statetest"
)

// TestScripts runs the scripts in testdata. Package statetest describes their format.
func TestScripts(t *testing.T) { statetest.RunScripts(t) }

// TestEveryScriptIsRun fails for a package that has scripts, but no test that runs them.
func TestEveryScriptIsRun(t *testing.T) {
	for _, path := range statetest.AllScripts(t) {
		test, err := os.ReadFile(filepath.Join(filepath.Dir(path), "..", "scripts_test.go"))
		if err != nil || !bytes.Contains(test, []byte("statetest.RunScripts(t)")) {
			t.Errorf("no scripts_test.go runs %s; copy the one of package list", path)
		}
	}
}

// TestScriptsLive replays the scripts of all packages against a live Redis.
func TestScriptsLive(t *testing.T) {
	if blocks := statetest.ReplayScripts(t, statetest.AllScripts(t)); blocks < 30 {
		t.Errorf("only %d blocks were replayed", blocks)
	}
}
