package seglog

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/base/directfs"
	"millrace/internal/base/mutant"
	"millrace/raftlog/disk"
)

const (
	suffix = ".seg"
	// maxReaders bounds the files that are open for reading. Further reads wait.
	maxReaders = 8
	// maxSpares bounds the files that wait to be recycled. Further ones are removed.
	maxSpares = 8
)

func fileName(number uint64) string { return fmt.Sprintf("%06d%s", number, suffix) }

// parseName is the inverse of fileName.
func parseName(name string) (number uint64, ok bool) {
	number, err := strconv.ParseUint(strings.TrimSuffix(name, suffix), 10, 64)
	return number, err == nil && name == fileName(number)
}

// segment describes a file. It never changes.
type segment struct {
	number, salt uint64
	sealed       bool
	end          uint32 // of the last record; 0 for the active segment, as is size
	size         int64  // of the file
}

// spare is the file of a dropped segment. Writing over it needs no new blocks, which makes syncs faster.
type spare struct {
	number uint64
	size   int64
	since  time.Time
}

// files creates, reads and removes the files of the segments.
type files struct {
	fs      vfs.FS
	dir     string
	readers chan struct{} // a token for each file that is open for reading

	mu       sync.Mutex
	segments map[uint64]*segment // guarded by mu
	spares   []spare             // oldest first; guarded by mu
	// firstSpare is the lowest number of a segment whose file may be recycled; guarded by mu. A vacuum raises it.
	firstSpare uint64
}

func (f *files) path(number uint64) string { return f.fs.PathJoin(f.dir, fileName(number)) }

func (f *files) add(s *segment) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.segments[s.number] = s
}

func (f *files) get(number uint64) *segment {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.segments[number]
}

// list returns the segments, oldest first.
func (f *files) list() []*segment {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.SortedFunc(maps.Values(f.segments), func(a, b *segment) int { return cmp.Compare(a.number, b.number) })
}

// bytes returns the size of all files but the active one.
func (f *files) bytes() (n int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range f.segments {
		n += s.size
	}
	for _, s := range f.spares {
		n += s.size
	}
	return n
}

// create returns the file for a new segment, recycled if possible, and its size. Its name is on disk.
func (f *files) create(number uint64) (file vfs.File, size int64, err error) {
	category := directfs.Category
	if mutant.LogNoSync { // a direct write would be on disk without a sync
		category = vfs.WriteCategoryUnspecified
	}
	if s, ok := f.takeSpare(func(spare) bool { return true }); ok {
		size = s.size
		file, err = f.fs.ReuseForWrite(f.path(s.number), f.path(number), category)
	} else {
		file, err = f.fs.Create(f.path(number), category)
	}
	if err != nil {
		return nil, 0, err
	}
	if err := syncAndClose(f.fs.OpenDir(f.dir)); err != nil {
		return nil, 0, errors.Join(err, file.Close())
	}
	return file, size, nil
}

// takeSpare takes the oldest spare, if it is wanted.
func (f *files) takeSpare(wanted func(spare) bool) (spare, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.spares) == 0 || !wanted(f.spares[0]) {
		return spare{}, false
	}
	s := f.spares[0]
	f.spares = slices.Delete(f.spares, 0, 1)
	return s, true
}

// removeSpares removes the oldest spares, as long as they are expired.
func (f *files) removeSpares(expired func(spare) bool) error {
	for {
		s, ok := f.takeSpare(expired)
		if !ok {
			return nil
		}
		if err := f.fs.Remove(f.path(s.number)); err != nil {
			return err
		}
	}
}

// recycleFrom makes retire remove the files of all segments below a number.
func (f *files) recycleFrom(number uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.firstSpare = number
}

// retire keeps the file of a segment that is no longer listed as a spare, or removes it.
func (f *files) retire(s *segment, recycle bool, now time.Time) error {
	f.mu.Lock()
	delete(f.segments, s.number)
	if recycle = recycle && len(f.spares) < maxSpares && s.number >= f.firstSpare; recycle {
		f.spares = append(f.spares, spare{s.number, s.size, now})
	}
	f.mu.Unlock()
	if recycle {
		return nil
	}
	return f.fs.Remove(f.path(s.number))
}

// read fills b from a file. It opens the file each time: that costs a few microseconds, and only reads
// that miss the cache of records come here.
func (f *files) read(number uint64, b []byte, offset uint32) error {
	f.readers <- struct{}{}
	defer func() { <-f.readers }()
	file, err := f.fs.Open(f.path(number))
	if err != nil {
		return err
	}
	n, err := file.ReadAt(b, int64(offset))
	if n == len(b) {
		err = nil
	}
	return errors.Join(err, file.Close())
}

// readRecord returns the record at p, after it has checked its frame.
func (f *files) readRecord(shard uint32, p place) ([]byte, error) {
	s := f.get(p.segment)
	if s == nil {
		return nil, segmentError(p.segment, os.ErrNotExist)
	}
	b := make([]byte, p.size)
	if err := f.read(p.segment, b, p.offset); err != nil {
		return nil, segmentError(p.segment, err)
	}
	fr, ok := getFrame(b, s.salt, p.offset)
	if !ok || fr.shard != shard || fr.index != p.index || fr.size() != len(b) {
		return nil, damagedFrame(p)
	}
	return fr.body, nil
}

func damagedFrame(p place) error {
	return segmentError(p.segment, fmt.Errorf("%w: the frame at byte %d is damaged", disk.ErrCorrupt, p.offset))
}

// size returns the size of a file.
func (f *files) size(number uint64) (int64, error) {
	info, err := f.fs.Stat(f.path(number))
	if err != nil {
		return 0, segmentError(number, err)
	}
	return info.Size(), nil
}

// scan reads a whole segment, and returns what the function scan finds in it. A draft that t confirms counts as a receipt.
func (f *files) scan(s *segment, t testimony) (c contents, err error) {
	size, err := f.size(s.number)
	if err != nil {
		return contents{}, err
	}
	b := make([]byte, size)
	if err = f.read(s.number, b, 0); err == nil {
		if t.segment == s.number && t.salt == s.salt {
			confirmDraft(b, s.salt, t.end)
		}
		c, err = scan(b, s.salt)
	}
	if err == nil && c.records.end < s.end {
		err = fmt.Errorf("%w: its records end at byte %d instead of %d", disk.ErrCorrupt, c.records.end, s.end)
	}
	if err != nil {
		return contents{}, segmentError(s.number, err)
	}
	return c, nil
}

// rewrite writes b at offset into a file, and syncs it.
func (f *files) rewrite(number uint64, b []byte, offset int) error {
	file, err := f.fs.OpenReadWrite(f.path(number), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if _, err := file.WriteAt(b, int64(offset)); err != nil {
		return errors.Join(err, file.Close())
	}
	return syncAndClose(file, nil)
}

// segmentError names the segment in err. A segment that is missing or too short is corruption.
func segmentError(number uint64, err error) error {
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, io.EOF) {
		err = fmt.Errorf("%w: %w", disk.ErrCorrupt, err)
	}
	return fmt.Errorf("segment %s: %w", fileName(number), err)
}
