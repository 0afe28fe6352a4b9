package cluster

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// BytesIn returns the size of all files below dir.
func BytesIn(dir string) (bytes int64) {
	_ = filepath.WalkDir(dir, func(name string, _ fs.DirEntry, _ error) error {
		if info, err := os.Stat(name); err == nil && !info.IsDir() {
			bytes += info.Size()
		}
		return nil
	})
	return bytes
}

// SizeOf returns the bytes of the files below a directory.
func SizeOf(dir string) (size int64) {
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err == nil {
			if info, err := d.Info(); err == nil { // a compaction may have deleted the file
				size += info.Size()
			}
		}
		return nil
	})
	return size
}

// LargestFile returns the largest file that matches pattern.
func LargestFile(t *testing.T, pattern string) string {
	t.Helper()
	paths, err := filepath.Glob(pattern)
	if err != nil || len(paths) == 0 {
		t.Fatalf("%s: %v, %v", pattern, paths, err)
	}
	best, size := "", int64(-1)
	for _, p := range paths {
		if info, err := os.Stat(p); err == nil && info.Size() > size {
			best, size = p, info.Size()
		}
	}
	return best
}

// ReadFile returns the text of a file. An error fails the test.
func ReadFile(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
