package secure

import (
	"os"
	"path/filepath"
	"testing"
)

// TestCheckPrivate shows which modes of a file and its directory keep a secret from other users.
func TestCheckPrivate(t *testing.T) {
	for _, tc := range []struct {
		dir, file os.FileMode
		private   bool
	}{
		{0o755, 0o600, true},
		{0o755, 0o640, true}, // the group may read it
		{0o755, 0o660, false},
		{0o755, 0o644, false},
		{0o700, 0o666, true}, // nobody else reaches it
		{0o750, 0o644, true},
		{0o750, 0o660, false}, // the group reaches it
		{0o701, 0o604, false},
	} {
		dir := filepath.Join(t.TempDir(), "secrets")
		path := filepath.Join(dir, "secret")
		link := filepath.Join(t.TempDir(), "link") // in a directory that all may enter
		for _, err := range []error{os.Mkdir(dir, 0o700), os.WriteFile(path, nil, 0o600), os.Chmod(path, tc.file), os.Chmod(dir, tc.dir), os.Symlink(path, link)} {
			if err != nil {
				t.Fatal(err)
			}
		}
		for _, p := range []string{path, link} {
			if err := CheckPrivate(p); (err == nil) != tc.private {
				t.Errorf("a file with mode %o in a directory with %o: %v", tc.file, tc.dir, err)
			}
		}
	}
}
