package store

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/txn"
	"millrace/stream/streamid"
)

// The manifest of a stream has a cold.Segment for each of its objects. The keys are system keys of the stream's section, so
// that they outlive DEL and FLUSHALL, which remove the records of a value at once; see tier/garbage.go.
//
//	+------+--------+-----+-----------------+---------------------+
//	| slot | 0xFFFF | 'M' | TierHead.Number | last ID of segment  |
//	| u16  | u16    |     | u64             | ms u64, seq u64     |
//	+------+--------+-----+-----------------+---------------------+
//
// An upload that is under way has such a record too, without rows, under Head.Number and 0-0.

// MaxPassedSegments bounds the segments that one command puts on the garbage list. _TIERBEGIN goes on with the rest.
const MaxPassedSegments = 16

// SegmentKey returns the key of the segment that ends with last, in the manifest with this number.
func SegmentKey(home uint16, number uint64, last streamid.ID) []byte {
	return last.AppendBytes(binary.BigEndian.AppendUint64(kv.SystemKey(home, kv.SystemSegment), number))
}

func (tx *Tx) segmentKey(h *Head, last streamid.ID) []byte {
	return SegmentKey(tx.Home(h.Name), h.Tier.Number, last)
}

// DecodeSegment reads a record of a manifest. key serves only for the text of an error.
func DecodeSegment(key, value []byte) (cold.Segment, error) {
	s, err := cold.DecodeSegment(value)
	if err != nil {
		return s, fmt.Errorf("stream: %s: %w", PrintKey(key), err)
	}
	return s, nil
}

// LastOf returns the ID in the key of a segment with rows.
func LastOf(s *cold.Segment) streamid.ID { return s.Rows[len(s.Rows)-1].Last }

