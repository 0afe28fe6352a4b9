package partitions

import (
	"math"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/dump"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// An import builds each partition as a draft: an ordinary stream in the slot of the partition, under a name of its own. When all
// drafts are whole, one change turns them into a partitioned stream (restore.go). So no client sees half a stream.
//
// A draft of any size arrives in numbered pieces. Each is a payload of RESTORE, and adds its contents to the draft. The first one
// also sets the counters. The fence of the draft is the number of its last piece, so that a piece may be repeated, none can be
// missing, and a plain XADD is refused.
//
// A draft does nothing by itself: its limits are off, and it has no duties. Otherwise a delayed entry that is overdue would get
// an ID of the wrong partition. It has a deadline, so the drafts of an import that has died do not stay.

// _XLOAD draft number payload: adds a piece to a draft. It does nothing if that is the last piece that the draft has; for a missing
// draft, that is piece 0.
var xload = keyspace.Command{
	Name: "_xload", Arity: 4, Flags: command.Write | command.DenyOOM | command.Internal, Group: "stream", Level: level.PartitionedImports,
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Summary: "Adds a piece to the draft of a partition.",
	Work:    keyspace.Work{Fixed: 50 + 4*keyspace.MaxRestoreRecords},
	Run:     store.WithTx(runXLoad),
}

var (
	errDraftLevel = resp.Err("TRYAGAIN The shard has yet to reach feature level 4. The command was not done.")
	errDraftName  = resp.Err("ERR the key is no draft of a partition")
	errPieceOrder = resp.Err("ERR the draft lacks the piece before this one; it may have expired")
	errPieceFit   = resp.Err("ERR the piece contradicts its partition, or an earlier piece")
)

func runXLoad(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	if tx.Level < level.PartitionedImports {
		return errDraftLevel, nil
	}
	name := argv[1]
	p, named := protocol.ParseDraftName(name)
	if p == protocol.WholeStream && tx.Level < level.StreamsLoadInPieces {
		named = false
	}
	number, ok := keyspace.ParseUnsigned(argv[2])
	h, refusal, err := tx.Stream(name)
	if refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	var loaded uint64
	if h != nil {
		loaded = h.Fence
	}
	switch {
	case !ok || number > math.MaxInt32:
		return command.ErrNotInteger, nil
	case !named || h != nil && !h.IsDraft():
		return errDraftName, nil
	case number == loaded:
		return resp.OK, nil
	case number != loaded+1:
		return errPieceOrder, nil
	}
	v, errDecode := rdb.Decode(argv[3], keyspace.DumpBudget(name))
	if err := tx.StepWrite(max(v.Memory, len(argv[3]))); err != nil {
		return resp.Value{}, err
	}
	s := v.Stream
	if errDecode != nil || s == nil || groups.LacksLevelFor(tx, s) {
		return keyspace.ErrRestoreFormat, nil
	}
	if refusal, err := dump.CheckRestored(s), tx.Step(dump.FiltersCost(s)); refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	fits := CanHaveAssigned(s, p)
	if fits && h != nil {
		fits, err = continuesDraft(tx, h, s)
	}
	if !fits || err != nil {
		return errPieceFit, err
	}
	if h == nil {
		h, err = createDraft(tx, name, s)
	} else {
		err = addPiece(tx, h, s)
	}
	if err != nil {
		return resp.Value{}, err
	}
	h.Fence, h.Draft = number, true
	tx.Modify(&h.Key)
	if err := dump.RestorePolicy(tx, h, store.AllOff); err != nil {
		return resp.Value{}, err
	}
	dump.SetCounts(tx, h, s.Counts)
	return resp.OK, tx.SetDeadline(&h.Key, tx.NowMS+protocol.DraftLifeMS)
}

// CanHaveAssigned reports whether partition p can have assigned the IDs and tickets in s. An origin may have any:
// only its definition has the cut, so the import checks them.
func CanHaveAssigned(s *rdb.Stream, p int) bool {
	if p == protocol.WholeStream {
		return len(s.Compact) == 0
	}
	if p == partition.OriginNumber {
		repeats := func(e rdb.Scheduled) bool {
			one, _ := protocol.DecodeScheduled(e.Record) // dump.CheckRestored has decoded it
			return one.Repeats()
		}
		return s.Last.MS <= math.MaxInt64 && len(s.Compact) == 0 && !slices.ContainsFunc(s.Scheduled, repeats)
	}
	foreign := func(e rdb.Entry) bool { return partition.OfSeq(e.ID.Seq) != p || e.ID.Seq >= partition.MaxSeq }
	return s.Last.MS <= math.MaxInt64 && len(s.Compact) == 0 &&
		!slices.ContainsFunc(s.Chunks, func(c rdb.Chunk) bool { return slices.ContainsFunc(c.Entries, foreign) }) &&
		!slices.ContainsFunc(s.Scheduled, func(e rdb.Scheduled) bool { return partition.OfSeq(e.Ticket.Seq) != p })
}

// createDraft creates a draft from its first piece.
func createDraft(tx *store.Tx, name []byte, s *rdb.Stream) (*store.Head, error) {
	if err := dump.RestoreStream(tx, name, s, 0); err != nil {
		return nil, err
	}
	return tx.LoadHead(name)
}

// continuesDraft reports whether the draft h and a piece together are a stream that commands could have made.
func continuesDraft(tx *store.Tx, h *store.Head, s *rdb.Stream) (fits bool, err error) {
	fits = s.Last == h.Last && s.Tickets == h.Sched.Last && len(s.Groups) <= 1
	if len(s.Chunks) > 0 {
		first := s.Chunks[0].ID
		fits = fits && h.GroupCount == 0 && h.Length+s.Length <= h.Added && h.Length > 0 == (h.Chunks > 0) && h.Tail.Last.Less(first)
	}
	lacks := func(key []byte) {
		_, has, errGet := tx.KV.Get(key)
		fits, err = fits && !has, keyspace.FirstError(err, errGet)
	}
	repeating := h.Sched.Repeating
	for _, e := range s.Scheduled {
		lacks(tx.IDKey(h, store.KindScheduled, e.Ticket))
		if one, _ := protocol.DecodeScheduled(e.Record); one.Repeats() { // dump.CheckRestored has decoded it
			lacks(h.NamedKey(store.KindRepeating, one.Name))
			repeating++
		}
	}
	for i := 0; s.IDMP != nil && i < len(s.IDMP.Producers); i++ {
		p := &s.IDMP.Producers[i]
		have, errProducer := entries.LoadProducer(tx, h, store.IDMPKeyOf(p.Name))
		fits = fits && s.IDMP.MaxSize == h.IDMP.MaxSize && have.Count+uint64(len(p.IIDs)) <= h.IDMP.MaxSize
		err = keyspace.FirstError(err, errProducer)
		for _, iid := range p.IIDs {
			lacks(h.IIDKey(store.IDMPKeyOf(p.Name), store.IDMPKeyOf(iid.Text)))
		}
	}
	if fits = fits && repeating <= entries.MaxRepeating; !fits || err != nil || len(s.Groups) == 0 {
		return fits, err
	}
	return continuesGroup(tx, h, &s.Groups[0])
}

// continuesGroup is continuesDraft for the group in a piece. The parked entries of a group must come last, in the order of their IDs.
func continuesGroup(tx *store.Tx, h *store.Head, from *rdb.Group) (bool, error) {
	g, err := tx.Group(h, from.Name)
	if g == nil || err != nil {
		return h.GroupCount < protocol.MaxPartitionedGroups || protocol.IsStreamDraftName(h.Name) && h.GroupCount < store.MaxGroups, err
	}
	if g.Delivered != from.Delivered || g.Ordered() != (from.Order != nil) || g.Fair() != (dump.LimitsOf(from).KeyPending != 0) {
		return false, nil
	}
	var ids []streamid.ID
	for _, p := range from.Pending {
		ids = append(ids, p.ID)
	}
	if o := from.Order; o != nil {
		b, err := tx.BusyKeys(h, g)
		if err != nil || b.Parked > 0 && (len(ids) > 0 || len(o.Parked) > 0 && !b.Last.Less(o.Parked[0])) {
			return false, err
		}
		exclusive := o.Keys // the keys that no other pending entry may have
		if g.Fair() && tx.Level >= level.StreamsLoadInPieces {
			exclusive = nil
		}
		for hash := range slices.Chunk(exclusive, streamid.Size) {
			if k, err := b.Find(store.KeyHash(hash)); k != nil || err != nil {
				return false, err
			}
		}
		ids = append(ids, o.Parked...)
	}
	for _, id := range ids {
		if _, pending, err := tx.GetPending(h, g, id); pending || err != nil {
			return false, err
		}
	}
	return true, nil
}

// addPiece adds a piece that continuesDraft has accepted.
func addPiece(tx *store.Tx, h *store.Head, s *rdb.Stream) (err error) {
	ends := dump.EndsOf(s)
	for i := 0; i < len(s.Chunks) && err == nil; i++ {
		err = dump.RestoreTail(tx, h, &s.Chunks[i], ends)
	}
	h.Length += s.Length
	if err == nil && len(s.Groups) > 0 {
		err = dump.AddToGroup(tx, h, &s.Groups[0])
	}
	if err == nil && s.IDMP != nil && len(s.IDMP.Producers) > 0 {
		err = dump.RestoreIDMP(tx, h, s.IDMP)
	}
	if err != nil {
		return err
	}
	return dump.RestoreQueue(tx, h, s)
}
