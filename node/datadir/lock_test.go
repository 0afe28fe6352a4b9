package datadir

import (
	"errors"
	"path/filepath"
	"syscall"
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

// The duplicate stands for the one that a child process has between its fork and its exec.
func TestLockEndsWhileItsFileIsShared(t *testing.T) {
	dir := t.TempDir()
	lock, err := Lock(dir)
	if err != nil {
		t.Fatal(err)
	}
	shared, err := syscall.Dup(int(lock.(lockedFile).file.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
	if lock, err = Lock(dir); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(lock.Close(), syscall.Close(shared)); err != nil {
		t.Fatal(err)
	}
}
