package durable

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
)

// wantOnly checks that path has this content and the mode 0600, and is alone in its directory.
func wantOnly(t *testing.T, path, content string) {
	t.Helper()
	if b, err := os.ReadFile(path); string(b) != content || err != nil {
		t.Errorf("%q, %v; want %q", b, err, content)
	}
	if info, err := os.Lstat(path); err != nil || info.Mode() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	if left, _ := os.ReadDir(filepath.Dir(path)); len(left) != 1 {
		t.Errorf("files left: %v", left)
	}
}

func TestWriteFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	for _, content := range []string{"a longer content", "short"} {
		if err := os.WriteFile(path+".new", []byte("left by a crash"), 0o400); err != nil {
			t.Fatal(err)
		}
		if err := WriteFile(path, []byte(content)); err != nil {
			t.Fatal(err)
		}
		wantOnly(t, path, content)
	}
	if err := WriteFile(filepath.Join(path, "g"), nil); err == nil {
		t.Error("a file was written below a file")
	}
}

func TestFailedWriteKeepsTheOldFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	for content, failure := range map[string]error{"half": io.ErrUnexpectedEOF, "new": nil} {
		if err := WriteFile(path, []byte("old")); err != nil {
			t.Fatal(err)
		}
		err := Write(path, func(w io.Writer) error {
			_, err := io.WriteString(w, content)
			return errors.Join(err, failure)
		})
		if !errors.Is(err, failure) {
			t.Errorf("%v, want %v", err, failure)
		}
		if failure != nil {
			content = "old"
		}
		wantOnly(t, path, content)
	}
}
