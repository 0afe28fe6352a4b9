package store

import (
	"encoding/binary"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// Head is the metadata of a stream: the counts and bounds of its records. A cached head also holds decoded groups. After the
// fields of keyspace.Key, whose Length counts the live entries, its record goes on by its version:
//
//	+-------+---------------------------------------------------------------+
//	| 3     | added uvarint                                                 |
//	|       | last, maxDeleted, first, lastEntry: short IDs                 |
//	|       | groups uvarint | nextGID uvarint | pending uvarint            |
//	|       | chunks uvarint | tail: first, a chunk record (entry_chunk.go) |
//	|       | idmp: 9 uvarints (idmp.go) | held (trim_held.go)              |
//	|       | trimmed (trim_deferred.go)                                    |
//	| 4     | the same, and then: fence uvarint | agendaMS uvarint          |
//	|       | policy (policy.go) | ends (entry_ends.go)                     |
//	|       | tend (retry.go)                                               |
//	|       | sched (scheduled.go) | compaction (compaction.go)             |
//	| 5     | the same, and then: origin: epoch, number: uvarints           |
//	| 6     | the same, and then: rests (trim_rest.go)                      |
//	| 7     | the same, and then: spared (trim_spared.go)                   |
//	| + 128 | any of these, and then: span (entry_block.go)                 |
//	|       | garbage (entry_reclaim.go)                                    |
//	| + 64  | any of these, and then: part (partition.go)                   |
//	| + 32  | any of these, and then: tier (cold.go)                        |
//	| + 16  | any of these, for a draft (partitions/draft.go)               |
//	| + 8   | any of these, and then: removals (group_missed.go)            |
//	|       | any of these, and then: lowerings, unless zero (mirror.go)    |
//	+-------+---------------------------------------------------------------+
//
// originCarried is added to the epoch if Head.Carried is set. A short ID is two uvarints; see ID.AppendShort.
type Head struct {
	keyspace.Key

	Added      uint64      // entries ever added, unless XSETID set another number
	Last       streamid.ID // greatest ID ever, unless XSETID set another one
	MaxDeleted streamid.ID // greatest ID deleted by XDEL or a similar command
	First      streamid.ID // first live entry; 0-0 when empty. Code that deletes that entry moves it or calls Tx.Unsettle.
	LastEntry  streamid.ID // last live entry; 0-0 when empty. The same rule holds.

	GroupCount uint64 // only Tx.CreateGroup and Tx.DestroyGroup change it
	NextGID    uint64 // number of the next new group
	Pending    uint64 // pending entries of all groups, with leftovers; Tx.AddPending and Tx.DropPending keep it

	Removed removals // see group_missed.go

	Chunks uint64 // number of chunks, the last one included; see entry_chunk.go
	Tail   Chunk  // the last chunk, which takes the next entry

	IDMP IDMPHead // idempotent producers; see entries/idmp.go

	Fence uint64 // the least fence that lets a writer add entries; zero: none is needed; see entries/fence.go

	Origin protocol.Origin // see feed/guard.go
	// Carried says that the mirror of Origin has copied the state of the stream too. Otherwise its delayed entries are its own.
	Carried bool
	Lowered Lowerings

	// AgendaMS is the time at which the duties of the stream are due (stream/due.go); zero: never. It is in the key on
	// the agenda, so Tx.SetDue changes both together.
	AgendaMS int64

	Policy *Policy // nil: none of its rules is set. A change of rules goes through Tx.SetPolicy; see policy.go.

	Ends EndsHead // deadlines of entries; see retention/entry_ttl.go

	Tend TendHead // a pass over the groups with a policy; see groups/retry_due.go

	Sched SchedHead // entries that are added later; see entries/scheduled.go

	Compaction Compaction // see retention/compaction.go

	Held HeldHead // entries that trims with ACKED need not look at; see retention/trim_refs.go

	Spared SparedHead // entries that other trims pass over; see retention/trim_spare.go

	Trimmed TrimmedHead // entries before First that are still stored; see trim_deferred.go

	Rests trimRests // of trims that have stopped at their bound; see retention/trim_rest.go

	Span    blockSpan   // of the blocks of entries; see entry_block.go
	Garbage garbageHead // deleted entries that are still stored; see entry_reclaim.go

	Part *PartHead // nil: it is neither a root nor a partition. SetPart sets it with the flags of the key; see partition.go.

	Draft bool // _XLOAD has made it; see Head.IsDraft

	Tier *TierHead // nil: it has neither cold entries nor an upload. Tx.NoteTier follows a change that matters to the leader.

	Groups    map[string]*Group // the decoded groups; not always all
	allGroups []*Group          // all groups in the order of their names; nil until needed
	changed   []*Group          // groups that flush has to write
	// GroupsCached is the number of decoded groups and of decoded consumers in them.
	GroupsCached int

	Front      Chunk         // cache of the first chunk, when it is not Tail; Live is zero until a trim reads it
	FrontDirty bool          // Front is newer than its record, which FlushParts writes; code that clears Front clears it too
	Following  []Chunk       // cache of the chunks right after Front; see retention.chunkAfter
	Ahead      []streamid.ID // cache of the IDs right after First; see retention.entryAfter
	HasRoom    bool          // whether these two caches may be long; see frontRooms
	Open       *openBlock    // entries of the record that are not written yet; nil: none
	Recent     recent
	Next       readAhead

	unsettled StreamEnds                          // the ends at which First or LastEntry is a bound only; see Tx.Settle
	WasCold   bool                                // whether it had cold entries when it was removed
	Renamed   struct{ DutiesMS, ReclaimMS int64 } // its times on the agenda while RENAME has taken it off
}

// The versions of a head after keyspace.MetaVersion. A stream has version 4 only while it has something that Redis does not know.
const (
	headVersionMore = 4
	headVersionCopy = 5 // of a stream that a mirror has written
	headVersionRest = 6 // of a stream with trimRests, which exist from level.TrimsFinish on
	// headVersionSpared is that of a stream with a SparedHead, which exists from level.TrimsSpareJobs on.
	headVersionSpared = 7
	// headBlocks is added to the version of a stream that has blocks or garbage, which exist from level 3 on.
	headBlocks = 128
	// headPart is added to the version of a root or a partition.
	headPart = 64
	// headTier is added to the version of a stream with a TierHead.
	headTier = 32
	// headDraft is added to the version of a draft, which exists from level 4 on.
	headDraft = 16
	// headRemovals is added to the version of a stream with removals, which exist from level.TrimsAreCounted on.
	headRemovals = 8
)

// originCarried is a bit above all times. It is written from level.MirrorsCarryState on.
const originCarried = 1 << 63

// SetOrigin sets the origin of h. The state that another mirror has carried is the stream's own.
func (h *Head) SetOrigin(o protocol.Origin) {
	h.Carried = h.Carried && o.Epoch == h.Origin.Epoch
	h.Origin = o
}

// more reports whether h has something that only version 4 can store.
func (h *Head) more() bool {
	return h.Fence != 0 || h.AgendaMS != 0 || h.Policy != nil || h.Ends.Count != 0 || h.Sched.Last != 0 || h.Compaction != Compaction{}
}

func (h *Head) version() byte {
	if !h.Spared.None() {
		return headVersionSpared
	}
	if len(h.Rests) > 0 {
		return headVersionRest
	}
	if h.Origin.Epoch != 0 {
		return headVersionCopy
	}
	if h.more() {
		return headVersionMore
	}
	return keyspace.MetaVersion
}

// dropGroups forgets the decoded groups of h, which were all written.
func (h *Head) dropGroups() { h.Groups, h.allGroups, h.GroupsCached = nil, nil, 0 }

// KnownHead reports whether a head can have a version.
func KnownHead(version byte) bool {
	version &^= headBlocks | headPart | headTier | headDraft | headRemovals
	return keyspace.MetaVersion <= version && version <= headVersionSpared
}

// NewStreamHead returns the head of an empty stream, which is not yet in the key space; see Tx.CreateStream.
func NewStreamHead(name []byte, set *keyspace.Settings) *Head {
	h := &Head{NextGID: 1, IDMP: IDMPHead{Seconds: set.IdmpSeconds, MaxSize: set.IdmpMaxSize, NextSeq: 1, OldestSeq: 1}}
	h.Name, h.Type, h.Value = name, keyspace.TypeStream, h
	return h
}

// SetPart makes h a root or a partition.
func (h *Head) SetPart(p *PartHead) { h.Part, h.Partitioned, h.Hidden = p, true, !p.Root }

// IsDraft reports whether h, which may be nil or of another type, is a draft. A client can give a stream the name and the fence of one,
// but only _XLOAD sets the mark in its head.
func (h *Head) IsDraft() bool {
	if h == nil || !h.Draft || h.Fence == 0 {
		return false
	}
	_, named := protocol.ParseDraftName(h.Name)
	return named && !h.UsesBucket() && h.Compaction.Field == ""
}

// AppendMeta implements keyspace.Value.
func (h *Head) AppendMeta(b []byte) (_ []byte, version byte) {
	version = h.version()
	b = binary.AppendUvarint(b, h.Added)
	for _, id := range [...]streamid.ID{h.Last, h.MaxDeleted, h.First, h.LastEntry} {
		b = id.AppendShort(b)
	}
	b = binary.AppendUvarint(b, h.GroupCount)
	b = binary.AppendUvarint(b, h.NextGID)
	b = binary.AppendUvarint(b, h.Pending)
	b = binary.AppendUvarint(b, h.Chunks)
	b = h.Tail.Append(h.Tail.First.AppendShort(b))
	b = h.Trimmed.append(h.Held.append(h.IDMP.append(b)))
	if version >= headVersionMore {
		b = binary.AppendUvarint(binary.AppendUvarint(b, h.Fence), uint64(h.AgendaMS))
		b = h.Ends.append(h.Policy.append(b))
		b = h.Compaction.append(h.Sched.append(h.Tend.append(b)))
	}
	if version >= headVersionCopy {
		epoch := h.Origin.Epoch
		if h.Carried {
			epoch |= originCarried
		}
		b = binary.AppendUvarint(binary.AppendUvarint(b, epoch), h.Origin.Number)
	}
	if version >= headVersionRest {
		b = h.Rests.append(b)
	}
	if version == headVersionSpared {
		b = h.Spared.append(b)
	}
	if !h.Span.None() || h.Garbage != (garbageHead{}) {
		b, version = h.Garbage.append(h.Span.append(b)), version|headBlocks
	}
	if h.Part != nil {
		b, version = h.Part.append(b), version|headPart
	}
	if h.Tier != nil {
		b, version = h.Tier.append(b), version|headTier
	}
	if h.Removed != (removals{}) {
		b, version = h.Removed.append(b), version|headRemovals
	}
	if h.Lowered != (Lowerings{}) {
		b = h.Lowered.append(b)
	}
	if h.Draft {
		version |= headDraft
	}
	return b, version
}

// DecodeHead reads what AppendMeta has written.
func DecodeHead(v byte, b []byte) (*keyspace.Key, bool) {
	v, draft := v&^headDraft, v&headDraft != 0
	v, removed := v&^headRemovals, v&headRemovals != 0
	v, blocks, part, tier := v&^(headBlocks|headPart|headTier), v&headBlocks != 0, v&headPart != 0, v&headTier != 0
	r := keyspace.NewReader(b)
	h := &Head{Added: r.Uvarint(), Draft: draft}
	h.Value = h
	for _, id := range [...]*streamid.ID{&h.Last, &h.MaxDeleted, &h.First, &h.LastEntry} {
		*id = protocol.ReadShortID(&r)
	}
	h.GroupCount, h.NextGID, h.Pending = r.Uvarint(), r.Uvarint(), r.Uvarint()
	h.Chunks = r.Uvarint()
	h.Tail = readChunk(protocol.ReadShortID(&r), &r)
	h.IDMP, h.Held, h.Trimmed = readIDMP(&r), readHeld(&r), readTrimmed(&r)
	if v >= headVersionMore {
		h.Fence, h.AgendaMS = r.Uvarint(), int64(r.Uvarint())
		h.Policy, h.Ends = readPolicy(&r), readEnds(&r)
		h.Tend, h.Sched, h.Compaction = readTend(&r), readSched(&r), readCompaction(&r)
	}
	if v >= headVersionCopy {
		epoch := r.Uvarint()
		h.Origin = protocol.Origin{Epoch: epoch &^ originCarried, Number: r.Uvarint()}
		h.Carried = epoch&originCarried != 0
	}
	if v >= headVersionRest {
		h.Rests = readTrimRests(&r)
	}
	if v == headVersionSpared {
		h.Spared = readSpared(&r)
	}
	if blocks {
		h.Span, h.Garbage = readSpan(&r), readGarbage(&r)
	}
	if part {
		h.SetPart(readPart(&r))
	}
	if tier {
		h.Tier = readTier(&r)
	}
	if removed {
		h.Removed = readRemovals(&r)
	}
	if len(r.Rest) > 0 {
		h.Lowered = readLowerings(&r)
	}
	return &h.Key, r.Done()
}

// Parts implements keyspace.Composite.
func (h *Head) Parts() uint64 { return h.GroupCount }

// FlushParts implements keyspace.Composite. It writes the changed groups and consumers, and the first chunk.
func (h *Head) FlushParts(b kv.Batch, buf []byte) ([]byte, error) {
	for _, g := range h.changed {
		if err := g.flush(b, h.Prefix); err != nil {
			return buf, err
		}
	}
	clear(h.changed)
	h.changed = h.changed[:0]
	if h.FrontDirty {
		h.FrontDirty = false
		buf = h.Front.First.AppendBytes(append(append(buf[:0], h.Prefix...), KindChunk))
		n := len(buf)
		buf = h.Front.Append(buf)
		if err := b.Set(buf[:n], buf[n:]); err != nil {
			return buf, err
		}
	}
	return buf, nil
}

// RecordCount estimates the number of records. It takes all runs of pending entries for full ones.
func (h *Head) RecordCount() uint64 {
	return 1 + h.Length + h.Ends.Count + h.Sched.Count + h.Sched.Repeating + h.Compaction.Keys + h.Trimmed.Count + 3*(h.Pending/MaxRun) + 2*h.IDMP.IIDs
}

// EachRecord calls f on all records but the head, and leaves out trimmed entries.
func (h *Head) EachRecord(tx *keyspace.Tx, f func(key, value []byte) (bool, error)) error {
	return TxOf(tx).EachRecord(h, f)
}

// FewRecords returns the keys of all records but the head, or keyspace.ErrManyRecords.
func (h *Head) FewRecords(tx *keyspace.Tx) ([][]byte, error) { return TxOf(tx).fewRecords(h) }

// Encoding returns the answer of OBJECT ENCODING.
func (*Head) Encoding(*keyspace.Tx) (string, error) { return "stream", nil }
