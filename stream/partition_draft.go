package streams

import (
	"bytes"
	"math"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/rdb"
)

// An import builds each partition as a draft: an ordinary stream in the slot of the partition, under a name of its own. When all
// drafts are whole, one change turns them into a partitioned stream (partition_restore.go). So no client sees half a stream.
//
// A draft of any size arrives in numbered pieces. Each is a payload of RESTORE, and adds its contents to the draft. The first one
// also sets the counters. The fence of the draft is the number of its last piece, so that a piece may be repeated, none can be
// missing, and a plain XADD is refused.
//
// A draft does nothing by itself: its limits are off, and it has no duties. Otherwise a delayed entry that is overdue would get
// an ID of the wrong partition. It has a deadline, so the drafts of an import that has died do not stay.

// DraftLifeMS is the time for which a draft outlives its last piece.
const DraftLifeMS = 3600_000

const (
	draftPrefix   = "millrace-import:draft:"
	maxDraftToken = 64
)

// DraftName returns the name of the draft of a partition. token tells imports apart, and must not have a "{".
func DraftName(token string, partitionName []byte) []byte {
	return append([]byte(draftPrefix+token), partitionName...)
}

// parseDraftName returns the number of the partition that a draft is to become, or wholeStream.
func parseDraftName(name []byte) (p int, ok bool) {
	if isStreamDraftName(name) {
		return wholeStream, true
	}
	tag := bytes.IndexByte(name, '{')
	if tag < 0 || !bytes.HasPrefix(name, []byte(draftPrefix)) {
		return 0, false
	}
	_, p, ok = partition.ParseName(name[tag:])
	return p, ok
}

// isDraft reports whether h, which may be nil or of another type, is a draft. A client can give a stream the name and the fence of one,
// but only _XLOAD sets the mark in its head.
func (h *Head) isDraft() bool {
	if h == nil || !h.draft || h.Fence == 0 {
		return false
	}
	_, named := parseDraftName(h.Name)
	return named && !h.usesBucket() && h.compaction.field == ""
}

// _XLOAD draft number payload: adds a piece to a draft. It does nothing if that is the last piece that the draft has; for a missing
// draft, that is piece 0.
var xload = keyspace.Command{
	Command: command.Command{
		Name: "_xload", Arity: 4, Flags: command.Write | command.DenyOOM | command.Internal, Group: "stream", Level: level.Four,
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Summary: "Adds a piece to the draft of a partition.",
	},
	Work: keyspace.Work{Fixed: 50 + 4*keyspace.MaxRestoreRecords},
	Run:  withTx(runXLoad),
}

var (
	errDraftLevel = resp.Err("TRYAGAIN The shard has yet to reach feature level 4. The command was not done.")
	errDraftName  = resp.Err("ERR the key is no draft of a partition")
	errPieceOrder = resp.Err("ERR the draft lacks the piece before this one; it may have expired")
	errPieceFit   = resp.Err("ERR the piece contradicts its partition, or an earlier piece")
)

func runXLoad(tx *Tx, argv [][]byte) (resp.Value, error) {
	if tx.Level < level.Four {
		return errDraftLevel, nil
	}
	name := argv[1]
	p, named := parseDraftName(name)
	if p == wholeStream && tx.Level < level.StreamsLoadInPieces {
		named = false
	}
	number, ok := keyspace.ParseUnsigned(argv[2])
	h, refusal, err := tx.stream(name)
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
	case !named || h != nil && !h.isDraft():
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
	if errDecode != nil || s == nil || tx.lacksLevelFor(s) {
		return keyspace.ErrRestoreFormat, nil
	}
	if refusal, err := checkRestoredStream(s), tx.Step(filtersCost(s)); refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	fits := ofPartition(s, p)
	if fits && h != nil {
		fits, err = tx.continuesDraft(h, s)
	}
	if !fits || err != nil {
		return errPieceFit, err
	}
	if h == nil {
		h, err = tx.createDraft(name, s)
	} else {
		err = tx.addPiece(h, s)
	}
	if err != nil {
		return resp.Value{}, err
	}
	h.Fence, h.draft = number, true
	tx.Modify(&h.Key)
	if err := tx.restorePolicy(h, allOff); err != nil {
		return resp.Value{}, err
	}
	tx.setCounts(h, s.Counts)
	return resp.OK, tx.SetDeadline(&h.Key, tx.NowMS+DraftLifeMS)
}

// ofPartition reports whether partition p can have assigned the IDs and tickets of a piece. An origin may have any:
// only its definition has the cut, so the import checks them.
func ofPartition(s *rdb.Stream, p int) bool {
	if p == wholeStream {
		return len(s.Compact) == 0
	}
	if p == partition.OriginNumber {
		repeats := func(e rdb.Scheduled) bool {
			one, _ := decodeScheduled(e.Record) // checkRestoredStream has decoded it
			return one.repeats()
		}
		return s.Last.MS <= maxInt64 && len(s.Compact) == 0 && !slices.ContainsFunc(s.Scheduled, repeats)
	}
	foreign := func(e rdb.Entry) bool { return partition.OfSeq(e.ID.Seq) != p || e.ID.Seq >= partition.MaxSeq }
	return s.Last.MS <= maxInt64 && len(s.Compact) == 0 &&
		!slices.ContainsFunc(s.Chunks, func(c rdb.Chunk) bool { return slices.ContainsFunc(c.Entries, foreign) }) &&
		!slices.ContainsFunc(s.Scheduled, func(e rdb.Scheduled) bool { return partition.OfSeq(e.Ticket.Seq) != p })
}

