package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

// historyPrefix begins the keys of the rows that read history.
const historyPrefix = "history-"

// historyReaders is the number of clients that read a history. Each has a share of the streams.
const historyReaders = 4

// historyLoad is a way to read a history.
type historyLoad struct {
	shape   historyShape
	command readCommand
	count   int // entries of a page
}

// historyRows returns the rows that read history. Rows of the same shape follow each other, because they share a fill.
// The group comes last among them, because its writes leave compactions behind. For JetStream, the size alone makes the shape.
func historyRows() []row {
	bulk := func(size int) historyShape { return historyShape{size: size, streams: historyReaders} }
	slow := func(size int) historyShape { return historyShape{size: size, streams: 1000} }
	pages := historyLoad{bulk(1 << 10), byXREAD, replayCount}

	disk := pages.row("disk", "history-1k-single out of the page cache; plain: the disk reads the same files", true, pages.diskTurn, millrace)
	disk.unit = " MiB/s"
	beside := pages
	beside.shape.huge = true
	appends := beside.row("appends", "p99 of XADD, 4 clients, beside a replay of ten times the memory of one node; plain: no replay", true, beside.appendsTurn, millrace)
	appends.unit, appends.less = " ms", true

	return slices.Concat(
		pages.rows("1k", "1 KiB, XREAD of 1,000"),
		historyLoad{bulk(1 << 10), byXRANGE, 100}.rows("range", "1 KiB, XRANGE of 100"),
		[]row{disk},
		historyLoad{bulk(1 << 10), byGroup, replayCount}.rows("group", "1 KiB, XREADGROUP of 1,000 and one XACK"),
		historyLoad{slow(1 << 10), byXRANGE, 100}.rows("slow-1k", "1,000 streams that grew an entry at a time, 1 KiB, XRANGE of 100"),
		historyLoad{bulk(16 << 10), byXREAD, 100}.rows("16k", "16 KiB, XREAD of 100"),
		historyLoad{bulk(100), byXREAD, replayCount}.rows("100", "100 B, XREAD of 1,000"),
		historyLoad{slow(100), byXRANGE, 100}.rows("slow-100", "1,000 streams that grew an entry at a time, 100 B, XRANGE of 100"),
		[]row{appends},
	)
}

// rows returns the rows of a load for three nodes and for one. Redis runs with one copy only, because its replicas take no part in a read.
func (l historyLoad) rows(key, title string) []row {
	return []row{
		l.row(key, "4 readers of history: "+title, false, l.replay, millrace, redis, nats),
		l.row(key+"-single", "the same on one node", true, l.replay, millrace, redis),
	}
}

// row returns a row whose turns get a history of l's shape on each of the given systems.
func (l historyLoad) row(key, title string, single bool, turn func(context.Context, *bench, *history) (sample, error), systems ...string) row {
	key = historyPrefix + key
	setup := func(ctx context.Context, b *bench, like *system) error {
		_, err := b.historyOf(ctx, l.shape, like, single)
		return err
	}
	measure := func(ctx context.Context, b *bench, like *system) (sample, error) {
		h, err := b.historyOf(ctx, l.shape, like, single)
		if err != nil {
			return sample{}, err
		}
		if err := h.refresh(ctx); err != nil {
			return sample{}, err
		}
		wait := b.profile(ctx, h.system, key, b.duration)
		defer wait()
		return turn(ctx, b, h)
	}
	return row{key: key, title: title, unit: " entries/s", slow: true, long: true, several: !single, load: on(load{setup, measure}, systems...)}
}

// replay measures the entries that the readers get in a second.
func (l historyLoad) replay(ctx context.Context, b *bench, h *history) (sample, error) {
	return l.passes(ctx, h, b.duration*2/3, nil) // there is no warm-up, and the last pass ends late
}

// passes reads the whole history again and again, until that has taken d. Before each pass it calls prepare, unless nil.
// The clock stands between passes, because JetStream needs a new consumer for each.
func (l historyLoad) passes(ctx context.Context, h *history, d time.Duration, prepare func() error) (sample, error) {
	var cursors []cursor
	share := len(h.streams) / historyReaders
	for streams := range slices.Chunk(h.streams, share) {
		c, err := h.openCursor(ctx, streams, l.command)
		if err != nil {
			return sample{}, err
		}
		defer c.close()
		cursors = append(cursors, c)
	}
	var took time.Duration
	entries, start := 0.0, usedWithKernel(h.pids)
	for took < d {
		if prepare != nil {
			if err := prepare(); err != nil {
				return sample{}, err
			}
		}
		if err := parallel(len(cursors), func(i int) error { return cursors[i].rewind(ctx, h.streams[i*share]) }); err != nil {
			return sample{}, err
		}
		began := time.Now()
		if err := parallel(len(cursors), func(i int) error { return l.readStreams(ctx, h, cursors[i], i*share, share) }); err != nil {
			return sample{}, err
		}
		took += time.Since(began)
		entries += float64(len(h.streams) * h.length)
	}
	use := usedWithKernel(h.pids).since(start)
	return sample{Value: entries / took.Seconds(), CPUUS: us(use.cpu) / entries, KernelUS: us(use.kernel) / entries}, nil
}

