package streams

import (
	"encoding/binary"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
)

// Head is the metadata of a stream: the counts and bounds of its records. A cached head also holds decoded groups. After the
// fields of keyspace.Key, whose Length counts the live entries, its record goes on by its version:
//
//	+----------+--------------------------------------------------------------------+
//	| 3        | added uvarint                                                      |
//	|          | last, maxDeleted, first, lastEntry: short IDs                      |
//	|          | groups uvarint | nextGID uvarint | pending uvarint                 |
//	|          | chunks uvarint | tail: first, a chunk record (entries_chunk.go)    |
//	|          | idmp: 9 uvarints (entries_idmp.go) | held (retention_trim_refs.go) |
//	|          | trimmed (retention_trim_deferred.go)                               |
//	| 4        | the same, and then: fence uvarint | agendaMS uvarint               |
//	|          | policy (retention_policy.go) | ends (retention_entry_ttl.go)       |
//	|          | tend (queue_retry_due.go)                                          |
//	|          | sched (queue_scheduled.go) | compaction (retention_compaction.go)  |
//	| 5        | the same, and then: origin: epoch, number: uvarints                |
//	| 6        | the same, and then: rests (retention_trim_rest.go)                 |
//	| 7        | the same, and then: spared (retention_trim_spared.go)              |
//	| + 128    | any of these, and then: span (entries_block.go)                    |
//	|          | garbage (entries_block_holes.go)                                   |
//	| + 64     | any of these, and then: part (partition.go)                        |
//	| + 32     | any of these, and then: tier (cold.go)                             |
//	| + 16     | any of these, for a draft (partition_draft.go)                     |
//	| + 8      | any of these, and then: removals (group_missed.go)                 |
//	+----------+--------------------------------------------------------------------+
//
// originCarried is added to the epoch if Head.carried is set. A short ID is two uvarints; see ID.appendShort.
type Head struct {
	keyspace.Key

	Added      uint64 // entries ever added, unless XSETID set another number
	Last       ID     // greatest ID ever, unless XSETID set another one
	MaxDeleted ID     // greatest ID deleted by XDEL or a similar command
	First      ID     // first live entry; 0-0 when empty
	LastEntry  ID     // last live entry; 0-0 when empty

	GroupCount uint64
	NextGID    uint64 // number of the next new group
	Pending    uint64 // pending entries of all groups; decides how the name is deleted

	removed removals // see group_missed.go

	Chunks uint64 // number of chunks, the last one included; see entries_chunk.go
	Tail   chunk  // the last chunk, which takes the next entry

	IDMP idmpHead // idempotent producers; see entries_idmp.go

	Fence uint64 // the least fence that lets a writer add entries; zero: none is needed; see entries_fence.go

	Origin Origin // see mirror.go
	// carried says that the mirror of Origin has copied the state of the stream too. Otherwise its delayed entries are its own.
	carried bool

	// AgendaMS is the time at which the duties of the stream are due (core_due.go); zero: never. Only Tx.setDue changes it.
	AgendaMS int64

	policy *policy // nil: none of its rules is set; see retention_policy.go

	ends endsHead // deadlines of entries; see retention_entry_ttl.go

	tend tendHead // a pass over the groups with a policy; see queue_retry_due.go

	sched schedHead // entries that are added later; see queue_scheduled.go

	compaction compaction // see retention_compaction.go

	held heldHead // entries that trims with ACKED need not look at; see retention_trim_refs.go

	spared sparedHead // entries that other trims pass over; see retention_trim_spare.go

	trimmed trimmedHead // entries before First that are still stored; see retention_trim_deferred.go

	rests trimRests // of trims that have stopped at their bound; see retention_trim_rest.go

	span    blockSpan   // of the blocks of entries; see entries_block.go
	garbage garbageHead // deleted entries that are still stored; see entries_block_holes.go

	part *partHead // nil: it is neither a root nor a partition; see partition.go

	draft bool // _XLOAD has made it; see Head.isDraft

	tier *tierHead // nil: it has neither cold entries nor an upload; see cold.go

	groups    map[string]*group // the decoded groups; not always all
	allGroups []*group          // all groups in the order of their names; nil until needed
	changed   []*group          // groups that flush has to write
	// groupsCached is the number of decoded groups and of decoded consumers in them.
	groupsCached int

	front      chunk      // cache of the first chunk, when it is not Tail; Live is zero until a trim reads it
	frontDirty bool       // front is newer than its record
	following  []chunk    // cache of the chunks right after front; see Tx.chunkAfter
	ahead      []ID       // cache of the IDs right after First; see Tx.entryAfter
	hasRoom    bool       // whether these two caches may be long; see frontRooms
	open       *openBlock // entries of the record that are not written yet; nil: none
	recent     recent
	next       readAhead

	unsettled streamEnds                          // the ends at which First or LastEntry is a bound only; see Tx.settle
	wasCold   bool                                // whether it had cold entries when it was removed
	renamed   struct{ dutiesMS, reclaimMS int64 } // its times on the agenda while RENAME has taken it off
}

