package stream_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"millrace/state/statetest"
	"millrace/stream"
)

func TestMain(m *testing.M) {
	statetest.CachedParts = stream.CachedGroups
	m.Run()
}

func TestScripts(t *testing.T) { statetest.RunScripts(t) }

// TestGroupsInOtherScripts runs those scripts of other packages that create groups, such as the one of COPY. Only the tests
// of this package notice a change of a group that stays in memory.
func TestGroupsInOtherScripts(t *testing.T) {
	ran := 0
	for _, path := range statetest.AllScripts(t) {
		script, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		own := strings.HasSuffix(filepath.Dir(path), filepath.Join("stream", "testdata"))
		if !own && bytes.Contains(script, []byte("XGROUP")) {
			t.Run(filepath.Base(path), func(t *testing.T) { statetest.RunScript(t, path) })
			ran++
		}
	}
	if ran == 0 {
		t.Error("no script of another package creates a group")
	}
}
