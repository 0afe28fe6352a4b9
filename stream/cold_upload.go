package streams

import (
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/base/mutant"
	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// The entries of an upload stay ordinary entries until its commit. Commands may trim or delete them meanwhile, and the
// commit finds out which. Only an XSETID into the range ends the upload.

const (
	// maxUploadChunks bounds the chunks of an upload, which its commit replaces.
	maxUploadChunks = 1 << 15
	// uploadPageBlocks is the number of blocks in a reply of _TIERREAD.
	uploadPageBlocks = 4
)

// _TIERBEGIN name object graceMS: begins the next upload of a stream; see cold.BeginCommand.
var tierBegin = keyspace.Command{
	Command: command.Command{
		Name: "_tierbegin", Arity: 4, Flags: command.Write | command.Internal, Group: "server",
		Summary: "Begins to move entries of a stream to the bucket.",
	},
	Work: keyspace.Work{Fixed: keyspace.ValueWork.Fixed + maxUploadChunks + maxPassedSegments*(10+2*cold.SegmentBlocks)},
	Run:  withTx(runTierBegin),
}

// tieredStream returns the stream at name if it belongs to the shard and has a tierHead, and otherwise nil.
func (tx *Tx) tieredStream(name []byte) (*Head, error) {
	if slot := kv.Slot(name); slot < tx.FirstSlot || slot > tx.LastSlot || len(name) > keyspace.MaxKeyLen {
		return nil, nil
	}
	h, _, err := tx.stream(name)
	if err != nil || h == nil || h.tier == nil {
		return nil, err
	}
	return h, nil
}

func runTierBegin(tx *Tx, argv [][]byte) (resp.Value, error) {
	graceMS, ok := command.ParseInt(argv[3])
	if !ok || len(argv[2]) == 0 || len(argv[2]) > cold.MaxObjectLen || tx.Level < level.Three {
		return command.ErrSyntax, nil
	}
	h, err := tx.tieredStream(argv[1])
	if h == nil {
		return resp.Null(), err
	}
	t, object := h.tier, string(argv[2])
	if u := &t.upload; u.object == object { // the command is repeated
		return u.reply(), nil
	}
	err = tx.abandonUpload(h)
	if t.wanted = false; err == nil && h.hasCold() {
		err = tx.dropPassedSegments(h)
	}
	if err == nil {
		t.upload, err = tx.nextUpload(h, graceMS)
	}
	if err != nil {
		return resp.Value{}, err
	}
	tx.dirty(h)
	if t.upload.to.IsZero() {
		return resp.Null(), tx.noteTier(h)
	}
	t.upload.object = object
	if mutant.DroppedBeforeCommit && !t.upload.rewrite {
		if err := tx.dropLocal(h, t.upload.to); err != nil {
			return resp.Value{}, err
		}
	}
	pending := cold.Segment{Object: object, BornMS: tx.NowMS}
	return t.upload.reply(), keyspace.FirstError(tx.Batch.Set(tx.uploadKey(h), pending.Append(nil)), tx.noteTier(h))
}

func (u *upload) reply() resp.Value {
	return (&cold.Upload{From: cold.ID(u.from), To: cold.ID(u.to), Rewrite: u.rewrite}).Reply()
}

// measured reports whether the sizes of all chunks of h are counted.
func (h *Head) measured() bool { return h.policy != nil && h.policy.sizes.complete() }

// nextUpload returns the range of the next upload of h, without an object. It is zero if there is nothing to do.
func (tx *Tx) nextUpload(h *Head, graceMS int64) (u upload, err error) {
	t := h.tier
	if h.Length > t.entries && h.measured() {
		e, err := tx.excess(h, t.draining)
		if err != nil {
			return u, err
		}
		if u.to, err = tx.uploadEnd(h, e); err != nil || !u.to.IsZero() {
			u.from = h.hotFrom()
			return u, err
		}
	}
	t.draining = false
	if t.deletedMS == 0 || tx.NowMS-t.deletedMS < graceMS {
		return upload{}, nil
	}
	return tx.nextRewrite(h)
}

// uploadEnd returns the last ID of an upload that takes the excess e of h, or as much of it as one segment holds. It is 0-0 if
// there is none.
func (tx *Tx) uploadEnd(h *Head, e excess) (to ID, err error) {
	if e.bytes == 0 && !h.hotFrom().Less(e.before) {
		return ID{}, nil
	}
	h.tier.draining = false
	bytes, chunks := uint64(0), 0
	err = tx.eachHotChunk(h, func(c *chunk) bool {
		switch {
		case bytes >= e.bytes && !c.First.Less(e.before):
			return false
		case bytes >= cold.SegmentBytes || chunks == maxUploadChunks:
			h.tier.draining = true
			return false
		case bytes >= e.bytes && !c.Last.Less(e.before):
			to, _ = e.before.Pred() // no error, because c.First is less
			return false
		}
		to, bytes, chunks = c.Last, bytes+c.size(), chunks+1
		return true
	})
	if err != nil || to.IsZero() {
		return ID{}, err
	}
	// An upload without entries would change nothing, and so be repeated for ever.
	it, err := tx.entryIter(h, h.hotFrom(), to)
	if err != nil {
		return ID{}, err
	}
	if !it.first() {
		to = ID{}
	}
	return to, keyspace.FirstError(it.close(), tx.Step(chunks))
}

// eachHotChunk calls f on the chunks of h that are not cold, in order, until f returns false. h has hot entries.
func (tx *Tx) eachHotChunk(h *Head, f func(c *chunk) bool) error {
	front, err := tx.frontChunk(h)
	if err != nil {
		return err
	}
	from, more := front.First, true
	if h.hasCold() {
		from = following(h.tier.last)
	}
	if from.Less(h.Tail.First) {
		lo, hi := h.idSpan(kindChunk, from, h.Tail.First)
		err = tx.Scan(lo, hi[:len(hi)-1], func(key, value []byte) (bool, error) {
			c, err := decodeChunk(idOfKey(key), value)
			if c.First == front.First {
				c = front // its record may be old
			}
			more = err == nil && f(&c)
			return more, err
		})
	}
	if tail := h.Tail; err == nil && more {
		f(&tail)
	}
	return err
}

// endUpload forgets the upload of h, and returns its record. The caller calls noteTier.
func (tx *Tx) endUpload(h *Head) (cold.Segment, error) {
	key := tx.uploadKey(h)
	h.tier.upload = upload{}
	value, _, err := tx.KV.Get(key)
	if err != nil {
		return cold.Segment{}, fmt.Errorf("read the upload of %q: %w", h.Name, err)
	}
	s, err := decodeSegment(key, value)
	return s, keyspace.FirstError(err, tx.Batch.Delete(key))
}

// abandonUpload puts the object of the upload of h, if there is one, on the garbage list. The caller calls noteTier.
func (tx *Tx) abandonUpload(h *Head) error {
	if h.tier.upload.object == "" {
		return nil
	}
	s, err := tx.endUpload(h)
	if err != nil {
		return err
	}
	h.tier.wanted = true
	return tx.putGarbageNow(h, &s)
}

// cutUpload abandons the upload of h if its range goes beyond last, the new Head.Last. Otherwise new entries could get
// IDs within the range, and would be neither in the segment nor hot.
func (tx *Tx) cutUpload(h *Head, last ID) error {
	if !last.Less(h.coldPart().upload.to) {
		return nil
	}
	return keyspace.FirstError(tx.abandonUpload(h), tx.noteTier(h))
}

// noteDeleted widens u.deleted for the hot entry id.
func (u *upload) noteDeleted(id ID) {
	switch d := &u.deleted; {
	case u.to.Less(id):
	case d.to.IsZero():
		*d = span{id, id}
	default:
		*d = span{minID(d.from, id), maxID(d.to, id)}
	}
}

// _TIERREAD name object from: a page of an upload; see cold.ReadCommand.
var tierRead = keyspace.Command{
	Command: command.Command{
		Name: "_tierread", Arity: 4, Flags: command.ReadOnly | command.Internal, Group: "server",
		Summary: "Reads the next blocks of an upload.",
	},
	Run: withTx(runTierRead),
}

func runTierRead(tx *Tx, argv [][]byte) (resp.Value, error) {
	from, ok := parseID(argv[3], 0)
	if !ok {
		return errInvalidID, nil
	}
	h, err := tx.tieredStream(argv[1])
	if h == nil || len(argv[2]) == 0 || h.tier.upload.object != string(argv[2]) {
		return resp.Null(), err
	}
	u := &h.tier.upload
	read := (*Tx).uploadPage
	if u.rewrite {
		read = (*Tx).rewritePage
	}
	page, err := read(tx, h, maxID(from, u.from), u.to)
	return page.Reply(), err
}

// uploadPage returns the first blocks of the hot entries from from to to.
func (tx *Tx) uploadPage(h *Head, from, to ID) (page cold.Page, err error) {
	var b cold.Builder
	bytes := 0
	err = tx.walkEntries(h, from, to, false, func(id ID, raw []byte) (bool, error) {
		if !b.Fits(len(raw)) {
			page.Blocks = append(page.Blocks, b.Finish())
			if len(page.Blocks) == uploadPageBlocks || bytes >= uploadPageBlocks*cold.BlockBytes {
				page.Next = cold.ID(id)
				return false, nil
			}
		}
		b.Add(cold.ID(id), raw)
		bytes += len(raw)
		return true, nil
	})
	if b.Len() > 0 {
		page.Blocks = append(page.Blocks, b.Finish())
	}
	return page, err
}
