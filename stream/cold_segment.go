package streams

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
)

// The manifest of a stream has a cold.Segment for each of its objects. The keys are system keys of the stream's section, so
// that they outlive DEL and FLUSHALL, which remove the records of a value at once; see cold_garbage.go.
//
//	+------+--------+-----+-----------------+---------------------+
//	| slot | 0xFFFF | 'M' | tierHead.number | last ID of segment  |
//	| u16  | u16    |     | u64             | ms u64, seq u64     |
//	+------+--------+-----+-----------------+---------------------+
//
// An upload that is under way has such a record too, without rows, under Head.Number and 0-0.

// maxPassedSegments bounds the segments that one command puts on the garbage list. _TIERBEGIN goes on with the rest.
const maxPassedSegments = 16

func segmentKey(home uint16, number uint64, last ID) []byte {
	return last.appendBytes(binary.BigEndian.AppendUint64(kv.SystemKey(home, kv.SystemSegment), number))
}

func (tx *Tx) segmentKey(h *Head, last ID) []byte {
	return segmentKey(tx.Home(h.Name), h.tier.number, last)
}

func (tx *Tx) uploadKey(h *Head) []byte { return segmentKey(tx.Home(h.Name), h.Number, ID{}) }

func decodeSegment(key, value []byte) (cold.Segment, error) {
	s, err := cold.DecodeSegment(value)
	if err != nil {
		return s, fmt.Errorf("stream: %s: %w", printKey(key), err)
	}
	return s, nil
}

// lastOf returns the ID in the key of a segment with rows.
func lastOf(s *cold.Segment) ID { return ID(s.Rows[len(s.Rows)-1].Last) }

// segmentFrom returns the first segment of h that ends at id or later. It has no rows if there is none.
func (tx *Tx) segmentFrom(h *Head, id ID) (s cold.Segment, err error) {
	if h.tier.last.Less(id) {
		return s, nil
	}
	err = tx.Scan(tx.segmentKey(h, maxID(id, h.tier.from)), append(tx.segmentKey(h, h.tier.last), 0), func(key, value []byte) (_ bool, err error) {
		s, err = decodeSegment(key, value)
		return false, err
	})
	if err == nil && len(s.Rows) == 0 {
		err = tx.checkManifest(h)
	}
	return s, err
}

// checkManifest returns an error if h counts segments and has no record of one. A reader would otherwise take that for the
// end of the cold entries, for example if it looks in the wrong section.
func (tx *Tx) checkManifest(h *Head) error {
	found, err := tx.HasKeys(tx.segmentKey(h, h.tier.from), append(tx.segmentKey(h, h.tier.last), 0))
	if err == nil && !found && h.tier.segments > 0 {
		err = fmt.Errorf("stream: %q counts %d segments and has none", h.Name, h.tier.segments)
	}
	return err
}

// segmentBefore returns the last segment of h that ends before id. It has no rows if there is none.
func (tx *Tx) segmentBefore(h *Head, id ID) (s cold.Segment, err error) {
	if !h.tier.from.Less(id) {
		return s, nil
	}
	it, err := tx.KV.Iter(tx.segmentKey(h, h.tier.from), tx.segmentKey(h, id))
	if err != nil {
		return s, err
	}
	if it.Last() {
		s, err = decodeSegment(it.Key(), it.Value())
	}
	return s, keyspace.FirstError(it.Error(), err, it.Close())
}

// putSegment adds a segment to the manifest of h.
func (tx *Tx) putSegment(h *Head, s *cold.Segment) error {
	h.tier.segments++
	return tx.Batch.Set(tx.segmentKey(h, lastOf(s)), s.Append(nil))
}

// dropSegment moves a segment of h to the garbage list, and deletes the gaps of its blocks.
func (tx *Tx) dropSegment(h *Head, s *cold.Segment) error {
	h.tier.segments--
	err := keyspace.FirstError(tx.Batch.Delete(tx.segmentKey(h, lastOf(s))), tx.putGarbageNow(h, s))
	if err != nil || h.tier.deletedMS == 0 {
		return err
	}
	return keyspace.FirstError(tx.storeGaps(), tx.DeleteEach(h.idSpan(kindGaps, ID(s.Rows[0].First), lastOf(s))))
}

// dropPassedSegments drops the segments of h that end before Head.First, which is exact.
func (tx *Tx) dropPassedSegments(h *Head) error {
	t := h.tier
	if t.entries == 0 {
		return tx.releaseCold(h)
	}
	for n := 0; t.firstEnd.Less(h.First); n++ {
		if n == maxPassedSegments {
			return tx.wantUpload(h)
		}
		s, err := tx.segmentFrom(h, t.from)
		if err == nil && len(s.Rows) == 0 {
			err = fmt.Errorf("stream: %q counts %d cold entries and has no segment", h.Name, t.entries)
		}
		if err != nil {
			return err
		}
		tx.QueueFlush(&h.Key)
		if t.firstEnd = lastOf(&s); t.firstEnd.Less(h.First) {
			t.from = following(t.firstEnd)
			if err := tx.dropSegment(h, &s); err != nil {
				return err
			}
		}
	}
	return nil
}

// releaseCold gives up the whole manifest of h, which has no live cold entries or is being removed. _TIERSWEEP
// moves the segments to the garbage list.
func (tx *Tx) releaseCold(h *Head) (err error) {
	t := h.tier
	if t.upload.rewrite {
		err = tx.abandonUpload(h)
	}
	if t.deletedMS != 0 {
		err = keyspace.FirstError(err, tx.storeGaps(), tx.Batch.DeleteRange(h.idSpan(kindGaps, t.from, t.last)))
	}
	err = keyspace.FirstError(err, tx.putOrphans(tx.Home(h.Name), t.number, t.number))
	*t = tierHead{wanted: t.wanted, draining: t.draining, upload: t.upload}
	return keyspace.FirstError(err, tx.noteTier(h))
}

// removeTier gives up the manifest and the upload of h, which is being removed.
func (tx *Tx) removeTier(h *Head) error {
	if h.tier == nil {
		return nil
	}
	if err := tx.abandonUpload(h); err != nil {
		return err
	}
	h.tier.wanted, h.tier.draining = false, false
	if h.hasCold() {
		return tx.releaseCold(h)
	}
	return tx.noteTier(h)
}
