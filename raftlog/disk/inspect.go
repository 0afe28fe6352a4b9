package disk

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/wal"
)

// inspect checks the database in dir before Pebble opens it, and returns its format, 0
// for a directory without a database. Pebble alone would raise an older format at once,
// refuse only a format that it does not know at all, trust a damaged manifest, and delete
// the files that such a manifest does not list.
func inspect(dir string, o Options) (pebble.FormatMajorVersion, error) {
	desc, err := pebble.Peek(dir, o.FS)
	if err != nil {
		return 0, openError(err, o.ReadOnly)
	}
	if desc.FormatMajorVersion > BlobFormat {
		return 0, fmt.Errorf("%w: Pebble format %v, this version writes %v", ErrNewerFormat, desc.FormatMajorVersion, BlobFormat)
	}
	if err := checkMarkers(o.FS, dir, desc); err != nil {
		return 0, err
	}
	if !desc.Exists {
		if o.ReadOnly {
			return 0, ErrMissing
		}
		return 0, nil
	}
	if err := checkOptions(o.FS, dir, desc.OptionsFilename); err != nil {
		return 0, err
	}
	b, err := readManifest(o.FS, desc.ManifestFilename)
	if err != nil {
		return 0, err
	}
	last, err := lastFlush(b)
	if err != nil {
		return 0, fmt.Errorf("%w: manifest %s: %w", ErrCorrupt, desc.ManifestFilename, err)
	}
	if o.Synced {
		err = checkWALs(o.FS, dir, last)
	}
	return desc.FormatMajorVersion, err
}

// checkMarkers returns ErrCorrupt if a marker file is missing. Pebble creates a database in this order, so
// each file proves that the markers before it were on disk: manifest, its marker, WAL, marker of the format, OPTIONS, tables.
func checkMarkers(fs vfs.FS, dir string, desc *pebble.DBDesc) error {
	formatted := desc.FormatMajorVersion != pebble.FormatDefault
	if desc.Exists && formatted {
		return nil
	}
	names, err := fs.List(dir)
	if err != nil {
		return err
	}
	slices.Sort(names)
	for _, name := range names {
		afterFormat := strings.HasPrefix(name, "OPTIONS-") || slices.Contains([]string{tableSuffix, blobSuffix}, filepath.Ext(name))
		switch {
		case !desc.Exists && (afterFormat || isWAL(name) || strings.HasPrefix(name, markerPrefix)):
			return fmt.Errorf("%w: the directory has %s, but no file %s* that names its manifest", ErrCorrupt, name, manifestMarker)
		case afterFormat:
			return fmt.Errorf("%w: the directory has %s, but no file %sformat-version.* that names its format", ErrCorrupt, name, markerPrefix)
		}
	}
	return nil
}

// checkOptions returns ErrCorrupt if Pebble would refuse the OPTIONS file at path, if there is one. Pebble's own
// error does not name the file.
func checkOptions(fs vfs.FS, dir, path string) error {
	if path == "" {
		return nil
	}
	b, err := readFile(fs, path)
	if err != nil {
		return err
	}
	if err := pebble.DefaultOptions().CheckCompatibility(dir, string(b)); err != nil {
		return fmt.Errorf("%w: %s is damaged (%w); it holds no data, so remove it", ErrCorrupt, path, err)
	}
	return nil
}

// readFile returns the content of a file, up to maxManifest bytes.
func readFile(fs vfs.FS, path string) ([]byte, error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxManifest))
}

// checkWALs returns ErrCorrupt if writes are missing between the tables and the WALs, or between two WALs. That
// happens if a WAL is gone, or if the manifest has lost the record of a flush. Pebble would go on with the later writes.
//
// Each write has a sequence number. An ingest takes numbers without a write, so the database must not ingest.
func checkWALs(fs vfs.FS, dir string, last flush) error {
	logs, err := wal.Scan(wal.Dir{FS: fs, Dirname: dir})
	if err != nil {
		return err
	}
	next := last.nextSeq
	for i, l := range logs {
		if uint64(l.Num) < last.firstWAL {
			continue
		}
		first, end, err := walSpan(l, i < len(logs)-1)
		if err != nil {
			return err
		}
		if first > next {
			return fmt.Errorf("%w: writes %d to %d are missing before WAL %s.log: an older WAL or the end of the manifest is lost", ErrCorrupt, next, first-1, l.Num)
		}
		next = max(next, end)
	}
	return nil
}

// walSpan returns the sequence number of the first write in a WAL, and the one behind its last write, or zeros if it has
// none. Unless whole is set, it reads only the first batch. It stops at damage, which Pebble judges when it replays the WAL.
func walSpan(l wal.LogicalLog, whole bool) (first, end uint64, err error) {
	r := l.OpenForRead()
	defer func() { err = errors.Join(err, r.Close()) }()
	for first == 0 || whole {
		var b [batchrepr.HeaderLen]byte
		batch, _, err := r.NextRecord()
		if err == nil {
			_, err = io.ReadFull(batch, b[:])
		}
		if isSystemError(err) {
			return 0, 0, err
		}
		if err != nil {
			break
		}
		h, _ := batchrepr.ReadHeader(b[:])
		if end = uint64(h.SeqNum) + uint64(h.Count); first == 0 {
			first = uint64(h.SeqNum)
		}
	}
	return first, end, nil
}
