package stream

import (
	"encoding/binary"
	"fmt"
)

// sweepMax is the largest number of expired idempotent IDs that one command forgets. It is
// larger than the number of IDs that one command adds, so that expired ones do not pile up.
const sweepMax = 16

// expired reports whether an idempotent ID recorded at recordedMS is to be forgotten.
func (m *idmpHead) expired(recordedMS, nowMS int64) bool {
	return recordedMS <= nowMS-int64(m.Seconds)*1000
}

// evictIIDs forgets the n oldest idempotent IDs of a producer.
func (tx *Tx) evictIIDs(h *Head, pid idmpKey, n uint64) error {
	p, err := tx.producer(h, pid)
	if err != nil {
		return err
	}
	type old struct {
		seq uint64
		iid idmpKey
	}
	var gone []old
	lo, hi := h.iidOrderKey(pid, p.oldest), after(h.iidOrderKey(pid, 0)[:len(h.prefix)+3+len(pid)])
	err = tx.scan(lo, hi, func(key, iid []byte) (bool, error) {
		gone = append(gone, old{binary.BigEndian.Uint64(key[len(key)-8:]), keyOfText(iid)})
		return uint64(len(gone)) < n, nil
	})
	for _, o := range gone {
		err = firstError(err, tx.forgetIID(h, pid, o.iid, o.seq, o.seq+1))
	}
	return err
}

// forgetIID forgets one idempotent ID. All IDs of the producer with numbers below oldest are forgotten
// already, so that the next eviction does not pass their tombstones. Zero means that this is not known.
func (tx *Tx) forgetIID(h *Head, pid, iid idmpKey, seq, oldest uint64) error {
	p, err := tx.producer(h, pid)
	if err != nil {
		return err
	}
	tx.dirty(h)
	h.IDMP.IIDs--
	p.count--
	p.oldest = max(p.oldest, oldest)
	return firstError(
		tx.batch.Delete(h.iidKey(pid, iid)),
		tx.batch.Delete(h.iidOrderKey(pid, seq)),
		tx.batch.Delete(h.iidAgeKey(seq)),
		tx.putProducer(h, pid, p))
}

// sweepIIDs forgets up to sweepMax expired idempotent IDs, or all of them when none is left
// that has not expired.
func (tx *Tx) sweepIIDs(h *Head) error {
	m := &h.IDMP
	if m.IIDs == 0 {
		return nil
	}
	if m.expired(int64(m.NewestMS), tx.NowMS) {
		return tx.forgetAllIIDs(h)
	}
	type old struct {
		seq      uint64
		pid, iid idmpKey
	}
	var gone []old
	oldest := m.NextSeq
	err := tx.scan(h.iidAgeKey(m.OldestSeq), h.iidAgeKey(m.NextSeq), func(key, value []byte) (bool, error) {
		seq := binary.BigEndian.Uint64(key[len(key)-8:])
		recordedMS, pid, iid, err := decodeIIDAge(h, value)
		if err != nil {
			return false, err
		}
		if !m.expired(recordedMS, tx.NowMS) || len(gone) == sweepMax {
			oldest = seq
			return false, nil
		}
		gone = append(gone, old{seq, pid, iid})
		return true, nil
	})
	if err != nil {
		return err
	}
	if m.OldestSeq != oldest {
		m.OldestSeq = oldest
		tx.dirty(h)
	}
	for _, o := range gone {
		if err := tx.forgetIID(h, o.pid, o.iid, o.seq, o.seq+1); err != nil {
			return err
		}
	}
	return nil
}

// forgetAllIIDs forgets every idempotent ID of h.
func (tx *Tx) forgetAllIIDs(h *Head) error {
	m := &h.IDMP
	if m.IIDs <= pointDeleteMax { // a scan of each kind might cross the tombstones of a million others
		if err := tx.iidRecords(h, tx.batch.Delete, func() bool { return true }); err != nil {
			return err
		}
	} else {
		for _, kind := range [...]byte{kindIID, kindIIDOrder, kindIIDAge, kindProducer} {
			lo := append(append([]byte(nil), h.prefix...), kind)
			if err := tx.batch.DeleteRange(lo, after(lo)); err != nil {
				return fmt.Errorf("clear idempotent IDs of %q: %w", h.Name, err)
			}
		}
	}
	m.PIDs, m.IIDs, m.OldestSeq, m.NewestMS = 0, 0, m.NextSeq, 0
	tx.dirty(h)
	return nil
}

// countMax is the largest number of expired idempotent IDs that liveIIDs counts. If a stream
// has more of them, and others that have not expired, the rest counts as live.
const countMax = 10_000

// liveIIDs returns the number of producers and of idempotent IDs that have not expired. A
// stream that no XADD reaches keeps the records of expired ones, but nobody sees them.
func (tx *Tx) liveIIDs(h *Head) (pids, iids uint64, err error) {
	m := &h.IDMP
	if m.IIDs == 0 || m.expired(int64(m.NewestMS), tx.NowMS) {
		return 0, 0, nil
	}
	gone := make(map[idmpKey]uint64) // number of expired IDs by producer
	pids, iids = m.PIDs, m.IIDs
	err = tx.scan(h.iidAgeKey(m.OldestSeq), h.iidAgeKey(m.NextSeq), func(_, value []byte) (bool, error) {
		recordedMS, pid, _, err := decodeIIDAge(h, value)
		if err != nil || !m.expired(recordedMS, tx.NowMS) {
			return false, err
		}
		gone[pid]++
		iids--
		return m.IIDs-iids < countMax, tx.step(1)
	})
	for pid, n := range gone {
		if err != nil {
			break
		}
		var p producer
		if p, err = tx.producer(h, pid); err == nil && p.count == n {
			pids--
		}
	}
	return pids, iids, err
}
