package datadir

import (
	"errors"
	"fmt"
	"syscall"

	"millrace/raftlog/disk"
)

// DiskError is a failure of the disk. Its class gives the exit code of the process.
type DiskError struct {
	Class disk.Class
	Err   error
}

func (e *DiskError) Error() string { return fmt.Sprintf("%v: %v", e.Class, e.Err) }
func (e *DiskError) Unwrap() error { return e.Err }

// Corrupt returns err as a DiskError for damaged data.
func Corrupt(err error) error { return &DiskError{disk.Corrupt, err} }

// Classify wraps err in a DiskError if it proves a failure of the disk. It returns any other error
// unchanged, such as that of a locked directory, and also one that has its class already.
func Classify(err error) error {
	if _, ok := errors.AsType[*DiskError](err); ok || errors.Is(err, disk.ErrLocked) || errors.Is(err, disk.ErrNewerFormat) {
		return err
	}
	// disk.Classify takes every error that it does not know for a failing disk. Only EIO proves that.
	if c := disk.Classify(err); c != disk.Failing || errors.Is(err, syscall.EIO) {
		return &DiskError{c, err}
	}
	return err
}
