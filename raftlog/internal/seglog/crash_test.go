package seglog

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/raftlog/disk/crashfs"
)

// state is the records of two shards, by shard, from index first on.
type state struct {
	first   [2]uint64
	records [2][][]byte
}

func (s state) next(shard uint32) uint64 { return s.first[shard] + uint64(len(s.records[shard])) }

func (s state) equal(o state) bool {
	for shard := range s.records {
		if len(s.records[shard]) > 0 && s.first[shard] != o.first[shard] || !slices.EqualFunc(s.records[shard], o.records[shard], bytes.Equal) {
			return false
		}
	}
	return true
}

func readState(l *testLog) (s state, err error) {
	for shard := range uint32(len(s.records)) {
		first, last := l.Edges(shard, 0, math.MaxUint64)
		s.first[shard] = first
		for i := first; i <= last && first > 0; i++ {
			b, err := l.Read(shard, i)
			if err != nil {
				return s, err
			}
			s.records[shard] = append(s.records[shard], b)
		}
	}
	return s, l.Verify()
}

// history writes a busy shard 0 and a nearly idle shard 1, and cuts the power at each sync.
type history struct {
	mem      *vfs.MemFS
	log      *testLog
	rng      *rand.Rand
	possible []state // the last state that is on disk, and each one since
	failure  error
	cuts     int
}

func (h *history) now() state { return h.possible[len(h.possible)-1] }

func (h *history) settled() { h.possible = []state{h.now()} }

func (h *history) append(shard uint32, n, version int) {
	for range n {
		s := h.now()
		index := s.next(shard)
		b := record(shard, index, version, h.rng.IntN(3000))
		s.records[shard] = append(slices.Clip(s.records[shard]), b)
		h.possible = append(h.possible, s)
		h.log.add(shard, index, b)
	}
	h.log.Sync()
	h.settled()
}

// keep deletes all but the records from to to of shard 0, counted from its first. One of the two is an end of it.
func (h *history) keep(from, to int) {
	s := h.now()
	lo, hi := s.first[0]+uint64(to), s.next(0)-1
	if from > 0 {
		lo, hi = 0, s.first[0]+uint64(from)-1
	}
	s.first[0], s.records[0] = s.first[0]+uint64(from), s.records[0][from:to]
	h.possible = append(h.possible, s)
	h.log.delete(0, lo, hi, pebble.Sync)
	h.settled()
}

// cut checks that a power cut now leaves one of the possible states, and that a second one after the start leaves the same.
func (h *history) cut(path string) {
	if h.failure != nil || h.log == nil || strings.HasSuffix(path, ".sst") {
		return
	}
	h.cuts++
	rng := rand.New(rand.NewPCG(uint64(h.cuts), 1))
	percent := []int{0, 50, 50, 100, 70}[rng.IntN(5)]
	clone := h.mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: rng})
	got, again, err := start(clone)
	if err == nil && !slices.ContainsFunc(h.possible, got.equal) {
		err = fmt.Errorf("records from %v to before %d and %d, which is no possible state", got.first, got.next(0), got.next(1))
	}
	if err == nil && h.cuts%4 == 0 {
		var second state
		if second, _, err = start(again); err == nil && !second.equal(got) {
			err = errors.New("a second cut changes the records")
		}
	}
	if err != nil {
		h.failure = fmt.Errorf("cut %d, at a sync of %s with %d %% of the unsynced bytes kept: %w", h.cuts, path, percent, err)
	}
}

// start opens the log in fs. It returns its state, and the files after a power cut that follows the start.
func start(fs *vfs.MemFS) (state, *vfs.MemFS, error) {
	l, err := openLog(fs)
	if err != nil {
		return state{}, nil, err
	}
	again := fs.CrashClone(vfs.CrashCloneCfg{})
	s, err := readState(l)
	return s, again, errors.Join(err, l.close())
}

// TestPowerCut cuts the power before and after each sync, while segments begin, are emptied, dropped and recycled.
// Nothing but the test's goroutine syncs, so that the log must be exactly as after one of the calls.
func TestPowerCut(t *testing.T) {
	h := &history{mem: vfs.NewCrashableMem(), rng: rand.New(rand.NewPCG(1, 2)), possible: []state{{first: [2]uint64{1, 1}}}}
	h.log = mustOpen(t, crashfs.Wrap(h.mem, h.cut))
	h.append(1, 1, 0)
	born, _ := h.log.index.get(1, 1)
	recycled := 0
	for step := 0; step < 150 && h.failure == nil; step++ {
		spares := len(h.log.files.spares)
		switch n, held := h.rng.IntN(20), len(h.now().records[0]); {
		case step%40 == 20:
			h.append(1, 1, step)
		case n < 2 && held > 3:
			h.keep(0, held-1-h.rng.IntN(3))
		case n < 5 && held > 15:
			h.keep(held-5, held)
		case n < 9:
			h.log.tidyAfter(settleTime * 2 / 3)
			continue
		default:
			h.append(0, 1+h.rng.IntN(6), step)
		}
		recycled += spares - len(h.log.files.spares)
	}
	moved, _ := h.log.index.get(1, 1)
	check(t, errors.Join(h.log.close(), h.failure))
	if recycled == 0 || moved == born {
		t.Errorf("%d files were recycled, and the idle record went from %v to %v", recycled, born, moved)
	}
}

// TestStartSyncsTheTail kills the process before a sync. The records that the next start reads must survive a power cut.
func TestStartSyncsTheTail(t *testing.T) {
	mem := vfs.NewCrashableMem()
	l := mustOpen(t, mem)
	l.add(0, 1, record(0, 1, 0, 100))
	w := l.active.Load()
	_, err := w.file.Write(*w.next.frames)
	check(t, errors.Join(err, l.db.Close()))
	got, again, err := start(mem)
	check(t, err)
	second, _, err := start(again)
	if check(t, err); len(got.records[0]) != 1 || !second.equal(got) {
		t.Errorf("%d records after the kill, %d after the power cut", len(got.records[0]), len(second.records[0]))
	}
}
