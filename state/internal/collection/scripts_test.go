package collection_test

import (
	"testing"

	"millrace/state/statetest"
)

// TestScripts runs the scripts in testdata. Package statetest describes their format.
func TestScripts(t *testing.T) { statetest.RunScripts(t) }
