package tier

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strings"

	"millrace/internal/objstore"
)

const (
	holdsDir   = "holds"
	holdFormat = 1
	// maxHoldBytes bounds the object of a hold. PutHold refuses a larger one.
	maxHoldBytes = 16 << 10
	// maxHoldLists is how often Holds begins again because a listed hold is gone. After that, it counts as unreadable.
	maxHoldLists = 3
)

// ErrNoHold means that the bucket has no hold of a name.
var ErrNoHold = errors.New("there is no such hold")

// Hold keeps garbage collection from the segments that were in use at any time of a period, in all clusters of the bucket.
type Hold struct {
	Name string `json:"name"` // 1 to 128 letters, digits, dots, hyphens and underscores
	Note string `json:"note"` // tells people who needs it
	// FromMS and ToMS bound the period, both included, in milliseconds since the Unix epoch. A ToMS of zero means that it has no end.
	FromMS uint64 `json:"from_ms"`
	ToMS   uint64 `json:"to_ms"`
}

// Covers reports whether h protects a segment that was in use from bornMS to diedMS.
func (h Hold) Covers(bornMS, diedMS uint64) bool {
	return diedMS >= h.FromMS && (h.ToMS == 0 || bornMS <= h.ToMS)
}

// holdFile is the JSON of a hold. It has a checksum, because a changed digit could end the protection.
type holdFile struct {
	Format int             `json:"format"`
	Sum    string          `json:"sha256"`
	Hold   json.RawMessage `json:"hold"`
}

func sumOf(b []byte) string { return fmt.Sprintf("%x", sha256.Sum256(b)) }

var namePattern = regexp.MustCompile(`^[A-Za-z0-9._-]{1,128}$`)

// validName reports whether name can be that of a hold or a marker.
func validName(name string) bool {
	return namePattern.MatchString(name) && name != "." && name != ".." && !strings.HasSuffix(name, objstore.PartSuffix)
}

// PutHold writes a hold, and replaces one of the same name. Holds are not encrypted.
func (b *Bucket) PutHold(ctx context.Context, h Hold) error {
	content, _ := json.Marshal(h) // cannot fail for these types
	file, _ := json.Marshal(holdFile{holdFormat, sumOf(content), content})
	switch {
	case !validName(h.Name):
		return fmt.Errorf("hold %q: a name has 1 to 128 letters, digits, dots, hyphens and underscores, and does not end with .part", h.Name)
	case h.ToMS != 0 && h.ToMS < h.FromMS:
		return fmt.Errorf("hold %s: its period ends before it begins", h.Name)
	case len(file) > maxHoldBytes:
		return fmt.Errorf("hold %s: its note is too long", h.Name)
	}
	return b.guarded(ctx, func() error { return b.store.Put(ctx, holdsDir+"/"+h.Name, file) })
}

// Holds returns the holds in the order of their names. If some cannot be read, it returns the others with an error that names
// them. The caller must then delete no segment.
func (b *Bucket) Holds(ctx context.Context) (holds []Hold, err error) {
	err = b.guarded(ctx, func() (err error) {
		// A hold that is released after the list may have been replaced by one that the list lacks.
		for range maxHoldLists {
			if holds, err = b.readHolds(ctx); !errors.Is(err, fs.ErrNotExist) {
				break
			}
		}
		return err
	})
	return holds, err
}

// readHolds lists and reads the holds once. The error wraps fs.ErrNotExist if a listed one is gone.
func (b *Bucket) readHolds(ctx context.Context) (holds []Hold, unread error) {
	files, err := b.store.List(ctx, holdsDir)
	if err != nil {
		return nil, err
	}
	for _, object := range slices.Sorted(maps.Keys(files)) {
		name := strings.TrimPrefix(object, holdsDir+"/")
		if name == "" || strings.HasSuffix(name, objstore.PartSuffix) { // a folder that a console has made, or an unfinished write
			continue
		}
		file, _, err := b.store.GetRange(ctx, object, 0, maxHoldBytes)
		if err != nil {
			unread = errors.Join(unread, fmt.Errorf("hold %s: %w", name, err))
			if errors.Is(err, fs.ErrNotExist) {
				continue
			}
			break // the others would wait for the bucket too
		}
		if h, err := decodeHold(name, file); err != nil {
			unread = errors.Join(unread, err)
		} else {
			holds = append(holds, h)
		}
	}
	return holds, unread
}

func decodeHold(name string, file []byte) (h Hold, err error) {
	var f holdFile
	if json.Unmarshal(file, &f) != nil || f.Format != holdFormat || f.Sum != sumOf(f.Hold) || json.Unmarshal(f.Hold, &h) != nil {
		return Hold{}, fmt.Errorf("hold %s is damaged, or has the format of a later version", name)
	}
	h.Name = name // a copy under another name is released by that name
	return h, nil
}

// Release deletes a hold, also a damaged one. The error wraps ErrNoHold if there is none.
func (b *Bucket) Release(ctx context.Context, name string) error {
	object := holdsDir + "/" + name
	files, err := b.list(ctx, holdsDir)
	if err != nil {
		return err
	}
	if _, ok := files[object]; !ok {
		return fmt.Errorf("%w: %q", ErrNoHold, name)
	}
	return b.guarded(ctx, func() error { return b.store.Purge(ctx, object) })
}
