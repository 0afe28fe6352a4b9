package tier

import (
	"millrace/internal/base/level"
	"millrace/internal/base/mutant"
	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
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
	Name: "_tierbegin", Arity: 4, Flags: command.Write | command.Internal, Group: "server",
	Summary: "Begins to move entries of a stream to the bucket.",
	Work:    keyspace.Work{Fixed: keyspace.ValueWork.Fixed + maxUploadChunks + store.MaxPassedSegments*(10+2*cold.SegmentBlocks)},
	Run:     store.WithTx(runTierBegin),
}

func runTierBegin(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	graceMS, ok := command.ParseInt(argv[3])
	if !ok || len(argv[2]) == 0 || len(argv[2]) > cold.MaxObjectLen || tx.Level < level.Tiering {
		return command.ErrSyntax, nil
	}
	h, err := tieredStream(tx, argv[1])
	if h == nil {
		return resp.Null(), err
	}
	t, object := h.Tier, string(argv[2])
	if u := &t.Upload; u.Object == object { // the command is repeated
		return uploadReply(u), nil
	}
	err = tx.AbandonUpload(h)
	if t.Wanted = false; err == nil && h.HasCold() {
		err = tx.DropPassedSegments(h)
	}
	if err == nil {
		t.Upload, err = nextUpload(tx, h, graceMS)
	}
	if err != nil {
		return resp.Value{}, err
	}
	tx.Dirty(h)
	if t.Upload.To.IsZero() {
		return resp.Null(), tx.NoteTier(h)
	}
	t.Upload.Object = object
	if mutant.DroppedBeforeCommit && !t.Upload.Rewrite {
		if err := dropLocal(tx, h, t.Upload.To); err != nil {
			return resp.Value{}, err
		}
	}
	pending := cold.Segment{Object: object, BornMS: tx.NowMS}
	return uploadReply(&t.Upload), keyspace.FirstError(tx.Batch.Set(tx.UploadKey(h), pending.Append(nil)), tx.NoteTier(h))
}

// nextUpload returns the range of the next upload of h, without an object. It is zero if there is nothing to do.
func nextUpload(tx *store.Tx, h *store.Head, graceMS int64) (u store.Upload, err error) {
	t := h.Tier
	if h.Length > t.Entries && h.Measured() {
		e, err := excessOf(tx, h, t.Draining)
		if err != nil {
			return u, err
		}
		if u.To, err = uploadEnd(tx, h, e); err != nil || !u.To.IsZero() {
			u.From = h.HotFrom()
			return u, err
		}
	}
	t.Draining = false
	if t.DeletedMS == 0 || tx.NowMS-t.DeletedMS < graceMS {
		return store.Upload{}, nil
	}
	return nextRewrite(tx, h)
}

// uploadEnd returns the last ID of an upload that takes the excess e of h, or as much of it as one segment holds. It is 0-0 if
// there is none.
func uploadEnd(tx *store.Tx, h *store.Head, e excess) (to streamid.ID, err error) {
	if e.bytes == 0 && !h.HotFrom().Less(e.before) {
		return streamid.ID{}, nil
	}
	h.Tier.Draining = false
	bytes, chunks := uint64(0), 0
	err = eachHotChunk(tx, h, func(c *store.Chunk) bool {
		switch {
		case bytes >= e.bytes && !c.First.Less(e.before):
			return false
		case bytes >= cold.SegmentBytes || chunks == maxUploadChunks:
			h.Tier.Draining = true
			return false
		case bytes >= e.bytes && !c.Last.Less(e.before):
			to, _ = e.before.Pred() // no error, because c.First is less
			return false
		}
		to, bytes, chunks = c.Last, bytes+c.Size(), chunks+1
		return true
	})
	if err != nil || to.IsZero() {
		return streamid.ID{}, err
	}
	// An upload without entries would change nothing, and so be repeated for ever.
	it, err := tx.EntryIter(h, h.HotFrom(), to)
	if err != nil {
		return streamid.ID{}, err
	}
	if !it.First() {
		to = streamid.ID{}
	}
	return to, keyspace.FirstError(it.Close(), tx.Step(chunks))
}

// eachHotChunk calls f on the chunks of h that are not cold, in order, until f returns false. h has hot entries.
func eachHotChunk(tx *store.Tx, h *store.Head, f func(c *store.Chunk) bool) error {
	front, err := tx.FrontChunk(h)
	if err != nil {
		return err
	}
	from, more := front.First, true
	if h.HasCold() {
		from = streamid.Following(h.Tier.Last)
	}
	if from.Less(h.Tail.First) {
		lo, hi := h.IDSpan(store.KindChunk, from, h.Tail.First)
		err = tx.Scan(lo, hi[:len(hi)-1], func(key, value []byte) (bool, error) {
			c, err := store.DecodeChunk(store.IDOfKey(key), value)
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

// _TIERREAD name object from: a page of an upload; see cold.ReadCommand.
var tierRead = keyspace.Command{
	Name: "_tierread", Arity: 4, Flags: command.ReadOnly | command.Internal, Group: "server",
	Summary: "Reads the next blocks of an upload.",
	Run:     store.WithTx(runTierRead),
}

func runTierRead(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	from, ok := protocol.ParseID(argv[3], 0)
	if !ok {
		return protocol.ErrInvalidID, nil
	}
	h, err := tieredStream(tx, argv[1])
	if h == nil || len(argv[2]) == 0 || h.Tier.Upload.Object != string(argv[2]) {
		return resp.Null(), err
	}
	u := &h.Tier.Upload
	read := uploadPage
	if u.Rewrite {
		read = rewritePage
	}
	page, err := read(tx, h, streamid.Greater(from, u.From), u.To)
	return page.Reply(), err
}

// uploadPage returns the first blocks of the hot entries from from to to.
func uploadPage(tx *store.Tx, h *store.Head, from, to streamid.ID) (page cold.Page, err error) {
	var b cold.Builder
	bytes := 0
	err = tx.WalkEntries(h, from, to, false, func(id streamid.ID, raw []byte) (bool, error) {
		if !b.Fits(len(raw)) {
			page.Blocks = append(page.Blocks, b.Finish())
			if len(page.Blocks) == uploadPageBlocks || bytes >= uploadPageBlocks*cold.BlockBytes {
				page.Next = id
				return false, nil
			}
		}
		b.Add(id, raw)
		bytes += len(raw)
		return true, nil
	})
	if b.Len() > 0 {
		page.Blocks = append(page.Blocks, b.Finish())
	}
	return page, err
}

// tieredStream returns the stream at name if it belongs to the shard and has a store.TierHead, and otherwise nil.
func tieredStream(tx *store.Tx, name []byte) (*store.Head, error) {
	if slot := kv.Slot(name); slot < tx.FirstSlot || slot > tx.LastSlot || len(name) > keyspace.MaxKeyLen {
		return nil, nil
	}
	h, _, err := tx.Stream(name)
	if err != nil || h == nil || h.Tier == nil {
		return nil, err
	}
	return h, nil
}

// uploadReply describes an upload for the leader.
func uploadReply(u *store.Upload) resp.Value {
	return (&cold.Upload{From: u.From, To: u.To, Rewrite: u.Rewrite}).Reply()
}
