package store

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/streamid"
)

// Upload is an upload that is under way.
//
//	+----------------+-------------------------------------------------------------------------+
//	| object         | only if n is not 0: from, to, deleted.from, deleted.to: short IDs       |
//	| n uvarint, n B | rewrite u8                                                              |
//	+----------------+-------------------------------------------------------------------------+
type Upload struct {
	Object   string      // empty: there is none
	From, To streamid.ID // bound its entries, both included
	Deleted  Span        // bounds those that were deleted since it began; 0-0: none was
	Rewrite  bool        // whether it replaces the segment that ends with To
}

// NoteDeleted widens u.Deleted for the hot entry id.
func (u *Upload) NoteDeleted(id streamid.ID) {
	switch d := &u.Deleted; {
	case u.To.Less(id):
	case d.To.IsZero():
		*d = Span{id, id}
	default:
		*d = Span{streamid.Lesser(d.From, id), streamid.Greater(d.To, id)}
	}
}

// WantUpload asks the leader to begin an upload of h.
func (tx *Tx) WantUpload(h *Head) error {
	if h.Tier == nil {
		h.Tier = new(TierHead)
	}
	if h.Tier.Wanted {
		return nil
	}
	h.Tier.Wanted = true
	tx.State.Sys.Tiered, tx.State.Sys.Dirty = true, true
	return tx.NoteTier(h)
}

// UploadKey returns the key of the record of the upload that is under way for h.
func (tx *Tx) UploadKey(h *Head) []byte { return SegmentKey(tx.Home(h.Name), h.Number, streamid.ID{}) }

// EndUpload forgets the upload of h, and returns its record. The caller calls NoteTier.
func (tx *Tx) EndUpload(h *Head) (cold.Segment, error) {
	key := tx.UploadKey(h)
	h.Tier.Upload = Upload{}
	value, _, err := tx.KV.Get(key)
	if err != nil {
		return cold.Segment{}, fmt.Errorf("read the upload of %q: %w", h.Name, err)
	}
	s, err := DecodeSegment(key, value)
	return s, keyspace.FirstError(err, tx.Batch.Delete(key))
}

// AbandonUpload puts the object of the upload of h, if there is one, on the garbage list. The caller calls NoteTier.
func (tx *Tx) AbandonUpload(h *Head) error {
	if h.Tier.Upload.Object == "" {
		return nil
	}
	s, err := tx.EndUpload(h)
	if err != nil {
		return err
	}
	h.Tier.Wanted = true
	return tx.putGarbageNow(h, &s)
}

// NoteTier stores a change of h.Tier that may matter to the leader. h.Tier is nil afterwards if nothing is left in it.
func (tx *Tx) NoteTier(h *Head) error {
	tx.QueueFlush(&h.Key)
	err := tx.PutHint(h)
	if *h.Tier == (TierHead{}) {
		h.Tier = nil
	}
	return err
}

func (tx *Tx) hintKey(name []byte) []byte {
	return append(kv.SystemKey(tx.Home(name), kv.SystemTierHint), name...)
}

// Hint returns the value of the hint of t, or nil if it needs none.
func (t *TierHead) Hint() []byte {
	switch {
	case t.Wanted || t.Upload.Object != "":
		return []byte{0}
	case t.DeletedMS != 0:
		return binary.AppendUvarint(nil, uint64(t.DeletedMS))
	}
	return nil
}

// PutHint writes or deletes the hint of h.
func (tx *Tx) PutHint(h *Head) (err error) {
	if h.Tier == nil {
		return nil
	}
	if value := h.Tier.Hint(); value != nil {
		err = tx.Batch.Set(tx.hintKey(h.Name), value)
	} else {
		err = tx.Batch.Delete(tx.hintKey(h.Name))
	}
	if err != nil {
		return fmt.Errorf("write the hint of %q: %w", h.Name, err)
	}
	return nil
}

// DropHint deletes the hint of h, which loses its name.
func (tx *Tx) DropHint(h *Head) error {
	if h.Tier == nil || h.Tier.Hint() == nil {
		return nil
	}
	return tx.Batch.Delete(tx.hintKey(h.Name))
}
