package disk

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"
)

// BlobFormat is the Pebble format version of a database after SeparateValues. It is the newest one that Open accepts.
const BlobFormat = pebble.FormatValueSeparation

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

// blobPolicy has no effect on a database below BlobFormat.
func blobPolicy() pebble.ValueSeparationPolicy {
	return pebble.ValueSeparationPolicy{Enabled: true, MinimumSize: 512, MaxBlobReferenceDepth: 1000, TargetGarbageRatio: 1}
}