// readStreams reads n streams of h from number first on, and checks each value. The cursor stands at the start of the first.
func (l historyLoad) readStreams(ctx context.Context, h *history, c cursor, first, n int) error {
	for stream := first; stream < first+n; stream++ {
		if stream > first {
			if err := c.rewind(ctx, h.streams[stream]); err != nil {
				return err
			}
		}
		position, wrong := 0, 0
		check := func(value []byte) {
			if len(value) != l.shape.size || !hasMark(value, mark(stream, position)) {
				wrong++
			}
			position++
		}
		for position < h.length {
			if err := c.read(min(l.count, h.length-position), check); err != nil {
				return err
			}
			if wrong > 0 {
				return fmt.Errorf("%d of the first %d entries of %s have a wrong value", wrong, position, h.streams[stream])
			}
		}
	}
	return nil
}

// mark returns the first and the last eight bytes of the value at a position of a stream. It looks random, so that it does not compress.
func mark(stream, position int) uint64 {
	x := (uint64(stream)<<32 + uint64(position) + 1) * 0x9E3779B97F4A7C15
	return x ^ x>>29
}

func putMark(value []byte, m uint64) {
	binary.LittleEndian.PutUint64(value, m)
	binary.LittleEndian.PutUint64(value[len(value)-8:], m)
}

func hasMark(value []byte, m uint64) bool {
	return binary.LittleEndian.Uint64(value) == m && binary.LittleEndian.Uint64(value[len(value)-8:]) == m
}

// diskTurn measures passes that each begin with no file of the node in the page cache, and then the disk alone.
func (l historyLoad) diskTurn(ctx context.Context, b *bench, h *history) (sample, error) {
	syscall.Sync() // only clean pages can be dropped
	got, err := l.passes(ctx, h, b.duration, func() error { return evict(h.dir) })
	if err != nil {
		return sample{}, err
	}
	got.Value *= float64(l.shape.size) / mib
	if got.Plain, err = sequentialRate(h.dir, b.duration/2); err != nil {
		return sample{}, err
	}
	got.ByPlain = got.Value / got.Plain
	return got, nil
}

// sequentialRate returns the MiB/s at which one reader gets Pebble's tables and blob files below dir from the disk.
// It reads them again and again, until that has taken d.
func sequentialRate(dir string, d time.Duration) (float64, error) {
	var took time.Duration
	var total int64
	buf := make([]byte, mib)
	read := func(path string, _ fs.DirEntry, err error) error {
		if ext := filepath.Ext(path); err == nil && (ext == ".sst" || ext == ".blob") {
			var n int64
			n, err = readThrough(path, buf)
			total += n
		}
		if errors.Is(err, fs.ErrNotExist) { // a compaction has removed it
			return nil
		}
		return err
	}
	for took < d {
		if err := evict(dir); err != nil {
			return 0, err
		}
		began := time.Now()
		if err := filepath.WalkDir(dir, read); err != nil {
			return 0, err
		}
		took += time.Since(began)
		if total == 0 {
			return 0, errors.New("the node has no tables yet; use more -history-bytes")
		}
	}
	return float64(total) / mib / took.Seconds(), nil
}

// readThrough reads a file in pieces of the size of buf, and returns its size.
func readThrough(path string, buf []byte) (int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	// The wrappers hide ReadFrom and WriteTo, which would use small buffers of their own.
	return io.CopyBuffer(struct{ io.Writer }{io.Discard}, struct{ io.Reader }{f}, buf)
}

// appendsTurn measures the p99 of small XADDs without a replay, and then beside one. The sample's Rate is that of the replay.
func (l historyLoad) appendsTurn(ctx context.Context, b *bench, h *history) (sample, error) {
	const clients = 4
	lanes, err := h.lanes(ctx, clients, names("appends", clients), func(streams []string) *script {
		return addScript(len(streams), 1, valueBytes, streams, false)
	})
	if err != nil {
		return sample{}, err
	}
	defer closeLanes(lanes)
	alone, err := drive(ctx, h.pids, lanes, b.duration)
	if err != nil {
		return sample{}, err
	}
	d := 2 * b.duration // the replay slows the clients, and a p99 needs many of their writes
	var replayed sample
	var g errgroup.Group
	g.Go(func() (err error) {
		replayed, err = l.passes(ctx, h, d, nil)
		return err
	})
	got, err := drive(ctx, h.pids, lanes, d)
	if err := errors.Join(err, g.Wait()); err != nil {
		return sample{}, err
	}
	return sample{Value: got.P99MS, P50MS: got.P50MS, P99MS: got.P99MS, Rate: replayed.Value, Plain: alone.P99MS, ByPlain: got.P99MS / alone.P99MS}, nil
}

// historyTable shows the processor times in the rows that read history. It is empty if there is no such row.
func (r *result) historyTable() string {
	t := [][]string{{"row"}}
	for _, s := range r.Systems {
		t[0] = append(t[0], s.Key)
	}
	for _, m := range r.Rows {
		if !strings.HasPrefix(m.Key, historyPrefix) || m.Medians[millrace].CPUUS == 0 {
			continue
		}
		line := []string{m.Key}
		for _, s := range r.Systems {
			cell := ""
			if got, ok := m.Medians[s.Key]; ok {
				cell = number(got.CPUUS)
			}
			line = append(line, cell)
		}
		t = append(t, line)
	}
	if len(t) == 1 {
		return ""
	}
	return "\n## Reading history: processor time of all servers for an entry, in µs\n\n" + markdown(t)
}
