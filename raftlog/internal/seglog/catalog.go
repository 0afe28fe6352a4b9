package seglog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/base/wire"
	"millrace/raftlog/disk"
)

// Lead is the first byte of the keys of the catalog. Integers are big-endian.
//
//	key                     value
//	0x02 'c' shard u32      cuts, each: lo u64 | hi u64 | segment u64 | offset u32
//	0x02 'n'                serial: the number of synced commits, u64
//	0x02 's' number u64     a segment: salt u64 | sealed u8 | listing
//
// A file is listed before anything is written to it, and removed after it is no longer listed. Only
// the newest segment may be unsealed; its listing is empty, and a start finds its records in the file.
//
// Pebble takes damage near the end of its write-ahead log for a torn tail, and few writes follow a
// vote or a marker there. The receipts in the segments repeat the serial, so that such a loss is found.
const Lead = 0x02

const (
	kindCuts    = 'c'
	kindSerial  = 'n'
	kindSegment = 's'

	cutLen         = 28
	segmentHeadLen = 9 // salt and sealed
)

func cutsKey(shard uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte{Lead, kindCuts}, shard)
}

func segmentKey(number uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{Lead, kindSegment}, number)
}

func segmentValue(salt uint64, sealed bool, records listing) []byte {
	v := append(binary.BigEndian.AppendUint64(nil, salt), 0)
	if sealed {
		v[8] = 1
	}
	return append(v, records.bytes...)
}

// listing is the records of a segment in their order, each as four uvarints:
//
//	shard | index | bytes since the end of the record before | size of the frame
type listing struct {
	bytes []byte
	end   uint32 // of the last record that was added
}

func (l *listing) add(shard uint32, p place) {
	for _, v := range [...]uint64{uint64(shard), p.index, uint64(p.offset - l.end), uint64(p.size)} {
		l.bytes = binary.AppendUvarint(l.bytes, v)
	}
	l.end = p.offset + p.size
}

// readListing calls fn for each record of a segment's listing, and returns the end of the last one.
func readListing(b []byte, segment uint64, fn func(shard uint32, p place)) (end uint32, err error) {
	for r := (wire.Reader{Rest: b}); !r.Done(); {
		v := [...]uint64{r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Uvarint()}
		if r.Bad {
			return 0, fmt.Errorf("%w: its listing is cut short", disk.ErrCorrupt)
		}
		if max(v[0], v[2], v[3], uint64(end)+v[2]+v[3]) > math.MaxUint32 || v[1] == 0 || v[3] <= headerLen {
			return 0, fmt.Errorf("%w: its listing has a number out of range", disk.ErrCorrupt)
		}
		p := place{index: v[1], segment: segment, offset: end + uint32(v[2]), size: uint32(v[3])}
		fn(uint32(v[0]), p)
		end = p.offset + p.size
	}
	return end, nil
}

// cut is a deletion: the records from lo to hi that were written before offset in segment are dead.
type cut struct {
	lo, hi  uint64
	segment uint64
	offset  uint32
}

// cuts are the deletions of a shard. A cut replaces the older ones within its range, so that a
// truncation of the head leaves only those that concern the rest of the log.
type cuts []cut

func (cs cuts) with(c cut) cuts {
	cs = slices.DeleteFunc(slices.Clone(cs), func(old cut) bool { return c.lo <= old.lo && old.hi <= c.hi })
	return append(cs, c)
}

func (cs cuts) cover(p place) bool {
	return slices.ContainsFunc(cs, func(c cut) bool {
		return c.lo <= p.index && p.index <= c.hi && (p.segment < c.segment || p.segment == c.segment && p.offset < c.offset)
	})
}

func (cs cuts) encode() (b []byte) {
	for _, c := range cs {
		b = binary.BigEndian.AppendUint64(b, c.lo)
		b = binary.BigEndian.AppendUint64(b, c.hi)
		b = binary.BigEndian.AppendUint64(b, c.segment)
		b = binary.BigEndian.AppendUint32(b, c.offset)
	}
	return b
}

// decodeCuts decodes b, whose length is a multiple of cutLen.
func decodeCuts(b []byte) (cs cuts) {
	be := binary.BigEndian
	for c := range slices.Chunk(b, cutLen) {
		cs = append(cs, cut{lo: be.Uint64(c), hi: be.Uint64(c[8:]), segment: be.Uint64(c[16:]), offset: be.Uint32(c[24:])})
	}
	return cs
}

// catalog numbers the synced commits of the database.
type catalog struct {
	db      *disk.DB
	witness *witness
	mu      sync.Mutex
	serial  uint64        // of the newest commit; guarded by mu
	durable atomic.Uint64 // of the newest commit that is known to be on disk
}

// commit commits b with a sync.
func (c *catalog) commit(b *pebble.Batch) {
	serial, wait := c.begin(b)
	wait()
	for old := c.durable.Load(); old < serial; old = c.durable.Load() {
		c.durable.CompareAndSwap(old, serial)
	}
	c.witness.sawCommit(serial)
}

func (c *catalog) begin(b *pebble.Batch) (serial uint64, wait func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.serial++
	c.must(b.Set([]byte{Lead, kindSerial}, binary.BigEndian.AppendUint64(nil, c.serial), nil))
	return c.serial, c.db.CommitSoon(b)
}

// nextNumber returns a number above those of all segments that were ever listed. It is the
// serial of the next commit, so that the commit that lists a segment uses its number up.
func (c *catalog) nextNumber() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.serial + 1
}

// listing calls visit for each record of a sealed segment. It ends the process if it cannot.
func (c *catalog) listing(number uint64, visit func(shard uint32, p place)) {
	v, closer, err := c.db.Get(segmentKey(number))
	if err == nil {
		_, err = readListing(v[segmentHeadLen:], number, visit)
		err = errors.Join(err, closer.Close())
	}
	if err != nil {
		c.db.Fail(segmentError(number, err))
	}
}

// must ends the process if a batch could not be built.
func (c *catalog) must(err error) {
	if err != nil {
		c.db.Fail(fmt.Errorf("build a batch: %w", err))
	}
}

// load reads the serial and the cuts, and calls segment for each segment, oldest first. The order of the keys
// puts that last. The listing is valid during the call only.
func (c *catalog) load(all map[uint32]cuts, segment func(number, salt uint64, sealed bool, listing []byte) error) (err error) {
	it, err := c.db.NewIter(&pebble.IterOptions{LowerBound: []byte{Lead}, UpperBound: []byte{Lead + 1}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	be := binary.BigEndian
	for ok := it.First(); ok; ok = it.Next() {
		k := it.Key()
		v, err := it.ValueAndErr()
		switch {
		case err != nil:
		case len(k) == 6 && k[1] == kindCuts && len(v)%cutLen == 0:
			all[be.Uint32(k[2:])] = decodeCuts(v)
		case len(k) == 2 && k[1] == kindSerial && len(v) == 8:
			c.serial = be.Uint64(v)
			c.durable.Store(c.serial)
		case len(k) == 10 && k[1] == kindSegment && len(v) >= segmentHeadLen:
			err = segment(be.Uint64(k[2:]), be.Uint64(v), v[8] != 0, v[segmentHeadLen:])
		default:
			err = fmt.Errorf("%w: key %x of the catalog, with a value of %d bytes", disk.ErrCorrupt, k, len(v))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
