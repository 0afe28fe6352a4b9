package shard

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/base/tick"
	"millrace/internal/kv"
	"millrace/shard/internal/format"
)

const (
	// digestsKept bounds the digests of a shard that are kept.
	digestsKept = 64
	// digestShare is the part of the time that digests of a shard may take: one in so
	// many. Where they take longer, they are taken at every other index only. A digest
	// reads some 300 MB/s.
	digestShare = 50
)

// digestRate is the number of bytes that a partial digest reads in a second.
const digestRate = 32 << 20

// maxParts limits the parts of a state, so that each has several slots.
const maxParts = 1024

// Digest is a digest of all keys and values of a replica's state when it had applied the
// record at Index, or of one of several equal parts of its slots. All replicas have the same digest of the
// same part at the same index. In a sample, Parts is 0 and Part is the slot at which it begins.
type Digest struct {
	Index       uint64
	Part, Parts uint64 // parts are counted from 0
	Sum         [sha256.Size]byte
}

// Hash returns the digest of the state as it is now. It reads the whole state, unless
// nothing was applied since the last digest.
func (s *Shard) Hash(ctx context.Context) (index uint64, sum [sha256.Size]byte, err error) {
	d, err := s.digests.now(ctx, s.Applied())
	if err != nil {
		return 0, sum, fmt.Errorf("shard %d: hash: %w", s.cfg.ID, err)
	}
	return d.Index, d.Sum, nil
}

// Digests returns the digests taken at multiples of Config.DigestEvery, oldest first. It
// reads nothing from the state.
func (s *Shard) Digests() []Digest {
	s.digests.mu.Lock()
	defer s.digests.mu.Unlock()
	return slices.Clone(s.digests.kept)
}

// digester takes digests of the state. While records are applied, two replicas that are
// asked at the same moment are never at the same index. So digests are taken at indexes
// that all replicas pass: the multiples of a stride. The applier opens an iterator there,
// which is quick, and a goroutine reads it while the next records are applied.
//
// Where reading takes more than its share of the time, the stride doubles. All strides
// are DigestEvery times a power of two. If one replica uses 1,000 and another 4,000, both
// take a digest at 4,000, 8,000 …
type digester struct {
	*shared

	ctx    context.Context // ends with end
	cancel context.CancelFunc
	wg     sync.WaitGroup

	samples *sampler

	markToken, markRate uint64 // of the last record; owned by the goroutine that applies

	mu      sync.Mutex
	stride  uint64 // guarded by mu, as all below; 0: no digest is taken unasked
	busy    bool   // a digest is being taken
	startNS int64  // when the last one was begun, on the stopwatch
	kept    []Digest
	last    Digest // the newest, asked for or not; Index 0: none
	stopped bool

	verification    Verification
	endVerification context.CancelFunc // nil before the first one
}

func newDigester(sh *shared) *digester {
	d := &digester{shared: sh, stride: sh.cfg.DigestEvery}
	d.ctx, d.cancel = context.WithCancel(context.Background())
	d.samples = &sampler{shared: sh, limit: sampleBytes, ctx: d.ctx}
	return d
}

// due reports whether a batch of the state has to end with the record at index.
func (d *digester) due(index uint64) bool {
	return d.cfg.DigestEvery != 0 && index%d.cfg.DigestEvery == 0
}

// readsAt reports whether a digest, a sample or a verification begins at index, which the state has just reached.
func (d *digester) readsAt(index uint64) bool {
	return d.markToken != 0 || d.samples.due || d.due(index)
}

