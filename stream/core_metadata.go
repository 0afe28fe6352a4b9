package stream

import (
	"encoding/binary"
	"fmt"

	"millrace/kv"
)

// Type is the type of the value under a name.
type Type byte

// The types of a name. Their numbers are stored.
const (
	TypeStream Type = 1
	TypeString Type = 2
	TypeHash   Type = 3
	TypeZSet   Type = 4
	TypeList   Type = 5
	TypeSet    Type = 6
)

// Head is the record of a name: its type, its deadline, and the counts and bounds of the
// other records under the name. The decoded head in a State also holds decoded groups.
//
//	a stream:
//	+------+----------+--------------------------------------------------------------------+
//	| type | version  | expireAtMS varint | modified uvarint | number uvarint              |
//	| u8   | u8 = 3   | length uvarint | added uvarint                                     |
//	|      |          | last, maxDeleted, first, lastEntry: short IDs                      |
//	|      |          | groups uvarint | nextGID uvarint | pending uvarint                 |
//	|      |          | chunks uvarint | tail: first, a chunk record (entries_chunk.go)    |
//	|      |          | idmp: 9 uvarints (entries_idmp.go) | held (retention_trim_held.go) |
//	|      |          | trimmed (retention_trim_deferred.go)                               |
//	|      | u8 = 4   | the same, and then: fence uvarint | agendaMS uvarint               |
//	|      |          | policy (retention_policy.go) | ends (retention_entry_ttl.go)       |
//	|      |          | tend (queue_retry_due.go)                                          |
//	|      |          | sched (queue_scheduled.go) | compaction (retention_compaction.go)  |
//	|      | u8 = 5   | the same, and then: origin: epoch, number: uvarints                |
//	|      | + 128    | any of these, and then: span (entries_block.go)                    |
//	|      |          | garbage (entries_block_reclaim.go)                                 |
//	|      | + 64     | any of these, and then: part (partition_head.go)                   |
//	|      | + 32     | any of these, and then: tier (cold_head.go)                        |
//	+------+----------+--------------------------------------------------------------------+
//
//	a string:
//	+------+----------+----------------------------------------------------------+
//	| type | version  | expireAtMS varint | modified uvarint | number uvarint    |
//	| u8   | u8 = 3   | length uvarint                                           |
//	+------+----------+----------------------------------------------------------+
//
//	a hash, a set or a sorted set:
//	+------+----------+---------------------------------------------------------------+
//	| type | version  | expireAtMS varint | modified uvarint | number uvarint         |
//	| u8   | u8 = 3   | length uvarint | added uvarint | elements (element_format.go) |
//	+------+----------+---------------------------------------------------------------+
//
//	a list: as a string, and then listHead (list_format.go)
//
// A short ID is two uvarints; see ID.appendShort.
type Head struct {
	Name []byte
	Type Type
	// ExpireAtMS is the deadline of the name, in milliseconds since the Unix epoch; zero
	// means none. Only Tx.setDeadline and Tx.dropDeadline change it.
	ExpireAtMS int64
	// Modified is the number of the name's last modification; see Tx.modified.
	Modified uint64
	// Number is in the keys of all other records of the value (core_keylayout.go). It is the number of the
	// modification that created the value, so no other value of the shard has it.
	Number uint64

	Length     uint64 // live entries or elements; of a string, its bytes
	Added      uint64 // entries ever added, unless XSETID set another number
	Last       ID     // greatest ID ever, unless XSETID set another one
	MaxDeleted ID     // greatest ID deleted by XDEL or a similar command
	First      ID     // first live entry; 0-0 when empty
	LastEntry  ID     // last live entry; 0-0 when empty

	GroupCount uint64
	NextGID    uint64 // number of the next new group
	Pending    uint64 // pending entries of all groups; decides how the name is deleted

	Chunks uint64 // number of chunks, the last one included; see entries_chunk.go
	Tail   chunk  // the last chunk, which takes the next entry

	IDMP idmpHead // idempotent producers; see entries_idmp.go

	Fence uint64 // the least fence that lets a writer add entries; zero: none is needed; see entries_fence.go

	Origin Origin // see mirror_state.go

	// AgendaMS is the time at which the duties of the stream are due (core_due.go); zero: never. Only Tx.setDue changes it.
	AgendaMS int64

	policy *policy // nil: none of its rules is set; see retention_policy.go

	ends endsHead // deadlines of entries; see retention_entry_ttl.go

	tend tendHead // a pass over the groups with a policy; see queue_retry_due.go

	sched schedHead // entries that are added later; see queue_scheduled.go

	compaction compaction // see retention_compaction.go

	held heldHead // entries that trims with ACKED need not look at; see retention_trim_held.go

	trimmed trimmedHead // entries before First that are still stored; see retention_trim_deferred.go

	span    blockSpan   // of the blocks of entries; see entries_block.go
	garbage garbageHead // deleted entries that are still stored; see entries_block_reclaim.go

	part *partHead // nil: it is neither a root nor a partition; see partition_head.go

	tier *tierHead // nil: it has neither cold entries nor an upload; see cold_head.go

	Elements elementsHead // of a hash, a set or a sorted set; see element_format.go

	list listHead // of a list; see list_format.go

	prefix    []byte            // of the keys of all records but the head; nil before Tx.register
	groups    map[string]*group // the decoded groups; not always all
	allGroups []*group          // all groups in the order of their names; nil until needed
	changed   []*group          // groups that flush has to write
	// groupsCached is the number of decoded groups and of decoded consumers in them.
	groupsCached int

	front      chunk      // cache of the first chunk, when it is not Tail; Live is zero until a trim reads it
	frontDirty bool       // front is newer than its record
	following  []chunk    // cache of the chunks right after front; see Tx.chunkAfter
	ahead      []ID       // cache of the IDs right after First; see Tx.entryAfter
	open       *openBlock // entries of the record that are not written yet; nil: none
	recent     recent
	next       readAhead

	dirty     bool       // whether Flush has to write it
	gone      bool       // deleted: Flush must not write it again
	unsettled streamEnds // the ends at which First or LastEntry is a bound only; see Tx.settle
	touched   uint64     // value of State.round when the name was last touched
}

