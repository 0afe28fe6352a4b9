package disk

import (
	"context"
	"errors"
	"math"
	"reflect"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/record"
)

// Pebble begins a new manifest only at a start, or when the present one has both 128 MiB and more edits than there are tables.
// It has no call for that, and a small limit would not help with the second condition. So rotateManifest reaches the two
// fields by reflection, under the mutex that guards them. With a version of Pebble that lacks them, the vacuum and its tests fail.

var errNoRotation = errors.New("this version of Pebble cannot be made to begin a new manifest")

// rotateManifest makes Pebble begin a new manifest, which names only the present files.
func (db *DB) rotateManifest(ctx context.Context) error {
	mu, hasMutex := privateField[sync.Mutex](db.DB, "mu", "Mutex")
	limit, hasLimit := privateField[int64](db.DB, "mu", "versions", "opts", "MaxManifestFileSize")
	edits, hasEdits := privateField[record.RotationHelper](db.DB, "mu", "versions", "rotationHelper")
	if !hasMutex || !hasLimit || !hasEdits {
		return errNoRotation
	}
	before, err := pebble.Peek(db.dir, db.files)
	if err != nil {
		return err
	}
	mu.Lock()
	usual := *limit
	*limit = 1
	edits.AddRecord(math.MaxInt32)
	mu.Unlock()
	defer func() {
		mu.Lock()
		defer mu.Unlock()
		*limit = usual
	}()
	if err := db.flush(ctx); err != nil { // it edits the manifest even if the memtable is empty
		return err
	}
	after, err := pebble.Peek(db.dir, db.files)
	if err == nil && after.ManifestFilename == before.ManifestFilename {
		return errNoRotation
	}
	return err
}

// privateField returns the address of the field of db at a path of names. It reports false unless there is one of type T.
func privateField[T any](db *pebble.DB, path ...string) (*T, bool) {
	v := reflect.ValueOf(db)
	for _, name := range path {
		if v = reflect.Indirect(v); v.Kind() != reflect.Struct {
			return nil, false
		}
		v = v.FieldByName(name)
	}
	if !v.IsValid() || v.Type() != reflect.TypeFor[T]() {
		return nil, false
	}
	return (*T)(v.Addr().UnsafePointer()), true
}