// The versions of a head after keyspace.MetaVersion. A stream has version 4 only while it has something that Redis does not know.
const (
	headVersionMore = 4
	headVersionCopy = 5 // of a stream that a mirror has written
	headVersionRest = 6 // of a stream with trimRests, which exist from level.TrimsFinish on
	// headVersionSpared is that of a stream with a sparedHead, which exists from level.TrimsSpareJobs on.
	headVersionSpared = 7
	// headBlocks is added to the version of a stream that has blocks or garbage, which exist from level 3 on.
	headBlocks = 128
	// headPart is added to the version of a root or a partition.
	headPart = 64
	// headTier is added to the version of a stream with a tierHead.
	headTier = 32
	// headDraft is added to the version of a draft, which exists from level 4 on.
	headDraft = 16
	// headRemovals is added to the version of a stream with removals, which exist from level.TrimsAreCounted on.
	headRemovals = 8
)

// originCarried is a bit above all times. It is written from level.MirrorsCarryState on.
const originCarried = 1 << 63

// setOrigin sets the origin of h. The state that another mirror has carried is the stream's own.
func (h *Head) setOrigin(o Origin) {
	h.carried = h.carried && o.Epoch == h.Origin.Epoch
	h.Origin = o
}

// more reports whether h has something that only version 4 can store.
func (h *Head) more() bool {
	return h.Fence != 0 || h.AgendaMS != 0 || h.policy != nil || h.ends.count != 0 || h.sched.last != 0 || h.compaction != compaction{}
}

