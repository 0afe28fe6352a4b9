package seglog

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/base/directfs"
	"millrace/internal/base/mutant"
	"millrace/internal/base/wire"
)

const (
	// fillBytes is the greatest number of zeros that a fill writes. It ends at a multiple of it.
	fillBytes = 256 << 10
	// smallGroup is the mean size of groups up to which a file is filled, and written in whole pages.
	smallGroup = 16 << 10
	// maxBuffer is the capacity above which the buffer of a group is not used again.
	maxBuffer = 8 << 20
	pageBytes = directfs.PageBytes
)

var (
	zeros   [fillBytes]byte
	buffers = sync.Pool{New: func() any { return new([]byte) }}
)

// group is the frames that share one write and one sync.
type group struct {
	frames *[]byte
	end    uint32        // offset behind the frames; set when the flush begins
	then   []func()      // called after the sync
	done   chan struct{} // closed after the sync
}

// writer appends to one segment. While one group is flushed, the next one collects frames. A caller
// that waits anyway flushes its group itself if the file is free, which saves two wake-ups.
type writer struct {
	number, salt uint64
	file         vfs.File
	limit        int64          // no zeros are written beyond it
	serial       *atomic.Uint64 // for receipts
	records      *atomic.Uint64 // of the position, raised after each sync
	witness      *witness
	fail         func(error)     // does not return
	background   *sync.WaitGroup // owns the goroutines that flush and call back

	size   atomic.Int64  // of the file
	synced atomic.Uint32 // offset up to which the file is on disk

	mu       sync.Mutex
	end      uint32 // offset of the next frame; guarded by mu, as are the three below
	next     *group // collects frames; nil without any
	busy     *group // is being flushed, or nil
	flushing bool   // a goroutine flushes, or is about to

	// The goroutine that flushes owns these. While no group waits, the holder of Log.appending does.
	meanGroup int    // bytes, a moving average
	tail      []byte // the segment from the start of a page to the end of the last receipt, which begins in that page
	draftAt   int64  // offset at which the file has a draft in place of that receipt, or 0
	pages     []byte // buffer of writePages
	receipt   [receiptLen]byte
}

// add queues a frame with a body of n bytes, which put fills in.
func (w *writer) add(shard uint32, index uint64, n int, put func(body []byte)) place {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.end == 0 {
		putReceipt(w.growLocked(receiptLen), w.salt, 0, w.serial.Load())
	}
	offset := w.end
	b := w.growLocked(headerLen + n)
	put(b[headerLen:])
	putHeader(b, w.salt, offset, shard, index)
	return place{index: index, segment: w.number, offset: offset, size: uint32(len(b))}
}

// growLocked returns the next n bytes of the segment.
func (w *writer) growLocked(n int) []byte {
	if w.next == nil {
		w.next = &group{frames: buffers.Get().(*[]byte), done: make(chan struct{})}
	}
	b := *w.next.frames
	*w.next.frames = wire.Grow(b, n)[:len(b)+n]
	w.end += uint32(n)
	return (*w.next.frames)[len(b):]
}

// offset returns an offset above those of all frames so far, and not above that of the next one.
func (w *writer) offset() uint32 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.end
}

// newestLocked returns the newest group that is not on disk, or nil.
func (w *writer) newestLocked() *group {
	if w.next != nil {
		return w.next
	}
	return w.busy
}

// sync returns once all frames so far are on disk.
func (w *writer) sync() {
	w.mu.Lock()
	g := w.newestLocked()
	lead := g != nil && !w.flushing
	w.flushing = w.flushing || lead
	w.mu.Unlock()
	switch {
	case lead:
		if then := w.flush(); len(then) > 0 {
			w.background.Go(func() { callAll(then) })
		}
	case g != nil:
		<-g.done
	}
}

// syncSoon calls then on another goroutine once all frames so far are on disk.
func (w *writer) syncSoon(then func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	g := w.newestLocked()
	if g == nil {
		w.background.Go(then)
		return
	}
	g.then = append(g.then, then)
	if !w.flushing {
		w.flushing = true
		w.background.Go(w.flushAndCall)
	}
}

func (w *writer) flushAndCall() { callAll(w.flush()) }

func callAll(fns []func()) {
	for _, fn := range fns {
		fn()
	}
}

// flush makes the next group durable, leaves the one after it to a new goroutine, and returns
// the group's callbacks. The caller has set flushing.
func (w *writer) flush() (then []func()) {
	w.mu.Lock()
	g := w.next
	w.next, w.busy, g.end = nil, g, w.end
	w.end += receiptLen
	w.mu.Unlock()

	w.must(w.write(*g.frames, g.end))
	if *g.frames = (*g.frames)[:0]; cap(*g.frames) <= maxBuffer {
		buffers.Put(g.frames)
	}
	if written := w.witness.sawRecords(w.number, w.salt, g.end); !written {
		w.must(w.replaceDraft()) // nothing would confirm the draft
	}
	w.synced.Store(g.end)
	w.records.Store(recordsAt(w.number, g.end))

	w.mu.Lock()
	defer w.mu.Unlock()
	w.busy = nil
	close(g.done)
	if w.flushing = w.next != nil; w.flushing {
		w.background.Go(w.flushAndCall)
	}
	return g.then
}

