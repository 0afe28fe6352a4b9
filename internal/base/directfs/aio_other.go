//go:build !linux

package directfs

import (
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func openDevice(vfs.File, string) (device, error) { return nil, errors.ErrUnsupported }
