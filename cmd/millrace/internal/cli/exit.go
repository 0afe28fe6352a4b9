package cli

import (
	"errors"
	"fmt"
	"io"

	"millrace/admin"
	"millrace/node"
	"millrace/transfer/backup"
	"millrace/transfer/migrate"
)

// These are the exit codes of all subcommands. The server also exits with 10, 11, 12 or 15 for a full, a failing, a corrupt
// or a hanging disk, with 14 for a lack of files and memory, and with 13 if it needs another version or was removed
// from its cluster (see node.ExitCode), so that a supervisor such as systemd can tell a failure that a
// restart cannot repair.
const (
	ExitOK    = 0
	ExitError = 1
	ExitUsage = 2
	// ExitRefused says that nothing was done: data or redundancy would be lost, or the cluster cannot do it now.
	ExitRefused = 3
	ExitDenied  = 4  // a wrong password, or a user without the right
	ExitInDoubt = 5  // a change may or may not have been made
	ExitDiffers = 12 // copies of the data differ, or a backup is damaged
	// ExitUnhealthy is the exit code of status if the cluster is not healthy, and of operations that are
	// not done in time. The server uses the same number for a full disk; see node.ExitCode.
	ExitUnhealthy = 10
)

// CodeError carries an exit code up to Report. A nil Err means that the command has printed
// everything itself.
type CodeError struct {
	Code int
	Err  error
}

func (e *CodeError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit code %d", e.Code)
	}
	return e.Err.Error()
}

func (e *CodeError) Unwrap() error { return e.Err }

// UsageError returns an error with the exit code ExitUsage.
func UsageError(format string, args ...any) error {
	return &CodeError{ExitUsage, fmt.Errorf(format, args...)}
}

// Report prints the error of a command, if there is one, and returns its exit code.
func Report(stderr io.Writer, err error) int {
	ce, coded := errors.AsType[*CodeError](err)
	if err != nil && (!coded || ce.Err != nil) {
		fmt.Fprintln(stderr, "millrace:", err)
	}
	switch {
	case err == nil:
		return ExitOK
	case admin.Refused(err, "NOAUTH", "WRONGPASS", "NOPERM", "DENIED"):
		return ExitDenied
	case coded:
		return ce.Code
	case errors.Is(err, backup.ErrDamaged), errors.Is(err, migrate.ErrDiffers), admin.Refused(err, "TIERLOST"):
		return ExitDiffers
	case errors.Is(err, admin.ErrInDoubt), admin.Refused(err, "INDOUBT"):
		return ExitInDoubt
	case admin.Refused(err, "ERR "+admin.ErrUnsafe.Error(), "CLUSTERDOWN", "TRYAGAIN", "OVERLOADED", "NOSPACE", "FULL"):
		return ExitRefused
	}
	return node.ExitCode(err)
}
