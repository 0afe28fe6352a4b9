//go:build !faults

package node

import (
	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/base/directfs"
	"millrace/node/internal/subcommand"
)

// openFS returns the file system of a data directory. In a build with the tag faults, that
// file system can be made to fail.
func openFS(string) (vfs.FS, error) { return directfs.Default, nil }

// addFault adds DEBUG FAULT in a build with the tag faults.
func (*debugger) addFault(subcommand.Table) {}