func (h *Head) version() byte {
	if !h.spared.none() {
		return headVersionSpared
	}
	if len(h.rests) > 0 {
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
func (h *Head) dropGroups() { h.groups, h.allGroups, h.groupsCached = nil, nil, 0 }

// knownHead reports whether a head can have a version.
func knownHead(version byte) bool {
	version &^= headBlocks | headPart | headTier | headDraft | headRemovals
	return keyspace.MetaVersion <= version && version <= headVersionSpared
}

func newStreamHead(name []byte, set *keyspace.Settings) *Head {
	h := &Head{NextGID: 1, IDMP: idmpHead{Seconds: set.IdmpSeconds, MaxSize: set.IdmpMaxSize, NextSeq: 1, OldestSeq: 1}}
	h.Name, h.Type, h.Value = name, keyspace.TypeStream, h
	return h
}

// setPart makes h a root or a partition.
func (h *Head) setPart(p *partHead) { h.part, h.Partitioned, h.Hidden = p, true, !p.root }

// AppendMeta implements keyspace.Value.
func (h *Head) AppendMeta(b []byte) (_ []byte, version byte) {
	version = h.version()
	b = binary.AppendUvarint(b, h.Added)
	for _, id := range [...]ID{h.Last, h.MaxDeleted, h.First, h.LastEntry} {
		b = id.appendShort(b)
	}
	b = binary.AppendUvarint(b, h.GroupCount)
	b = binary.AppendUvarint(b, h.NextGID)
	b = binary.AppendUvarint(b, h.Pending)
	b = binary.AppendUvarint(b, h.Chunks)
	b = h.Tail.append(h.Tail.First.appendShort(b))
	b = h.trimmed.append(h.held.append(h.IDMP.append(b)))
	if version >= headVersionMore {
		b = binary.AppendUvarint(binary.AppendUvarint(b, h.Fence), uint64(h.AgendaMS))
		b = h.ends.append(h.policy.append(b))
		b = h.compaction.append(h.sched.append(h.tend.append(b)))
	}
	if version >= headVersionCopy {
		epoch := h.Origin.Epoch
		if h.carried {
			epoch |= originCarried
		}
		b = binary.AppendUvarint(binary.AppendUvarint(b, epoch), h.Origin.Number)
	}
	if version >= headVersionRest {
		b = h.rests.append(b)
	}
	if version == headVersionSpared {
		b = h.spared.append(b)
	}
	if !h.span.none() || h.garbage != (garbageHead{}) {
		b, version = h.garbage.append(h.span.append(b)), version|headBlocks
	}
	if h.part != nil {
		b, version = h.part.append(b), version|headPart
	}
	if h.tier != nil {
		b, version = h.tier.append(b), version|headTier
	}
	if h.removed != (removals{}) {
		b, version = h.removed.append(b), version|headRemovals
	}
	if h.draft {
		version |= headDraft
	}
	return b, version
}

// decodeHead reads what AppendMeta has written.
func decodeHead(v byte, b []byte) (*keyspace.Key, bool) {
	v, draft := v&^headDraft, v&headDraft != 0
	v, removed := v&^headRemovals, v&headRemovals != 0
	v, blocks, part, tier := v&^(headBlocks|headPart|headTier), v&headBlocks != 0, v&headPart != 0, v&headTier != 0
	r := keyspace.NewReader(b)
	h := &Head{Added: r.Uvarint(), draft: draft}
	h.Value = h
	for _, id := range [...]*ID{&h.Last, &h.MaxDeleted, &h.First, &h.LastEntry} {
		*id = readShortID(&r)
	}
	h.GroupCount, h.NextGID, h.Pending = r.Uvarint(), r.Uvarint(), r.Uvarint()
	h.Chunks = r.Uvarint()
	h.Tail = readChunk(readShortID(&r), &r)
	h.IDMP, h.held, h.trimmed = readIDMP(&r), readHeld(&r), readTrimmed(&r)
	if v >= headVersionMore {
		h.Fence, h.AgendaMS = r.Uvarint(), int64(r.Uvarint())
		h.policy, h.ends = readPolicy(&r), readEnds(&r)
		h.tend, h.sched, h.compaction = readTend(&r), readSched(&r), readCompaction(&r)
	}
	if v >= headVersionCopy {
		epoch := r.Uvarint()
		h.Origin = Origin{epoch &^ originCarried, r.Uvarint()}
		h.carried = epoch&originCarried != 0
	}
	if v >= headVersionRest {
		h.rests = readTrimRests(&r)
	}
	if v == headVersionSpared {
		h.spared = readSpared(&r)
	}
	if blocks {
		h.span, h.garbage = readSpan(&r), readGarbage(&r)
	}
	if part {
		h.setPart(readPart(&r))
	}
	if tier {
		h.tier = readTier(&r)
	}
	if removed {
		h.removed = readRemovals(&r)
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
	if h.frontDirty {
		h.frontDirty = false
		buf = h.front.First.appendBytes(append(append(buf[:0], h.Prefix...), kindChunk))
		n := len(buf)
		buf = h.front.append(buf)
		if err := b.Set(buf[:n], buf[n:]); err != nil {
			return buf, err
		}
	}
	return buf, nil
}
