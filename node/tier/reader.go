package tier

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/base/replybuf"
	"millrace/internal/format/cold"
)

const (
	// maxRequests bounds the requests of a Reader. A further Fetch waits for one of them to end.
	maxRequests = 16
	// maxAheadRequests is the number of requests at which Prefetch starts no more, so that a Fetch rarely waits for it.
	maxAheadRequests = 12
	// requestTimeout ends a request with its retries. It outlasts its callers, so that the next try finds a slow block in the cache.
	requestTimeout = 15 * time.Second
	// decodedBytes bounds the decoded blocks in memory. The least recently used ones are dropped.
	decodedBytes = 16 << 20
	// spareBytes bounds the stored blocks that stay in memory because the disk cache is off, small or failing.
	spareBytes = 3 * cold.AheadBytes
	// maxLost bounds the objects that Lost names; further ones are only counted. An object is named for lostFor after its last failure.
	maxLost = 64
	lostFor = 15 * time.Minute
)

var errClosed = errors.New("the reader of cold entries is closed")

// ReaderConfig configures a Reader.
type ReaderConfig struct {
	// Dir holds the disk cache, which is not encrypted and begins empty. It is made if it is missing. Empty means no disk cache.
	Dir string
	// CacheBytes bounds the disk cache. Under 24 MiB there is none, and 24 MiB of memory take its place.
	CacheBytes int64
}

// ReaderStats counts blocks since NewReader.
type ReaderStats struct {
	Hits, Misses          uint64 // blocks that a caller found in a cache, or for which it had to wait for the bucket
	Fetched, FetchedBytes uint64 // blocks that came from the bucket, also by Prefetch
	Failures              uint64 // blocks that did not come because the bucket was unreachable
	Lost                  uint64 // blocks that failed with a *cold.Lost
	CacheBytes            int64  // in the disk cache now
}

// Reader reads blocks for a node. Callers that want the same block share one request. It is safe for concurrent use.
type Reader struct {
	bucket  *Bucket
	disk    *diskCache
	spare   *sizedLRU[[]byte]
	decoded *sizedLRU[*cold.Block]

	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	running sync.WaitGroup // the requests, and the removal of old files
	slots   chan struct{}  // has an element for each request

	mu      sync.Mutex
	flights map[cold.Ref]*flight // guarded by mu
	lost    map[string]loss      // by object; guarded by mu

	hits, misses, fetched, fetchedBytes, failures, losses atomic.Uint64
}

// flight is a block that is being fetched.
type flight struct {
	done chan struct{} // closed when fetched is set
	fetched
}

type loss struct {
	err *cold.Lost
	at  time.Time
}

// NewReader returns a reader of b, which the caller must close.
func NewReader(b *Bucket, config ReaderConfig) (*Reader, error) {
	if config.CacheBytes < 0 {
		return nil, errors.New("the size of the tier cache must not be negative")
	}
	if config.Dir == "" {
		config.CacheBytes = 0
	} else if err := os.MkdirAll(config.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("make the tier cache: %w", err)
	}
	if config.CacheBytes < spareBytes { // blocks that were read ahead would push each other out before their turn
		config.CacheBytes = 0
	}
	r := &Reader{
		bucket: b, disk: newDiskCache(config.Dir, config.CacheBytes),
		spare: newSizedLRU[[]byte](spareBytes), decoded: newSizedLRU[*cold.Block](decodedBytes),
		slots: make(chan struct{}, maxRequests), flights: make(map[cold.Ref]*flight), lost: make(map[string]loss),
	}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	if config.Dir != "" {
		r.running.Go(func() { r.disk.removeOld(func() bool { return r.ctx.Err() != nil }) }) // a full cache must not slow the start
	}
	return r, nil
}

// Close ends all requests, and waits for them. Later calls get only cached blocks.
func (r *Reader) Close() {
	r.mu.Lock() // no request starts after this
	r.cancel()
	r.mu.Unlock()
	r.running.Wait()
}

// EmptyDiskCache deletes the blocks on the disk. It first waits for the requests under way, because these may still bring blocks
// of a segment that has just been deleted.
func (r *Reader) EmptyDiskCache(ctx context.Context) error {
	if r.disk.dir == "" {
		return nil
	}
	r.mu.Lock()
	flights := slices.Collect(maps.Values(r.flights))
	r.mu.Unlock()
	for _, f := range flights {
		select {
		case <-f.done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return r.disk.empty(ctx)
}

// Stats returns the counters.
func (r *Reader) Stats() ReaderStats {
	return ReaderStats{
		Hits: r.hits.Load(), Misses: r.misses.Load(), Fetched: r.fetched.Load(), FetchedBytes: r.fetchedBytes.Load(),
		Failures: r.failures.Load(), Lost: r.losses.Load(), CacheBytes: r.disk.files.size(),
	}
}

// Lost returns the last failure of up to 64 objects, in the order of their names. It names an object for 15 minutes,
// or until the block that failed is read.
func (r *Reader) Lost() (all []*cold.Lost) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expireLosses()
	for _, l := range r.lost {
		all = append(all, l.err)
	}
	slices.SortFunc(all, func(a, b *cold.Lost) int { return strings.Compare(a.Ref.Object, b.Ref.Object) })
	return all
}

// ForgetLoss takes an object out of Lost, until a read fails on it again.
func (r *Reader) ForgetLoss(object string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.lost, object)
}