// The versions of a head. A stream has version 4 only while it has something that Redis does not know.
const (
	headVersion     = 3
	headVersionMore = 4
	headVersionCopy = 5 // of a stream that a mirror has written
	// headBlocks is added to the version of a stream that has blocks or garbage, which exist from level 3 on.
	headBlocks = 128
	// headPart is added to the version of a root or a partition.
	headPart = 64
	// headTier is added to the version of a stream with a tierHead.
	headTier = 32
)

// knownHead reports whether a head of a type can have a version.
func knownHead(t Type, version byte) bool {
	if t == TypeStream {
		version &^= headBlocks | headPart | headTier
		return headVersion <= version && version <= headVersionCopy
	}
	return TypeString <= t && t <= TypeSet && version == headVersion
}

// more reports whether h has something that only version 4 can store.
func (h *Head) more() bool {
	return h.Fence != 0 || h.AgendaMS != 0 || h.policy != nil || h.ends.count != 0 || h.sched.last != 0 || h.compaction != compaction{}
}

func (h *Head) version() byte {
	if h.Origin.Epoch != 0 {
		return headVersionCopy
	}
	if h.more() {
		return headVersionMore
	}
	return headVersion
}

func newStreamHead(name []byte, set *settings) *Head {
	return &Head{
		Name: name, Type: TypeStream, NextGID: 1,
		IDMP: idmpHead{Seconds: set.idmpSeconds, MaxSize: set.idmpMaxSize, NextSeq: 1, OldestSeq: 1},
	}
}

func newStringHead(name []byte) *Head {
	return &Head{Name: name, Type: TypeString}
}

func (h *Head) expired(nowMS int64) bool { return h.ExpireAtMS != 0 && h.ExpireAtMS <= nowMS }

// keyCount estimates the number of keys under the name of h. It takes all runs of pending entries
// for full ones.
func (h *Head) keyCount() uint64 {
	switch h.Type {
	case TypeString:
		return 2
	case TypeList:
		return 1 + h.Length
	case TypeHash, TypeSet:
		return 1 + h.Length
	case TypeZSet:
		return 1 + 2*h.Length
	}
	return 1 + h.Length + h.ends.count + h.sched.count + h.sched.repeating + h.compaction.keys + h.trimmed.count + 3*(h.Pending/maxRun) + 2*h.IDMP.IIDs
}

func (h *Head) append(b []byte) []byte {
	v, blocks := h.version(), byte(0)
	if !h.span.none() || h.garbage != (garbageHead{}) {
		blocks = headBlocks
	}
	part := byte(0)
	if h.part != nil {
		part = headPart
	}
	tier := byte(0)
	if h.tier != nil {
		tier = headTier
	}
	b = append(b, byte(h.Type), v|blocks|part|tier)
	b = binary.AppendVarint(b, h.ExpireAtMS)
	b = binary.AppendUvarint(b, h.Modified)
	b = binary.AppendUvarint(b, h.Number)
	b = binary.AppendUvarint(b, h.Length)
	if h.Type == TypeString {
		return b
	}
	if h.Type == TypeList {
		return h.list.append(b)
	}
	b = binary.AppendUvarint(b, h.Added)
	if h.hasElements() {
		return h.Elements.append(b, h.Type)
	}
	for _, id := range [...]ID{h.Last, h.MaxDeleted, h.First, h.LastEntry} {
		b = id.appendShort(b)
	}
	b = binary.AppendUvarint(b, h.GroupCount)
	b = binary.AppendUvarint(b, h.NextGID)
	b = binary.AppendUvarint(b, h.Pending)
	b = binary.AppendUvarint(b, h.Chunks)
	b = h.Tail.append(h.Tail.First.appendShort(b))
	b = h.trimmed.append(h.held.append(h.IDMP.append(b)))
	if v >= headVersionMore {
		b = binary.AppendUvarint(binary.AppendUvarint(b, h.Fence), uint64(h.AgendaMS))
		b = h.ends.append(h.policy.append(b))
		b = h.compaction.append(h.sched.append(h.tend.append(b)))
	}
	if v == headVersionCopy {
		b = binary.AppendUvarint(binary.AppendUvarint(b, h.Origin.Epoch), h.Origin.Number)
	}
	if blocks != 0 {
		b = h.garbage.append(h.span.append(b))
	}
	if part != 0 {
		b = h.part.append(b)
	}
	if tier != 0 {
		b = h.tier.append(b)
	}
	return b
}

