package shard

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"millrace/raftlog"
)

// sourceOf returns the Go files of a directory, without its tests.
func sourceOf(t *testing.T, dir string) map[string]string {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(dir, "*.go"))
	files := make(map[string]string)
	for _, path := range slices.DeleteFunc(paths, func(path string) bool { return strings.HasSuffix(path, "_test.go") }) {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		files[filepath.Base(path)] = string(text)
	}
	if len(files) == 0 {
		t.Fatalf("%s has no source", dir)
	}
	return files
}

// Raft exports none of these texts, so a new version could change one without a word from the compiler.
func TestMatchedTextsAreInTheLibrary(t *testing.T) {
	dir, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/hashicorp/raft").Output()
	if err != nil {
		t.Fatal(err)
	}
	library := strings.Join(slices.Collect(maps.Values(sourceOf(t, strings.TrimSpace(string(dir))))), "")
	// Package raftlog matches the two names of a vote.
	texts := append(slices.Collect(maps.Keys(raftLevels)), failedToGetLog, string(termKey), raftlog.ErrNotFound.Error(), "LastVoteTerm", "LastVoteCand")
	for _, text := range texts {
		if !strings.Contains(library, strconv.Quote(text)) {
			t.Errorf("the library no longer has %q; see docs/design/raft.md", text)
		}
	}
}

func TestDocNamesEveryFile(t *testing.T) {
	files := sourceOf(t, ".")
	named := strings.FieldsFunc(files["doc.go"], func(r rune) bool { return strings.ContainsRune(" \t\n(),;", r) })
	for name := range files {
		if name != "doc.go" && !slices.Contains(named, name) {
			t.Errorf("doc.go does not name %s", name)
		}
	}
}