// expireLosses needs r.mu.
func (r *Reader) expireLosses() {
	for object, l := range r.lost {
		if time.Since(l.at) > lostFor {
			delete(r.lost, object)
		}
	}
}

// Fetch returns a decoded block. It waits for the bucket until ctx ends. An error is a *cold.Lost, or else may pass.
func (r *Reader) Fetch(ctx context.Context, ref cold.Ref) (*cold.Block, error) {
	if block := r.Decoded(ref); block != nil {
		return block, nil
	}
	var room []byte
	if isCompressed := ref.Size < ref.Plain; isCompressed { // so the decoded block shares no memory with the stored one
		buf := replybuf.Get(int(ref.Size))
		defer buf.Release()
		room = buf.Empty()
	}
	stored, err := r.stored(ctx, ref, room)
	if err != nil {
		return nil, err
	}
	block, err := ref.Decode(stored)
	if err != nil {
		err = &cold.Lost{Ref: ref, Cause: err}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.note(ref, err)
		return nil, err
	}
	r.decoded.add(ref, block, int64(block.Memory()))
	return block, nil
}

// Decoded returns a block that Fetch has decoded lately, or nil.
func (r *Reader) Decoded(ref cold.Ref) *cold.Block {
	block, ok := r.decoded.get(ref)
	if ok {
		r.hits.Add(1)
	}
	return block
}

// Stored is Fetch for the verified bytes of a block, which the caller must not change.
func (r *Reader) Stored(ctx context.Context, ref cold.Ref) ([]byte, error) {
	return r.stored(ctx, ref, nil)
}

// stored is Stored. It reads a block of the disk cache into room, if that is large enough.
func (r *Reader) stored(ctx context.Context, ref cold.Ref, room []byte) ([]byte, error) {
	for {
		if stored, ok := r.spare.get(ref); ok {
			r.hits.Add(1)
			return stored, nil
		}
		if stored := r.disk.get(ref, room); stored != nil {
			r.hits.Add(1)
			return stored, nil
		}
		f, err := r.join(ctx, ref)
		if f == nil && err == nil {
			continue
		}
		r.misses.Add(1)
		if err != nil {
			return nil, err
		}
		select {
		case <-f.done:
			return f.stored, f.err
		case <-ctx.Done():
			return nil, gaveUp(ctx)
		}
	}
}

func gaveUp(ctx context.Context) error {
	return fmt.Errorf("the bucket has not answered: %w", ctx.Err())
}

// join returns the flight of a block, which it starts if there is none. It returns nil if the block has reached a cache meanwhile.
func (r *Reader) join(ctx context.Context, ref cold.Ref) (*flight, error) {
	r.mu.Lock()
	f := r.flights[ref]
	r.mu.Unlock()
	if f != nil {
		return f, nil
	}
	select {
	case r.slots <- struct{}{}:
	case <-ctx.Done():
		return nil, gaveUp(ctx)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.ctx.Err() != nil:
		<-r.slots
		return nil, errClosed
	case r.has(ref):
		<-r.slots
	default:
		r.start([]cold.Ref{ref})
	}
	return r.flights[ref], nil
}

// has reports whether the stored bytes of a block are cached or on their way. It needs r.mu.
func (r *Reader) has(ref cold.Ref) bool {
	_, spare := r.spare.get(ref)
	_, onDisk := r.disk.files.get(ref)
	return spare || onDisk || r.flights[ref] != nil
}

// Prefetch begins to fetch blocks into the cache, the first ones first, and does not wait. It is a hint: blocks are left out
// while many requests are under way.
func (r *Reader) Prefetch(refs []cold.Ref) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, run := range planRuns(refs, r.has) {
		if len(r.slots) >= maxAheadRequests || r.ctx.Err() != nil {
			return
		}
		select {
		case r.slots <- struct{}{}:
			r.start(run)
		default:
			return
		}
	}
}

// start begins the request for a run of blocks. It needs r.mu and a slot, which the request gives back.
func (r *Reader) start(run []cold.Ref) {
	for _, ref := range run {
		r.flights[ref] = &flight{done: make(chan struct{})}
	}
	r.running.Go(func() {
		defer func() { <-r.slots }()
		ctx, cancel := context.WithTimeout(r.ctx, requestTimeout)
		defer cancel()
		for i, got := range r.bucket.getRun(ctx, run) {
			r.land(run[i], got)
		}
	})
}

// land caches a block and then ends its flight, so that has is true all the time.
func (r *Reader) land(ref cold.Ref, got fetched) {
	if got.err == nil {
		r.fetched.Add(1)
		r.fetchedBytes.Add(uint64(len(got.stored)))
		if !r.disk.put(ref, got.stored) {
			r.spare.add(ref, got.stored, max(int64(len(got.stored)), minFileBytes))
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.note(ref, got.err)
	f := r.flights[ref]
	delete(r.flights, ref)
	f.fetched = got
	close(f.done)
}

// note records the outcome for a block. It needs r.mu.
func (r *Reader) note(ref cold.Ref, err error) {
	earlier, known := r.lost[ref.Object]
	switch lost, isLost := errors.AsType[*cold.Lost](err); {
	case isLost:
		r.losses.Add(1)
		if r.expireLosses(); known || len(r.lost) < maxLost {
			r.lost[ref.Object] = loss{lost, time.Now()}
		}
	case err != nil:
		r.failures.Add(1)
	case known && earlier.err.Ref == ref:
		delete(r.lost, ref.Object)
	}
}
