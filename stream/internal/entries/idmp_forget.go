package entries

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A stream forgets an idempotent ID when its producer has more than IDMP-MAXSIZE, or when it is older than IDMP-DURATION. No duty
// does that. Each command that remembers an ID also forgets a few expired ones, and a look-up ignores the others.

// ForgetIID forgets one idempotent ID. All IDs of the producer with numbers below oldest are forgotten
// already, so that the next eviction does not pass their tombstones. Zero means that this is not known.
func ForgetIID(tx *store.Tx, h *store.Head, pid, iid store.IDMPKey, seq, oldest uint64) error {
	p, err := LoadProducer(tx, h, pid)
	if err != nil {
		return err
	}
	tx.Dirty(h)
	tx.NoteItems(h, protocol.SectionTokens, streamid.ID{Seq: seq}, streamid.ID{Seq: seq})
	h.IDMP.IIDs--
	p.Count--
	p.Oldest = max(p.Oldest, oldest)
	return keyspace.FirstError(
		tx.Batch.Delete(h.IIDKey(pid, iid)),
		tx.Batch.Delete(h.IIDOrderKey(pid, seq)),
		tx.Batch.Delete(h.IIDAgeKey(seq)),
		putProducer(tx, h, pid, p))
}

// EvictIIDs forgets the n oldest idempotent IDs of a producer.
func EvictIIDs(tx *store.Tx, h *store.Head, pid store.IDMPKey, n uint64) error {
	p, err := LoadProducer(tx, h, pid)
	if err != nil {
		return err
	}
	type old struct {
		seq uint64
		iid store.IDMPKey
	}
	var gone []old
	lo, hi := h.IIDOrderKey(pid, p.Oldest), keyspace.After(h.IIDOrderKey(pid, 0)[:len(h.Prefix)+3+len(pid)])
	err = tx.Scan(lo, hi, func(key, iid []byte) (bool, error) {
		gone = append(gone, old{binary.BigEndian.Uint64(key[len(key)-8:]), store.IDMPKeyOf(iid)})
		return uint64(len(gone)) < n, nil
	})
	for _, o := range gone {
		err = keyspace.FirstError(err, ForgetIID(tx, h, pid, o.iid, o.seq, o.seq+1))
	}
	return err
}

// sweepMax is the largest number of expired idempotent IDs that one command forgets. It is
// larger than the number of IDs that one command adds, so that expired ones do not pile up.
const sweepMax = 16

// SweepIIDs forgets up to sweepMax expired idempotent IDs, or all of them when none is left
// that has not expired.
func SweepIIDs(tx *store.Tx, h *store.Head) error {
	m := &h.IDMP
	if m.IIDs == 0 {
		return nil
	}
	if m.Expired(int64(m.NewestMS), tx.NowMS) {
		return ForgetAllIIDs(tx, h)
	}
	type old struct {
		seq      uint64
		pid, iid store.IDMPKey
	}
	var gone []old
	oldest := m.NextSeq
	err := tx.Scan(h.IIDAgeKey(m.OldestSeq), h.IIDAgeKey(m.NextSeq), func(key, value []byte) (bool, error) {
		seq := binary.BigEndian.Uint64(key[len(key)-8:])
		recordedMS, pid, iid, err := store.DecodeIIDAge(h, value)
		if err != nil {
			return false, err
		}
		if !m.Expired(recordedMS, tx.NowMS) || len(gone) == sweepMax {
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
		tx.Dirty(h)
	}
	for _, o := range gone {
		if err := ForgetIID(tx, h, o.pid, o.iid, o.seq, o.seq+1); err != nil {
			return err
		}
	}
	return nil
}

// HasExpiredIIDs reports whether the oldest idempotent ID of h has expired by atMS, so that SweepIIDs would forget it.
func HasExpiredIIDs(tx *store.Tx, h *store.Head, atMS int64) (expired bool, err error) {
	m := &h.IDMP
	if m.IIDs == 0 || m.Expired(int64(m.NewestMS), atMS) {
		return m.IIDs > 0, nil
	}
	err = tx.Scan(h.IIDAgeKey(m.OldestSeq), h.IIDAgeKey(m.NextSeq), func(_, value []byte) (bool, error) {
		recordedMS, _, _, err := store.DecodeIIDAge(h, value)
		expired = m.Expired(recordedMS, atMS)
		return false, err
	})
	return expired, err
}

// ForgetAllIIDs forgets every idempotent ID of h.
func ForgetAllIIDs(tx *store.Tx, h *store.Head) error {
	m := &h.IDMP
	if m.IIDs <= keyspace.PointDeleteMax { // a scan of each kind might cross the tombstones of a million others
		if err := tx.IIDRecords(h, tx.Batch.Delete, func() bool { return true }); err != nil {
			return err
		}
	} else {
		for _, kind := range [...]byte{store.KindIID, store.KindIIDOrder, store.KindIIDAge, store.KindProducer} {
			lo := append(append([]byte(nil), h.Prefix...), kind)
			if err := tx.Batch.DeleteRange(lo, keyspace.After(lo)); err != nil {
				return fmt.Errorf("clear idempotent IDs of %q: %w", h.Name, err)
			}
		}
	}
	tx.NoteItems(h, protocol.SectionTokens, streamid.ID{}, streamid.Max)
	m.PIDs, m.IIDs, m.OldestSeq, m.NewestMS = 0, 0, m.NextSeq, 0
	tx.Dirty(h)
	return nil
}

// countMax is the largest number of expired idempotent IDs that liveIIDs counts. If a stream
// has more of them, and others that have not expired, the rest counts as live.
const countMax = 10_000

// liveIIDs returns the number of producers and of idempotent IDs that have not expired. A
// stream that no XADD reaches keeps the records of expired ones, but nobody sees them.
func liveIIDs(tx *store.Tx, h *store.Head) (pids, iids uint64, err error) {
	m := &h.IDMP
	if m.IIDs == 0 || m.Expired(int64(m.NewestMS), tx.NowMS) {
		return 0, 0, nil
	}
	gone := make(map[store.IDMPKey]uint64) // number of expired IDs by producer
	pids, iids = m.PIDs, m.IIDs
	err = tx.Scan(h.IIDAgeKey(m.OldestSeq), h.IIDAgeKey(m.NextSeq), func(_, value []byte) (bool, error) {
		recordedMS, pid, _, err := store.DecodeIIDAge(h, value)
		if err != nil || !m.Expired(recordedMS, tx.NowMS) {
			return false, err
		}
		gone[pid]++
		iids--
		return m.IIDs-iids < countMax, tx.Step(1)
	})
	for pid, n := range gone {
		if err != nil {
			break
		}
		var p store.Producer
		if p, err = LoadProducer(tx, h, pid); err == nil && p.Count == n {
			pids--
		}
	}
	return pids, iids, err
}
