//go:build !faults

package node

import (
	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/shard"
)

// openFS returns the file system of a data directory. In a build with the tag faults, that
// file system can be made to fail.
func openFS(string) (vfs.FS, error) { return vfs.Default, nil }

// newMachine returns the state machine of a data shard. In a build with the tag faults, it
// cannot apply some records.
func newMachine(m streamMachine) shard.Machine { return m }
