package seglog

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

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
	w := &witness{fs: o.FS, path: o.FS.PathJoin(o.Dir, witnessFile)}
	l := &Log{
		witness:      w,
		files:        &files{fs: o.FS, dir: o.Dir, readers: make(chan struct{}, maxReaders), segments: make(map[uint64]*segment)},
		catalog:      catalog{db: o.DB, witness: w},
		segmentBytes: min(o.SegmentBytes, MaxSegmentBytes),
		cuts:         make(map[uint32]cuts),
	}
	l.index = newIndex(&l.catalog)
	r := recovery{files: l.files, catalog: &l.catalog, witness: w, cuts: l.cuts, index: l.index}
	if err := r.read(); err != nil {
		return nil, err
	}
	l.found, l.lost, l.heard = r.position(), r.lost, r.testimony
	l.records.Store(l.found.Records)
	if o.ReadOnly {
		return l, nil
	}
	if err := r.repair(); err != nil {
		return nil, errors.Join(err, w.close())
	}
	l.tidier.start(l)
	return l, nil
}

// Lost returns an error that says what Open found missing from the end of the log, or nil. The Log
// works without those records. Every Open reports a loss until the first Append after it.
func (l *Log) Lost() error { return l.lost }

// AcceptLoss makes later calls of Open report nothing of what Lost reports now.
func (l *Log) AcceptLoss() error { return l.witness.release() }

// recovery is what a start finds.
type recovery struct {
	files   *files
	catalog *catalog
	witness *witness
	cuts    map[uint32]cuts
	index   *index

	newest    *segment
	unsealed  *contents // of the newest segment, if a crash has left it unsealed or it has lost its end
	unlisted  []uint64  // spares, and files whose creation or removal a crash has interrupted
	testimony testimony
	lost      error // says what is missing from the end of the log
}

// listed is a segment as the catalog lists it.
type listed struct {
	segment
	listing []byte
}

// read reads and checks, and changes no file.
func (r *recovery) read() (err error) {
	if r.testimony, err = readWitness(r.files.fs, r.witness.path); err != nil {
		return err
	}
	var last *listed
	err = r.catalog.load(r.cuts, func(number, salt uint64, sealed bool, listing []byte) error {
		before := last
		last = &listed{segment{number: number, salt: salt, sealed: sealed}, slices.Clone(listing)}
		switch {
		case before == nil:
			return nil
		case !before.sealed:
			return segmentError(before.number, fmt.Errorf("%w: it is not sealed, but is not the newest", disk.ErrCorrupt))
		}
		return r.addSegment(before)
	})
	if err == nil && last != nil {
		err = r.addNewest(last)
	}
	if err != nil {
		return err
	}
	r.lost = cmp.Or(r.lost, r.testimony.contradicts(r.files, r.catalog.durable.Load()))
	return r.findUnlisted()
}

// addNewest adds the newest segment with the records that its file has.
func (r *recovery) addNewest(s *listed) error {
	found, err := r.files.scan(&s.segment, r.testimony)
	if err != nil {
		return err
	}
	if err := r.checkSerial(s.number, found.serial); err != nil {
		return err
	}
	end, err := readListing(s.listing, s.number, func(uint32, place) {})
	if err != nil {
		return segmentError(s.number, err)
	}
	if found.records.end < end {
		r.lost = cutShort(s.number, found.records.end, end)
	}
	if !s.sealed || r.lost != nil {
		r.unsealed, s.listing = &found, found.records.bytes
	}
	return r.addSegment(s)
}

func (r *recovery) addSegment(s *listed) error {
	end, err := readListing(s.listing, s.number, func(shard uint32, p place) {
		if r.cuts[shard].cover(p) {
			r.index.skip(shard, p)
		} else {
			r.index.put(shard, p)
		}
	})
	if err != nil {
		return segmentError(s.number, err)
	}
	size, err := r.files.size(s.number)
	if err != nil {
		return err
	}
	if size < int64(end) {
		return segmentError(s.number, fmt.Errorf("%w: %d bytes, but its records end at %d", disk.ErrCorrupt, size, end))
	}
	r.newest = &segment{number: s.number, salt: s.salt, sealed: true, end: end, size: size}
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
	if r.lost != nil {
		if err := r.witness.hold(r.testimony); err != nil {
			return err
		}
	}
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