// SegmentFrom returns the first segment of h that ends at id or later. It has no rows if there is none.
func (tx *Tx) SegmentFrom(h *Head, id streamid.ID) (s cold.Segment, err error) {
	if h.Tier.Last.Less(id) {
		return s, nil
	}
	err = tx.Scan(tx.segmentKey(h, streamid.Greater(id, h.Tier.From)), append(tx.segmentKey(h, h.Tier.Last), 0), func(key, value []byte) (_ bool, err error) {
		s, err = DecodeSegment(key, value)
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
	found, err := tx.HasKeys(tx.segmentKey(h, h.Tier.From), append(tx.segmentKey(h, h.Tier.Last), 0))
	if err == nil && !found && h.Tier.Segments > 0 {
		err = fmt.Errorf("stream: %q counts %d segments and has none", h.Name, h.Tier.Segments)
	}
	return err
}

// segmentBefore returns the last segment of h that ends before id. It has no rows if there is none.
func (tx *Tx) segmentBefore(h *Head, id streamid.ID) (s cold.Segment, err error) {
	if !h.Tier.From.Less(id) {
		return s, nil
	}
	it, err := tx.KV.Iter(tx.segmentKey(h, h.Tier.From), tx.segmentKey(h, id))
	if err != nil {
		return s, err
	}
	if it.Last() {
		s, err = DecodeSegment(it.Key(), it.Value())
	}
	return s, keyspace.FirstError(it.Error(), err, it.Close())
}

// PutSegment adds a segment to the manifest of h.
func (tx *Tx) PutSegment(h *Head, s *cold.Segment) error {
	h.Tier.Segments++
	return tx.Batch.Set(tx.segmentKey(h, LastOf(s)), s.Append(nil))
}

// DropSegment moves a segment of h to the garbage list, and deletes the gaps of its blocks.
func (tx *Tx) DropSegment(h *Head, s *cold.Segment) error {
	h.Tier.Segments--
	err := keyspace.FirstError(tx.Batch.Delete(tx.segmentKey(h, LastOf(s))), tx.putGarbageNow(h, s))
	if err != nil || h.Tier.DeletedMS == 0 {
		return err
	}
	return keyspace.FirstError(tx.storeGaps(), tx.DeleteEach(h.IDSpan(KindGaps, s.Rows[0].First, LastOf(s))))
}

// DropPassedSegments drops the segments of h that end before Head.First, which is exact.
func (tx *Tx) DropPassedSegments(h *Head) error {
	t := h.Tier
	if t.Entries == 0 {
		return tx.ReleaseCold(h)
	}
	for n := 0; t.FirstEnd.Less(h.First); n++ {
		if n == MaxPassedSegments {
			return tx.WantUpload(h)
		}
		s, err := tx.SegmentFrom(h, t.From)
		if err == nil && len(s.Rows) == 0 {
			err = fmt.Errorf("stream: %q counts %d cold entries and has no segment", h.Name, t.Entries)
		}
		if err != nil {
			return err
		}
		tx.QueueFlush(&h.Key)
		if t.FirstEnd = LastOf(&s); t.FirstEnd.Less(h.First) {
			t.From = streamid.Following(t.FirstEnd)
			if err := tx.DropSegment(h, &s); err != nil {
				return err
			}
		}
	}
	return nil
}

// ReleaseCold gives up the whole manifest of h, which has no live cold entries or is being removed. _TIERSWEEP
// moves the segments to the garbage list.
func (tx *Tx) ReleaseCold(h *Head) (err error) {
	t := h.Tier
	if t.Upload.Rewrite {
		err = tx.AbandonUpload(h)
	}
	if t.DeletedMS != 0 {
		err = keyspace.FirstError(err, tx.storeGaps(), tx.Batch.DeleteRange(h.IDSpan(KindGaps, t.From, t.Last)))
	}
	err = keyspace.FirstError(err, tx.PutOrphans(tx.Home(h.Name), t.Number, t.Number))
	*t = TierHead{Wanted: t.Wanted, Draining: t.Draining, Upload: t.Upload}
	return keyspace.FirstError(err, tx.NoteTier(h))
}

// PutGarbage puts a segment or an upload on the garbage list. An upload counts as in use since its beginning, because this
// cluster may be restored from one that went on to commit it.
func (tx *Tx) PutGarbage(home uint16, s *cold.Segment, diedMS int64) error {
	key := append(binary.BigEndian.AppendUint64(kv.SystemKey(home, kv.SystemGarbage), uint64(diedMS)), s.Object...)
	return tx.Batch.Set(key, binary.AppendUvarint(binary.AppendUvarint(nil, uint64(s.BornMS)), uint64(s.Size())))
}

// Orphans names manifests that belong to no stream any more. tier/garbage.go draws its record, and those of the garbage list.
type Orphans struct {
	Home   uint16
	Number uint64
	DiedMS int64
	From   []byte
}

// Key returns the key of the record of o.
func (o *Orphans) Key() []byte {
	return binary.BigEndian.AppendUint64(kv.SystemKey(o.Home, kv.SystemOrphans), o.Number)
}

// Value returns the value of that record.
func (o *Orphans) Value() []byte {
	return append(binary.AppendUvarint(nil, uint64(o.DiedMS)), o.From...)
}

// putGarbageNow is PutGarbage for an object of h that dies with this call.
func (tx *Tx) putGarbageNow(h *Head, s *cold.Segment) error {
	diedMS, err := txn.CutTime(&tx.Tx)
	if err != nil {
		return err
	}
	return tx.PutGarbage(tx.Home(h.Name), s, diedMS)
}

// PutOrphans gives up the manifests of a section with the numbers from first to last.
func (tx *Tx) PutOrphans(home uint16, first, last uint64) error {
	diedMS, err := txn.CutTime(&tx.Tx)
	if err != nil {
		return err
	}
	o := Orphans{home, last, diedMS, SegmentKey(home, first, streamid.ID{})}
	return tx.Batch.Set(o.Key(), o.Value())
}
