package disk

import (
	"errors"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Pebble keeps the name of its manifest and its format in the names of empty files, the marker files.
const (
	markerPrefix   = "marker."
	manifestMarker = markerPrefix + "manifest."
)

// markerFS orders the steps by which Pebble moves a marker file. Pebble v2.1.7 creates a manifest, creates its marker,
// removes the old marker, and only then syncs the directory. A file system may store these changes in any
// order, so a power cut could leave a marker without its manifest, or no marker at all.
// Later versions mend the first case: https://github.com/cockroachdb/pebble/pull/5915.
type markerFS struct{ vfs.FS }

func (m markerFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	base, dir := m.PathBase(name), m.PathDir(name)
	if strings.HasPrefix(base, manifestMarker) {
		if err := syncDir(m.FS, dir); err != nil {
			return nil, err
		}
	}
	f, err := m.FS.Create(name, c)
	if err != nil || !strings.HasPrefix(base, markerPrefix) {
		return f, err
	}
	if err := syncDir(m.FS, dir); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func (m markerFS) Unwrap() vfs.FS { return m.FS }

func syncDir(fs vfs.FS, dir string) error {
	f, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
