package seglog

import (
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/raftlog/disk"
)

// MaxSegmentBytes bounds Options.SegmentBytes, and so the bytes that a start reads.
const MaxSegmentBytes = 64 << 20

// Options configures a Log.
type Options struct {
	FS  vfs.FS
	Dir string
	// DB holds the catalog. It is open in Dir, and has locked it.
	DB *disk.DB
	// SegmentBytes is the size from which a segment takes no further record. A record has at most 1 GiB.
	SegmentBytes int64
	// ReadOnly changes no file. Such a Log may only be read.
	ReadOnly bool
}

// Open opens the segments in a directory. Where there are none, it writes nothing. It reads the catalog
// and the newest segment; damage to the records of older ones is found when they are read.
func Open(o Options) (*Log, error) {
	l := &Log{
		files:        &files{fs: o.FS, dir: o.Dir, readers: make(chan struct{}, maxReaders), segments: make(map[uint64]*segment)},
		catalog:      catalog{db: o.DB},
		segmentBytes: min(o.SegmentBytes, MaxSegmentBytes),
		cuts:         make(map[uint32]cuts),
	}
	r := recovery{files: l.files, catalog: &l.catalog, cuts: l.cuts, places: make(map[uint32][]place)}
	if err := r.read(); err != nil {
		return nil, err
	}
	l.index, l.found = newIndex(r.places), r.position()
	l.records.Store(l.found.Records)
	if o.ReadOnly {
		return l, nil
	}
	if err := r.repair(); err != nil {
		return nil, err
	}
	l.tidier.start(l)
	return l, nil
}

// recovery is what a start finds.
type recovery struct {
	files   *files
	catalog *catalog
	cuts    map[uint32]cuts

	places   map[uint32][]place // of the records that no cut covers, in the order of their writing
	newest   *segment
	unsealed *contents // of the newest segment, if a crash has left it unsealed
	unlisted []uint64  // spares, and files whose creation or removal a crash has interrupted
}

// read reads and checks, and changes no file.
func (r *recovery) read() error {
	if err := r.catalog.load(r.cuts, r.addSegment); err != nil {
		return err
	}
	if r.newest != nil {
		found, err := r.files.scan(r.newest)
		if err == nil {
			err = r.checkSerial(r.newest.number, found.serial)
		}
		if err == nil && !r.newest.sealed {
			r.unsealed = &found
			s := r.newest
			r.newest = nil
			err = r.addSegment(s.number, s.salt, true, found.records.bytes)
		}
		if err != nil {
			return err
		}
	}
	return r.findUnlisted()
}

func (r *recovery) addSegment(number, salt uint64, sealed bool, listing []byte) error {
	if r.newest != nil && !r.newest.sealed {
		return segmentError(r.newest.number, fmt.Errorf("%w: it is not sealed, but is not the newest", disk.ErrCorrupt))
	}
	end, err := readListing(listing, number, func(shard uint32, p place) {
		if !r.cuts[shard].cover(p) {
			r.places[shard] = append(r.places[shard], p)
		}
	})
	if err != nil {
		return segmentError(number, err)
	}
	size, err := r.files.size(number)
	if err != nil {
		return err
	}
	if size < int64(end) {
		return segmentError(number, fmt.Errorf("%w: %d bytes, but its records end at %d", disk.ErrCorrupt, size, end))
	}
	r.newest = &segment{number: number, salt: salt, sealed: sealed, end: end, size: size}
	r.files.add(r.newest)
	return nil
}

// checkSerial returns an error if a receipt in a file proves that the database has lost a synced commit.
func (r *recovery) checkSerial(number, serial uint64) error {
	if have := r.catalog.durable.Load(); serial > have {
		return fmt.Errorf("%w: the database ends at commit %d, but segment %s was written after commit %d",
			disk.ErrCorrupt, have, fileName(number), serial)
	}
	return nil
}

// findUnlisted finds the files that the catalog does not list, and makes sure that it has not lost them.
func (r *recovery) findUnlisted() error {
	names, err := r.files.fs.List(r.files.dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		number, ok := parseName(name)
		if !ok || r.files.get(number) != nil {
			continue
		}
		b := make([]byte, receiptLen)
		if err := r.files.read(number, b, 0); err != nil && !errors.Is(err, io.EOF) {
			return segmentError(number, err)
		}
		if err := r.checkSerial(number, firstSerial(b)); err != nil {
			return err
		}
		r.unlisted = append(r.unlisted, number)
	}
	return nil
}

// repair removes the unlisted files and seals the newest segment. No segment grows after
// a start, because frames of a torn write may lie behind its end.
func (r *recovery) repair() error {
	for _, number := range r.unlisted {
		if err := r.files.fs.Remove(r.files.path(number)); err != nil {
			return err
		}
	}
	if r.unsealed == nil {
		return nil
	}
	// If only the process has ended, the tail may have come from the page cache. A sync alone would not do:
	// after a failed sync, Linux keeps the pages that it could not write, but takes them for clean.
	if err := r.files.rewrite(r.newest.number, r.unsealed.tail, r.unsealed.tailAt); err != nil {
		return segmentError(r.newest.number, err)
	}
	b := r.catalog.db.NewBatch()
	defer b.Close()
	r.catalog.must(b.Set(segmentKey(r.newest.number), segmentValue(r.newest.salt, true, r.unsealed.records), nil))
	r.catalog.commit(b)
	return nil
}
