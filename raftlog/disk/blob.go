package disk

import (
	"fmt"
	"math"

	"github.com/cockroachdb/pebble/v2"
)

// BlobFormat is the Pebble format version of a database after SeparateValues. It is the newest one that Open accepts.
const BlobFormat = pebble.FormatValueSeparation

const (
	// minSeparated is the size in bytes from which a value goes to a blob file.
	minSeparated = 512
	// maxBlobDepth bounds the blob files that the keys of one table refer to, and therefore the memory of these
	// references and the files that a scan opens. A compaction that would exceed it copies the values to new blob files.
	maxBlobDepth = 1000
)

// SeparateValues raises the database to BlobFormat. From then on, also after the next Open, flushes write large values
// to blob files, and compactions move only the references to them. A version of Millrace that does not know BlobFormat
// refuses the database. A second call does nothing.
func (db *DB) SeparateValues() error {
	if db.FormatMajorVersion() >= BlobFormat {
		return nil
	}
	if err := db.RatchetFormatMajorVersion(BlobFormat); err != nil {
		return fmt.Errorf("raise the format of the %s database: %w", db.name, err)
	}
	return nil
}

// useBlobs adds value separation to p. It has no effect on a database below BlobFormat.
func (db *DB) useBlobs(p *pebble.Options) {
	p.Experimental.ValueSeparationPolicy = db.blobPolicy
	db.background = p.EventListener.BackgroundError
	p.EventListener.BlobFileRewriteBegin = func(pebble.BlobFileRewriteInfo) { db.rewrites.Add(-1) }
	p.EventListener.BlobFileRewriteEnd = func(i pebble.BlobFileRewriteInfo) {
		if i.Err != nil { // Pebble reports it nowhere else
			db.background(i.Err)
			return
		}
		db.rewrittenBlobBytes.Add(i.Input.Size)
	}
}

// blobPolicy is asked by Pebble before each flush and compaction.
func (db *DB) blobPolicy() pebble.ValueSeparationPolicy {
	p := pebble.ValueSeparationPolicy{Enabled: true, MinimumSize: minSeparated, MaxBlobReferenceDepth: maxBlobDepth, TargetGarbageRatio: 1}
	if !db.armed.Load() {
		p.MaxBlobReferenceDepth = math.MaxInt32 // no compaction may read a blob file before checkBlobFiles
	}
	if db.rewrites.Load() > 0 {
		p.TargetGarbageRatio = 0 // Pebble then rewrites the blob file with the largest share of garbage
	}
	return p
}

// checkBlobFiles returns ErrCorrupt if a blob file is missing, or has another length than in the manifest. Pebble
// checks only its tables in this way, and panics when it needs a blob file that was missing at the start.
func (db *DB) checkBlobFiles() error {
	return db.withLayout(func(l *layout) error {
		for _, b := range l.blobs {
			path := db.files.PathJoin(db.dir, b.name)
			info, err := db.files.Stat(path)
			if err != nil {
				return blobError(path, err)
			}
			if uint64(info.Size()) != b.fileBytes {
				return fmt.Errorf("%w: blob file %s has %d bytes instead of %d", ErrCorrupt, path, info.Size(), b.fileBytes)
			}
		}
		return nil
	})
}

// Usage returns the bytes of a database on disk. It corrects m.DiskSpaceUsage: Pebble v2.1.7 counts the
// local blob files from zero after each open, and so wraps around when it deletes an older one.
func Usage(m *pebble.Metrics) uint64 {
	return m.DiskSpaceUsage() - m.BlobFiles.Local.LiveSize + m.BlobFiles.LiveSize
}
