package seglog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A segment that has lost its end looks like one after a crash, because its receipts are lost with it. So a
// second file, the witness, repeats how much was synced. It is overwritten after each sync, before anybody hears
// of that sync, and is not synced itself. A power cut may leave it behind the log, but never ahead.
//
//	 0          4         5      6         14        22     30    34
//	+----------+---------+------+---------+---------+------+-----+
//	| checksum | version | lost | commits | segment | salt | end |
//	| u32      | u8 = 1  | u8   | u64     | u64     | u64  | u32 |
//	+----------+---------+------+---------+---------+------+-----+
//
// The checksum is the CRC-32C of the rest. A witness that is missing or damaged says nothing.
const (
	witnessFile    = "synced"
	witnessVersion = 1
	witnessLen     = 34
)

// testimony is the content of the witness.
type testimony struct {
	lost          bool   // a start has found the log too short, and no record was appended since
	commits       uint64 // serial of a commit that was on disk
	segment, salt uint64 // of the segment that was synced last; 0 if there is none
	end           uint32 // of its last synced record
}

func (t testimony) put(b *[witnessLen]byte) {
	be := binary.BigEndian
	b[4], b[5] = witnessVersion, 0
	if t.lost {
		b[5] = 1
	}
	be.PutUint64(b[6:], t.commits)
	be.PutUint64(b[14:], t.segment)
	be.PutUint64(b[22:], t.salt)
	be.PutUint32(b[30:], t.end)
	be.PutUint32(b[:], crc32.Checksum(b[4:], castagnoli))
}

// readWitness returns the testimony in a file, or zero if the file is missing or damaged.
func readWitness(fs vfs.FS, path string) (testimony, error) {
	f, err := fs.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return testimony{}, nil
	}
	if err != nil {
		return testimony{}, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, witnessLen))
	be := binary.BigEndian
	if err != nil || len(b) < witnessLen || be.Uint32(b) != crc32.Checksum(b[4:], castagnoli) || b[4] != witnessVersion {
		return testimony{}, err
	}
	return testimony{lost: b[5] != 0, commits: be.Uint64(b[6:]), segment: be.Uint64(b[14:]), salt: be.Uint64(b[22:]), end: be.Uint32(b[30:])}, nil
}

// contradicts returns what t proves to be lost from a log with these files and commits, or nil. A segment
// that is no longer listed proves nothing, because it may have been dropped.
func (t testimony) contradicts(f *files, commits uint64) error {
	switch s := f.get(t.segment); {
	case s != nil && s.salt == t.salt && s.end < t.end:
		return cutShort(s.number, s.end, t.end)
	case commits < t.commits:
		return fmt.Errorf("the database of votes and markers ends at commit %d, although commit %d was synced", commits, t.commits)
	case t.lost:
		return errors.New("an earlier start found that the log had lost its end")
	}
	return nil
}

func cutShort(segment uint64, end, synced uint32) error {
	return fmt.Errorf("the records of segment %s end at byte %d, although %d bytes were synced", fileName(segment), end, synced)
}

// witness writes the file. Any goroutine may use it.
type witness struct {
	fs   vfs.FS
	path string
	held atomic.Bool // the file reports a loss, and stays as it is

	mu   sync.Mutex
	file vfs.File // nil before the first write; guarded by mu, as are the two below
	says testimony
	buf  [witnessLen]byte
}

// sawRecords notes that a segment is on disk up to end, and reports whether the file now says so.
func (w *witness) sawRecords(segment, salt uint64, end uint32) (written bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.says.segment, w.says.salt, w.says.end = segment, salt, end
	return w.updateLocked()
}

// sawCommit notes that a commit of the catalog is on disk.
func (w *witness) sawCommit(serial uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.says.commits = max(w.says.commits, serial)
	w.updateLocked()
}

// updateLocked reports only whether its write has succeeded, because the log goes on without the witness. One that is behind does no harm.
func (w *witness) updateLocked() (written bool) {
	return !w.held.Load() && w.writeLocked(w.says) == nil
}

func (w *witness) writeLocked(t testimony) error {
	if w.file == nil {
		f, err := w.fs.OpenReadWrite(w.path, vfs.WriteCategoryUnspecified)
		if err != nil {
			return err
		}
		w.file = f
	}
	t.put(&w.buf)
	_, err := w.file.WriteAt(w.buf[:], 0)
	return err
}

// storeLocked writes t, and returns once the file and its name are on disk.
func (w *witness) storeLocked(t testimony) error {
	err := w.writeLocked(t)
	if err == nil {
		err = errors.Join(w.file.Sync(), syncAndClose(w.fs.OpenDir(w.fs.PathDir(w.path))))
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", w.path, err)
	}
	return nil
}

// hold stores that the log is shorter than t says, until release. The repairs of a start would otherwise
// remove the evidence before the caller has acted on it.
func (w *witness) hold(t testimony) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.held.Store(true)
	t.lost = true
	return w.storeLocked(t)
}

// release ends a hold, if there is one.
func (w *witness) release() error {
	if !w.held.Load() {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.held.Store(false)
	return w.storeLocked(w.says)
}

func (w *witness) close() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.file == nil {
		return nil
	}
	return w.file.Close()
}
