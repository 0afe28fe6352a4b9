package shard

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/base/tick"
	"millrace/internal/kv"
	"millrace/shard/internal/format"
)

const (
	// sampleWindowMS is the length of the windows into which a shard's clock is divided.
	sampleWindowMS = 3 * 60 * 1000
	// sampleBytes bounds the keys and values of a sample. A smaller state is covered as a whole. All versions
	// must agree on it, or else their samples differ.
	sampleBytes = 16 << 20
	// sampleRate is the number of bytes that a sample reads in a second. It is low, because all shards of a node may
	// have an election at once.
	sampleRate = 4 << 20
	// idleSampleRate bounds the bytes a second that samples read on average, if a shard falls idle again and again.
	idleSampleRate = 128 << 10
	// samplesKept bounds the samples of a shard that are kept.
	samplesKept = 32
)

// sampler takes samples: digests of a bounded part of the state, for shards whose records are too few for the
// digester. The records alone decide where, so that all replicas take a sample at the same index:
//
//   - after the first record of a term,
//   - after the first record in a window of the shard's clock,
//   - after the last record, once the shard is idle.
//
// A sample begins at a slot that follows from its index, and goes round the slots until it has sampleBytes. A replica
// takes none at old records that it replays. A new sample ends the one that is being read, so that replicas of
// different speeds still have the newest one in common.
type sampler struct {
	*shared
	limit int             // sampleBytes, or less in a test
	ctx   context.Context // ends before end is called
	wg    sync.WaitGroup

	due bool // after the last record; owned by the goroutine that applies

	mu        sync.Mutex
	kept      []Digest           // guarded by mu, as all below
	begun     uint64             // the index of the newest sample, finished or not
	cancel    context.CancelFunc // ends that sample; nil before the first
	looked    uint64             // the applied index at the last SampleIfIdle
	restUntil int64              // on the stopwatch; SampleIfIdle takes none before
}

// Samples returns the digests taken after elections, every few minutes and by SampleIfIdle, oldest first. Each covers at
// most 16 MiB. There are none without Config.DigestEvery.
func (s *Shard) Samples() []Digest {
	s.digests.samples.mu.Lock()
	defer s.digests.samples.mu.Unlock()
	return slices.Clone(s.digests.samples.kept)
}

// SampleIfIdle begins a sample if nothing was applied since the last call, unless there is one at that index.
func (s *Shard) SampleIfIdle() { s.digests.samples.ifIdle() }

func (s *sampler) ifIdle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	index := s.gate.index.Load()
	idle := index == s.looked && s.replayTo.Load() == nil
	s.looked = index
	if idle && index != s.begun && s.watch.now() >= s.restUntil && s.isStored(index) {
		s.beginLocked()
	}
}

// isStored reports whether Pebble has the record at index, which it gets within deferFor. The caller of SampleIfIdle
// serves all shards, so it must not wait for a write-back.
func (s *sampler) isStored(index uint64) bool {
	at, err := readApplied(s.cfg.State, s.cfg.FirstSlot)
	return err != nil || at.Index >= index // the sample meets the error again, and reports it
}

// note reports whether a sample is due after the record that has led from before to at, so that the batch has to end with it.
func (s *sampler) note(before, at format.Position) bool {
	shift := int64(s.cfg.ID) * 7001 // so that the windows of different shards begin at different times
	first := at.Term != before.Term || (at.ClockMS+shift)/sampleWindowMS != (before.ClockMS+shift)/sampleWindowMS
	s.due = first && s.cfg.DigestEvery != 0 && s.clock.own()-at.ClockMS < sampleWindowMS
	return s.due
}

// applied begins the sample that note has found due. The state has just reached its record.
func (s *sampler) applied() {
	if s.due {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.due = false
		s.beginLocked()
	}
}

// beginLocked begins a sample of the state as it is now. An only replica takes none: there is nothing to compare it
// with, and damage that the sample met would end the node while its operator saves the rest.
func (s *sampler) beginLocked() {
	alone := len(s.configs.last().Servers) < 2
	if alone || s.cfg.DigestEvery == 0 || s.ctx.Err() != nil || s.over.Load() != nil {
		return
	}
	it, err := s.cfg.State.NewIter(&pebble.IterOptions{LowerBound: s.lo, UpperBound: s.hi})
	if err != nil {
		s.fatal(fmt.Errorf("shard %d: sample: %w", s.cfg.ID, err))
		return
	}
	if s.cancel != nil {
		s.cancel()
	}
	ctx, cancel := context.WithCancel(s.ctx)
	s.begun, s.cancel = s.gate.index.Load(), cancel
	s.wg.Go(func() { // reads one sample; end waits for it
		got, size, err := s.read(ctx, it)
		if err = errors.Join(err, it.Close()); err != nil {
			s.fatal(fmt.Errorf("shard %d: sample: %w", s.cfg.ID, err))
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.restUntil = max(s.restUntil, s.watch.now()+int64(size)*int64(time.Second)/idleSampleRate)
		if got.Index != 0 && ctx.Err() == nil {
			s.kept = append(s.kept[max(0, len(s.kept)+1-samplesKept):], got)
		}
	})
}

// read returns the sample of the state that it shows, and the bytes read. The index is that in the state, because
// a record may have been applied since the sample was found due. It is 0 if there is no sample.
func (s *sampler) read(ctx context.Context, it *pebble.Iterator) (got Digest, size int, err error) {
	if !it.SeekGE(s.appliedKey) || !bytes.Equal(it.Key(), s.appliedKey) {
		return Digest{}, 0, it.Error()
	}
	v, err := it.ValueAndErr()
	if err != nil {
		return Digest{}, 0, err
	}
	at, err := format.DecodePosition(v)
	if err != nil || at.Shard != s.cfg.ID { // after a split the state is that of the heirs
		return Digest{}, 0, err
	}
	slots := uint64(s.cfg.LastSlot-s.cfg.FirstSlot) + 1
	got = Digest{Index: at.Index, Part: uint64(s.cfg.FirstSlot) + at.Index*0x9e3779b97f4a7c15>>32%slots}
	from, _ := kv.SlotBounds(uint16(got.Part), s.cfg.LastSlot)
	h, paid := pairHash{Hash: sha256.New()}, 0 // paid bytes were followed by a pause
	for _, span := range [][2][]byte{{from, s.hi}, {s.lo, from}} {
		it.SetBounds(span[0], span[1])
		for ok := it.First(); ok && size < s.limit; ok = it.Next() {
			if v, err = it.ValueAndErr(); err != nil {
				return Digest{}, size, err
			}
			h.add(it.Key(), v)
			if size += len(it.Key()) + len(v); size-paid < sampleRate/8 {
				continue
			}
			if !tick.Sleep(ctx, time.Duration(size-paid)*time.Second/sampleRate) {
				return Digest{}, size, nil
			}
			paid = size
		}
		if err := it.Error(); err != nil {
			return Digest{}, size, err
		}
	}
	h.Sum(got.Sum[:0])
	return got, size, nil
}

// forget drops the samples of a state that a snapshot has replaced, so that a replica that was mended does not differ any more.
func (s *sampler) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cancel != nil {
		s.cancel()
	}
	s.kept, s.begun = nil, 0
}

// end waits for the sample that is being read.
func (s *sampler) end() {
	s.forget() // takes the mutex, so no sample begins afterwards
	s.wg.Wait()
}