// createDraft creates a draft from its first piece.
func (tx *Tx) createDraft(name []byte, s *rdb.Stream) (*Head, error) {
	if err := tx.restoreStream(name, s, 0); err != nil {
		return nil, err
	}
	return tx.loadHead(name)
}

// continuesDraft reports whether the draft h and a piece together are a stream that commands could have made.
func (tx *Tx) continuesDraft(h *Head, s *rdb.Stream) (fits bool, err error) {
	fits = ID(s.Last) == h.Last && s.Tickets == h.sched.last && len(s.Groups) <= 1
	if len(s.Chunks) > 0 {
		first := ID(s.Chunks[0].ID)
		fits = fits && h.GroupCount == 0 && h.Length+s.Length <= h.Added && h.Length > 0 == (h.Chunks > 0) && h.Tail.Last.Less(first)
	}
	lacks := func(key []byte) {
		_, has, errGet := tx.KV.Get(key)
		fits, err = fits && !has, keyspace.FirstError(err, errGet)
	}
	repeating := h.sched.repeating
	for _, e := range s.Scheduled {
		lacks(tx.idKey(h, kindScheduled, ID(e.Ticket)))
		if one, _ := decodeScheduled(e.Record); one.repeats() { // checkRestoredStream has decoded it
			lacks(h.namedKey(kindRepeating, one.name))
			repeating++
		}
	}
	for i := 0; s.IDMP != nil && i < len(s.IDMP.Producers); i++ {
		p := &s.IDMP.Producers[i]
		have, errProducer := tx.producer(h, keyOfText(p.Name))
		fits = fits && s.IDMP.MaxSize == h.IDMP.MaxSize && have.count+uint64(len(p.IIDs)) <= h.IDMP.MaxSize
		err = keyspace.FirstError(err, errProducer)
		for _, iid := range p.IIDs {
			lacks(h.iidKey(keyOfText(p.Name), keyOfText(iid.Text)))
		}
	}
	if fits = fits && repeating <= maxRepeating; !fits || err != nil || len(s.Groups) == 0 {
		return fits, err
	}
	return tx.continuesGroup(h, &s.Groups[0])
}

// continuesGroup is continuesDraft for the group in a piece. The parked entries of a group must come last, in the order of their IDs.
func (tx *Tx) continuesGroup(h *Head, from *rdb.Group) (bool, error) {
	g, err := tx.group(h, from.Name)
	if g == nil || err != nil {
		return h.GroupCount < maxPartitionedGroups || isStreamDraftName(h.Name) && h.GroupCount < maxGroups, err
	}
	if g.delivered != ID(from.Delivered) || g.ordered() != (from.Order != nil) || g.fair() != (limitsOf(from).keyPending != 0) {
		return false, nil
	}
	var ids []rdb.ID
	for _, p := range from.Pending {
		ids = append(ids, p.ID)
	}
	if o := from.Order; o != nil {
		b, err := tx.busyKeys(h, g)
		if err != nil || b.parked > 0 && (len(ids) > 0 || len(o.Parked) > 0 && !b.last.Less(ID(o.Parked[0]))) {
			return false, err
		}
		exclusive := o.Keys // the keys that no other pending entry may have
		if g.fair() && tx.Level >= level.StreamsLoadInPieces {
			exclusive = nil
		}
		for hash := range slices.Chunk(exclusive, idBytes) {
			if k, err := b.find(keyHash(hash)); k != nil || err != nil {
				return false, err
			}
		}
		ids = append(ids, o.Parked...)
	}
	for _, id := range ids {
		if _, pending, err := tx.getPending(h, g, ID(id)); pending || err != nil {
			return false, err
		}
	}
	return true, nil
}

// addPiece adds a piece that continuesDraft has accepted.
func (tx *Tx) addPiece(h *Head, s *rdb.Stream) (err error) {
	ends := endsOf(s)
	for i := 0; i < len(s.Chunks) && err == nil; i++ {
		err = tx.restoreTail(h, &s.Chunks[i], ends)
	}
	h.Length += s.Length
	if err == nil && len(s.Groups) > 0 {
		err = tx.addToGroup(h, &s.Groups[0])
	}
	if err == nil && s.IDMP != nil && len(s.IDMP.Producers) > 0 {
		err = tx.restoreIDMP(h, s.IDMP)
	}
	if err != nil {
		return err
	}
	return tx.restoreQueue(h, s)
}

// addToGroup adds the consumers and the pending and parked entries of from to its group, which it creates if needed.
func (tx *Tx) addToGroup(h *Head, from *rdb.Group) error {
	g, err := tx.group(h, from.Name)
	if err != nil {
		return err
	}
	if g == nil {
		return tx.restoreGroup(h, from)
	}
	members := make([]*consumer, len(from.Consumers))
	for i, c := range from.Consumers {
		if members[i], err = tx.consumer(h, g, c.Name); err == nil && members[i] == nil {
			members[i], err = tx.restoreConsumer(h, g, c)
		} else if err == nil && tx.mirroring {
			members[i].seenMS, members[i].activeMS = min(c.SeenMS, tx.NowMS), min(c.ActiveMS, tx.NowMS)
			tx.changedConsumer(h, g, members[i])
		}
		if err != nil {
			return err
		}
	}
	// A piece numbers its own consumers and released entries.
	_, turns, _ := restoredPolicy(from)
	for i := range from.Pending {
		e := &from.Pending[i]
		if !tx.mirroring { // a StatePage has the places of the whole group
			e.Place += g.released
		}
		if t := turns[ID(e.ID)]; t.owner > 0 && t.owner <= uint64(len(members)) {
			t.owner = members[t.owner-1].cid
			turns[ID(e.ID)] = t
		}
	}
	tx.changedGroup(h, g)
	return tx.restorePending(h, g, from, members, turns)
}
