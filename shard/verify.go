package shard

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/zeebo/xxh3"

	"millrace/internal/base/tick"
)

// verifyFor bounds a Verification, because its view keeps deleted data on the disk.
const verifyFor = 30 * time.Minute

// Verification is a digest of each slot of a replica, taken right after a record with a mark.
type Verification struct {
	Token, Index uint64
	Keys, Bytes  uint64 // read so far
	Failed       bool
	Sums         []uint64 // for each slot of the shard; nil until all keys are read
}

// Verification returns the newest Verification, or a zero one. A new mark ends the one before.
func (s *Shard) Verification() Verification {
	s.digests.mu.Lock()
	defer s.digests.mu.Unlock()
	return s.digests.verification
}

// noteMark reports whether the record that was just applied has a mark, so that the batch has to end with it.
func (d *digester) noteMark() bool {
	d.markToken, d.markRate = d.cfg.Machine.Marked()
	return d.markToken != 0
}

// verify begins the Verification of the mark at index, which the state has just reached.
func (d *digester) verify(index uint64) {
	v, rate := Verification{Token: d.markToken, Index: index}, max(d.markRate, 1<<20)
	d.markToken = 0
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stopped {
		return
	}
	it, err := d.newIter() // the applier has written back, so it does not wait
	if err != nil {
		d.fatal(fmt.Errorf("shard %d: verify: %w", d.cfg.ID, err))
		return
	}
	if d.endVerification != nil {
		d.endVerification()
	}
	ctx, cancel := context.WithTimeout(d.ctx, verifyFor)
	d.verification, d.endVerification = v, cancel
	d.wg.Go(func() { // reads the state once; end waits for it
		defer cancel()
		d.sumSlots(ctx, it, &v, rate)
		if err := it.Close(); err != nil {
			v.Sums = nil
			d.fatal(fmt.Errorf("shard %d: verify: %w", d.cfg.ID, err))
		}
		v.Failed = v.Sums == nil
		d.publish(v)
	})
}

// sumSlots sets the sums of v, unless ctx ends before. Each key begins with its slot.
func (d *digester) sumSlots(ctx context.Context, it *pebble.Iterator, v *Verification, rate uint64) {
	sums := make([]uint64, int(d.cfg.LastSlot-d.cfg.FirstSlot)+1)
	paid := uint64(0) // bytes after which there was a pause
	for ok := it.First(); ok; ok = it.Next() {
		key, value := it.Key(), it.Value()
		sum := &sums[binary.BigEndian.Uint16(key)-d.cfg.FirstSlot]
		*sum = xxh3.HashSeed(value, xxh3.HashSeed(key, *sum))
		v.Keys++
		if v.Bytes += uint64(len(key) + len(value)); v.Bytes-paid < 1<<20 {
			continue
		}
		d.publish(*v)
		if !tick.Sleep(ctx, time.Duration((v.Bytes-paid)*uint64(time.Second)/rate)) {
			return
		}
		paid = v.Bytes
	}
	v.Sums = sums
}

// publish notes the progress of v, unless a newer mark has replaced it.
func (d *digester) publish(v Verification) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.verification.Index == v.Index {
		d.verification = v
	}
}
