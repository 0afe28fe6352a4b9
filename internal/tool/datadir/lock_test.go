package datadir

import (
	"errors"
	"path/filepath"
	"testing"
)

func TestLock(t *testing.T) {
	dir := t.TempDir()
	f, err := Lock(dir)
	if err != nil {
		t.Fatal(err)
	}
	// The lock belongs to the open file, so even this process cannot lock dir again.
	if _, err := Lock(dir); !errors.Is(err, ErrInUse) {
		t.Errorf("locked twice: %v", err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	again, err := Lock(dir)
	if err != nil {
		t.Fatalf("after the lock was released: %v", err)
	}
	again.Close()
	if _, err := Lock(filepath.Join(dir, "nowhere")); err == nil || errors.Is(err, ErrInUse) {
		t.Errorf("a missing directory: %v", err)
	}
}
