package streams

import (
	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// nextPartitionID returns the lowest ID of the partition h that is above its last ID and its watermark, and not before nowMS.
// After 5-2003, partition 7 goes on with 5-2007, and partition 1 with 5-3001.
func (h *Head) nextPartitionID(nowMS int64) ID {
	after, index := h.closedUpTo(), uint64(h.part.index)
	if ms := uint64(max(nowMS, 0)); ms > after.MS {
		return ID{ms, index}
	}
	if seq := h.part.nextSeq(min(after.Seq, partition.MaxSeq)); seq < partition.MaxSeq {
		return ID{after.MS, seq}
	}
	return ID{after.MS + 1, index}
}

// nextSeq returns the lowest sequence number of this partition above seq.
func (p *partHead) nextSeq(seq uint64) uint64 {
	next := seq - seq%partition.Stride + uint64(p.index)
	if next <= seq {
		next += partition.Stride
	}
	return next
}

// holds reports whether an entry with these fields and values belongs to this partition.
func (p *partHead) holds(entry [][]byte) bool {
	return partition.OfKey(partition.Key(entry, p.field), p.count) == p.index
}

// noteStray notes a new entry of h, which may be nil, if h is a partition that no longer has its key; see familyHead.stray.
func (tx *Tx) noteStray(h *Head, id ID, entry [][]byte) {
	if h.isPartition() && tx.Level >= level.Four && !h.part.holds(entry) {
		h.part.family.stray = id
	}
}

var (
	errPartitionID  = resp.Err("ERR a partitioned stream takes only * as ID")
	errForeignKey   = resp.Err("WRONGPART The key of the entry belongs to another partition")
	errScalingDelay = resp.Err("TRYAGAIN The partitioned stream is being scaled, and takes no delayed entries meanwhile. The command was not done.")
)

// refuseAdd returns the refusal of a new entry by this partition at a feature level, or nil.
func (p *partHead) refuseAdd(a *addArgs, nowMS int64, at uint8) *resp.Value {
	switch {
	case !p.holds(a.words):
		return &errForeignKey
	case at < level.Four && p.phase == phaseScaling && a.delay.dueMS(nowMS) > nowMS:
		return &errScalingDelay
	}
	return nil
}

// unfitForPartitions returns the refusal of the options that only an ordinary stream supports, or nil.
func (a *addArgs) unfitForPartitions() *resp.Value {
	switch {
	case !a.auto:
		return &errPartitionID
	case a.cond.hasLast:
		return notOnPartitioned("IFLAST")
	case a.cond != appendIf{}:
		return notOnPartitioned("FENCE")
	}
	return nil
}

// keyHasMoved reports whether an XADD would add an entry to the partition h that belongs to another one. It changes nothing.
func (tx *Tx) keyHasMoved(h *Head, argv [][]byte) (bool, error) {
	argv, _ = tx.unmark(argv)
	a, refusal := parseAdd(argv)
	if refusal != nil || a.unfitForPartitions() != nil || h.part.holds(a.words) {
		return false, nil
	}
	_, known, err := tx.peekIID(h, &a, tx.Level)
	return !known, err
}

// peekIID is knownIID without any change, so that a read may call it.
func (tx *Tx) peekIID(h *Head, a *addArgs, featureLevel uint8) (id ID, ok bool, err error) {
	if a.pid == nil {
		return ID{}, false, nil
	}
	a.timedIID = a.hasTimedIID(featureLevel)
	rec, ok, err := tx.peekRecord(h, a.pid, a.idempotentID())
	if err == nil && !ok && a.timedIID {
		return tx.peekUntimedIID(h, a)
	}
	return rec.id, ok, err
}

var errNoPartition = resp.Err("ERR not a partition")

// _XKNOWN key word [word …]: looks up the idempotent ID of an XADD with these words in a partition, and answers the ID or the ticket that it got.
// Otherwise it answers null, or 0 if IDMP-DURATION has passed since the last SCALE or an origin knows no ID any more, so that the router need not ask again.
var xknown = keyspace.Command{
	Command: command.Command{
		Name: "_xknown", Arity: -5, Flags: command.ReadOnly | command.Fast | command.Internal, Group: "stream",
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Summary: "Looks up an idempotent ID in an ancestor of a partition.", Level: level.Three,
	},
	Run: withTx(runXKnown),
}

func runXKnown(tx *Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := parseAdd(argv)
	if refusal != nil {
		return *refusal, nil
	}
	h, err := tx.loadHead(argv[1])
	if err != nil || !h.isPartition() {
		return keyspace.Refused(&errNoPartition, err)
	}
	// The newest rule finds the IDs of all levels. A read has the level of the shard's last write, which may be older than the cluster's.
	switch id, known, err := tx.peekIID(h, &a, level.AutoIDsHaveTimes); {
	case err != nil:
		return resp.Value{}, err
	case known && id.Seq > ticketMark && id.Seq^ticketMark <= h.sched.last:
		return ticketValue(ID{id.MS, id.Seq ^ ticketMark}), nil
	case known:
		return idValue(id), nil
	case h.isOrigin() && h.knowsIIDs(tx.NowMS):
	case h.isOrigin() || h.part.scaledMS == 0 || h.IDMP.expired(h.part.scaledMS, tx.NowMS):
		return resp.Int(0), nil
	}
	return resp.Null(), nil
}

// _XCLOSE id key [key …]: raises the watermarks of partitions to id, so that all their future IDs are above it. It needs
// no room, because merged reads depend on it.
var xclose = keyspace.Command{
	Command: command.Command{
		Name: "_xclose", Arity: -3, Flags: command.Write | command.Fast | command.Internal, Group: "stream",
		Keys:    command.Keys{First: 2, Last: -1, Step: 1, Access: "RW update"},
		Summary: "Raises the watermarks of partitions.", Level: level.Three,
	},
	Work: keyspace.Work{Fixed: 10, Word: 4},
	Run:  withTx(runXClose),
}

func runXClose(tx *Tx, argv [][]byte) (resp.Value, error) {
	id, ok := parseID(argv[1], 0)
	if !ok || id.MS > maxInt64 { // so IDs never run out
		return errInvalidID, nil
	}
	heads := make([]*Head, len(argv)-2)
	for i, name := range argv[2:] {
		h, err := tx.loadHead(name)
		if err != nil || !h.isPartition() {
			return keyspace.Refused(&errNoPartition, err)
		}
		heads[i] = h
	}
	for _, h := range heads {
		if h.closedUpTo().Less(id) {
			h.part.watermark = id
			tx.QueueFlush(&h.Key)
		}
	}
	return resp.OK, nil
}
