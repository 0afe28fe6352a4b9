package node

import (
	"errors"

	"millrace/internal/base/level"
	"millrace/node/datadir"
	"millrace/raftlog/disk"
)

// ExitMisfit is the exit code of a node whose directory does not fit its cluster. It does not
// help to start the node again.
const ExitMisfit = 13

// ExitCode returns the exit code of a process that ends because of err: 0 for nil, 2 for a
// wrong configuration, ExitMisfit for a node that was removed, is a copy or needs another version, the number of its
// disk.Class for a disk failure, and otherwise 1.
func ExitCode(err error) int {
	switch {
	case err == nil:
		return 0
	case errors.Is(err, ErrRemoved), errors.Is(err, ErrCopied), errors.Is(err, level.ErrMisfit), errors.Is(err, disk.ErrNewerFormat):
		return ExitMisfit
	case errors.Is(err, ErrConfig):
		return 2
	case errors.Is(err, datadir.ErrRestoring): // as after corruption, the data is missing and another start does not help
		return disk.Corrupt.ExitCode()
	}
	if e, ok := errors.AsType[*datadir.DiskError](datadir.Classify(err)); ok {
		return e.Class.ExitCode()
	}
	return 1
}