// must ends the process if a write or a sync has failed.
func (w *writer) must(err error) {
	if err != nil {
		w.fail(fmt.Errorf("write segment %s: %w", fileName(w.number), err))
	}
}

// write writes and syncs frames, which reach to end. Their receipt or its draft follows them.
func (w *writer) write(frames []byte, end uint32) error {
	w.meanGroup += (len(frames) - w.meanGroup) / 16
	from := int64(end) - int64(len(frames)+len(w.tail))
	to := (int64(end) + receiptLen + pageBytes - 1) / pageBytes * pageBytes
	small := len(frames) > 0 && w.meanGroup <= smallGroup && to-from <= directfs.MaxWriteBytes
	if small && to <= w.size.Load() {
		return w.writePages(frames, end, from, to)
	}
	return w.writeBytes(frames, end)
}

// writePages overwrites the whole pages between the offsets from and to, which directfs does in one request to the disk.
//
//	from                                  end          to
//	| older frames | last receipt | frames | draft | zeros |
//	 `---------- tail -----------'
func (w *writer) writePages(frames []byte, end uint32, from, to int64) error {
	putReceipt(w.receipt[:], w.salt, end, w.serial.Load())
	invertChecksum(w.receipt[:])
	b := append(w.pages[:0], w.tail...)
	b = append(b, frames...)
	b = append(b, w.receipt[:]...)
	w.pages = append(b, zeros[:int(to-from)-len(b)]...)
	if _, err := w.file.WriteAt(w.pages, from); err != nil {
		return err
	}
	w.draftAt = int64(end)
	return w.syncGroup(frames, end)
}

// writeBytes writes only the new bytes, and the receipt at once. The file grows if necessary.
func (w *writer) writeBytes(frames []byte, end uint32) error {
	if err := w.replaceDraft(); err != nil {
		return err
	}
	if _, err := w.file.WriteAt(frames, int64(end)-int64(len(frames))); err != nil {
		return err
	}
	if need := int64(end) + receiptLen; need > w.size.Load() {
		w.size.Store(need)
		w.fill(int64(end), need)
	}
	if err := w.syncGroup(frames, end); err != nil {
		return err
	}
	_, err := w.file.WriteAt(w.receipt[:], int64(end))
	return err
}

// syncGroup syncs the frames that were just written, makes their receipt, and moves the tail up to it.
func (w *writer) syncGroup(frames []byte, end uint32) error {
	if !mutant.LogNoSync {
		if err := w.file.SyncData(); err != nil {
			return fmt.Errorf("sync: %w", err)
		}
	}
	putReceipt(w.receipt[:], w.salt, end, w.serial.Load())
	inPage := int(end % pageBytes)
	b := append(w.tail, frames[max(0, len(frames)-inPage):]...)
	w.tail = append(append(b[:0], b[len(b)-inPage:]...), w.receipt[:]...)
	return nil
}

// replaceDraft writes the last receipt if the file has only its draft.
func (w *writer) replaceDraft() error {
	if w.draftAt == 0 {
		return nil
	}
	_, err := w.file.WriteAt(w.receipt[:], w.draftAt)
	w.draftAt = 0
	return err
}

// replaceDraftIfIdle calls replaceDraft unless a group waits, whose write does the same. The caller
// holds Log.appending, so that no group begins meanwhile.
func (w *writer) replaceDraftIfIdle() {
	w.mu.Lock()
	idle := w.newestLocked() == nil
	w.mu.Unlock()
	if idle {
		w.must(w.replaceDraft())
	}
}

// vouch ends the file with a receipt of the newest serial, and syncs it. All groups must be flushed.
func (w *writer) vouch() error {
	if err := w.write(nil, w.offset()); err != nil { // its sync covers the receipt before
		return err
	}
	return w.file.SyncData()
}

// fill writes zeros from end on, if groups are small and the zeros reach beyond need.
//
// A sync after a write over zeros need not write the file's size and the allocation of its blocks, which saves
// about a quarter of its time. For large groups, that is not worth writing each byte twice.
func (w *writer) fill(end, need int64) {
	size := min((end/fillBytes+1)*fillBytes, w.limit)
	if w.meanGroup > smallGroup || size < need {
		return
	}
	// The log does not need the zeros. If the disk is full, its own next write fails.
	if _, err := w.file.WriteAt(zeros[:size-end], end); err == nil {
		w.size.Store(size)
	}
}