func decodeHead(name, b []byte) (*Head, error) {
	r := readRecord(b)
	h := &Head{Name: append([]byte(nil), name...), Type: Type(r.U8())}
	v := r.U8()
	if !knownHead(h.Type, v) {
		return nil, fmt.Errorf("stream: head of %q has type %d, version %d: not known here", name, h.Type, v)
	}
	v, blocks, part, tier := v&^(headBlocks|headPart|headTier), v&headBlocks != 0, v&headPart != 0, v&headTier != 0
	h.ExpireAtMS, h.Modified, h.Number = r.Varint(), r.Uvarint(), r.Uvarint()
	h.prefix = valuePrefix(kv.Slot(name), h.Number)
	h.Length = r.Uvarint()
	if h.Type == TypeString {
		return h, r.err("head", name)
	}
	if h.Type == TypeList {
		h.list = readListHead(&r)
		return h, r.err("head", name)
	}
	h.Added = r.Uvarint()
	if h.hasElements() {
		h.Elements = readElements(&r, h.Type)
		return h, r.err("head", name)
	}
	for _, id := range [...]*ID{&h.Last, &h.MaxDeleted, &h.First, &h.LastEntry} {
		*id = r.shortID()
	}
	h.GroupCount, h.NextGID, h.Pending = r.Uvarint(), r.Uvarint(), r.Uvarint()
	h.Chunks = r.Uvarint()
	h.Tail = readChunk(r.shortID(), &r)
	h.IDMP, h.held, h.trimmed = readIDMP(&r), readHeld(&r), readTrimmed(&r)
	if v >= headVersionMore {
		h.Fence, h.AgendaMS = r.Uvarint(), int64(r.Uvarint())
		h.policy, h.ends = readPolicy(&r), readEnds(&r)
		h.tend, h.sched, h.compaction = readTend(&r), readSched(&r), readCompaction(&r)
	}
	if v == headVersionCopy {
		h.Origin = Origin{r.Uvarint(), r.Uvarint()}
	}
	if blocks {
		h.span, h.garbage = readSpan(&r), readGarbage(&r)
	}
	if part {
		h.part = readPart(&r)
	}
	if tier {
		h.tier = readTier(&r)
	}
	return h, r.err("head", name)
}

// dropGroups forgets the decoded groups of h, which were all written.
func (h *Head) dropGroups() { h.groups, h.allGroups, h.groupsCached = nil, nil, 0 }

// headLife reads only the type and the deadline of a head.
func headLife(name, b []byte) (t Type, expireAtMS int64, err error) {
	r := readRecord(b)
	t, version, expireAtMS := Type(r.U8()), r.U8(), r.Varint()
	if r.Bad || !knownHead(t, version) {
		return 0, 0, fmt.Errorf("stream: head of %q cannot be decoded", name)
	}
	return t, expireAtMS, nil
}

// flush writes h and its changed groups and consumers into b. It builds keys and values in
// buf, and returns buf, which may have grown, for the next call.
func (h *Head) flush(b kv.Batch, buf []byte) ([]byte, error) {
	if h.gone {
		return buf, nil
	}
	for _, g := range h.changed {
		if err := g.flush(b, h.prefix); err != nil {
			return buf, err
		}
	}
	clear(h.changed)
	h.changed = h.changed[:0]
	if h.frontDirty {
		h.frontDirty = false
		buf = h.front.First.appendBytes(append(append(buf[:0], h.prefix...), kindChunk))
		n := len(buf)
		buf = h.front.append(buf)
		if err := b.Set(buf[:n], buf[n:]); err != nil {
			return buf, err
		}
	}
	h.dirty = false
	buf = appendHeadKey(buf[:0], h.Name)
	n := len(buf)
	buf = h.append(buf)
	return buf, b.Set(buf[:n], buf[n:])
}