// applied begins a digest if one is due at index, which the state has just reached. The
// goroutine that applies calls it.
func (d *digester) applied(index uint64) {
	if d.markToken != 0 {
		d.verify(index)
	}
	if !d.due(index) {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stopped || index%d.stride != 0 {
		return
	}
	if d.busy {
		d.stride *= 2
		return
	}
	part, lo, hi := d.part(index)
	it, err := d.cfg.State.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	if err != nil {
		d.fatal(fmt.Errorf("shard %d: digest: %w", d.cfg.ID, err))
		return
	}
	now := d.watch.now()
	between := time.Duration(now - d.startNS)
	if d.startNS == 0 {
		between = 0
	}
	d.busy, d.startNS = true, now
	d.wg.Go(func() { // reads the state once; end waits for it
		got, err := d.read(d.ctx, it, d.cfg.DigestBytes != 0)
		if err != nil && d.ctx.Err() == nil {
			d.fatal(fmt.Errorf("shard %d: digest: %w", d.cfg.ID, err))
		}
		got.Index, got.Part, got.Parts = index, part.Part, part.Parts
		d.took(got, err, time.Duration(d.watch.now()-now), between)
	})
}

// took notes the digest got, which took so long and was begun so long after the one
// before.
func (d *digester) took(got Digest, err error, took, between time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.busy = false
	if err != nil {
		return
	}
	if len(d.kept) == digestsKept {
		d.kept = append(d.kept[:0], d.kept[1:]...)
	}
	d.kept = append(d.kept, got)
	if got.Parts == 1 {
		d.last = got
	}
	switch {
	case between == 0:
	case took*digestShare > between:
		d.stride *= 2
	case took*digestShare*4 < between && d.stride > d.cfg.DigestEvery:
		d.stride /= 2
	}
}

// now returns the digest of the state, which has applied the record at index or a later
// one.
func (d *digester) now(ctx context.Context, index uint64) (Digest, error) {
	d.mu.Lock()
	last := d.last
	d.mu.Unlock()
	if last.Index == index && index != 0 {
		return last, nil
	}
	it, err := d.newIter()
	if err != nil {
		return Digest{}, err
	}
	got, err := d.read(ctx, it, false)
	if err != nil {
		return Digest{}, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if got.Index > d.last.Index {
		d.last = got
	}
	return got, nil
}

// part returns which part of the state the digest at index covers, and its keys. Replicas whose sizes are
// estimated alike choose the same part.
func (d *digester) part(index uint64) (p Digest, lo, hi []byte) {
	p.Parts = 1
	if d.cfg.DigestBytes == 0 {
		return p, d.lo, d.hi
	}
	size, _ := d.cfg.State.EstimateDiskUsage(d.lo, d.hi) // without an estimate, it is 0
	slots := uint64(d.cfg.LastSlot-d.cfg.FirstSlot) + 1
	for size/p.Parts > d.cfg.DigestBytes && 2*p.Parts <= min(slots, maxParts) {
		p.Parts *= 2
	}
	p.Part = index * 0x9e3779b97f4a7c15 >> 32 % p.Parts // all parts in turn, although the indexes have common factors
	first := uint64(d.cfg.FirstSlot)
	lo, hi = kv.SlotBounds(uint16(first+p.Part*slots/p.Parts), uint16(first+(p.Part+1)*slots/p.Parts-1))
	return p, lo, hi
}

// pairHash digests keys and values.
type pairHash struct {
	hash.Hash
	lengths [8]byte
}

func (h *pairHash) add(key, value []byte) {
	binary.BigEndian.PutUint32(h.lengths[:], uint32(len(key)))
	binary.BigEndian.PutUint32(h.lengths[4:], uint32(len(value)))
	h.Write(h.lengths[:])
	h.Write(key)
	h.Write(value)
}

// read digests the keys and values that it shows, and closes it. If slowly is set, it reads digestRate.
func (d *digester) read(ctx context.Context, it *pebble.Iterator, slowly bool) (got Digest, err error) {
	defer func() { err = errors.Join(err, it.Close()) }()
	h := pairHash{Hash: sha256.New()}
	n, unpaid := 0, 0 // unpaid bytes were read without a pause
	for ok := it.First(); ok; ok = it.Next() {
		if n++; n%1024 == 0 && ctx.Err() != nil {
			return got, ctx.Err()
		}
		v, err := it.ValueAndErr()
		if err != nil {
			return got, err
		}
		h.add(it.Key(), v)
		if unpaid += len(it.Key()) + len(v); slowly && unpaid > 1<<20 {
			tick.Sleep(ctx, time.Duration(unpaid)*time.Second/digestRate)
			unpaid = 0
		}
		if string(it.Key()) == string(d.appliedKey) {
			at, err := format.DecodePosition(v)
			if err != nil {
				return got, err
			}
			got.Index = at.Index
		}
	}
	if err := it.Error(); err != nil {
		return got, err
	}
	h.Sum(got.Sum[:0])
	return got, nil
}

// end stops a digest that is being taken, and waits for it. Nothing is applied any more.
func (d *digester) end() {
	d.mu.Lock()
	d.stopped = true
	d.mu.Unlock()
	d.cancel()
	d.samples.end()
	d.wg.Wait()
}
