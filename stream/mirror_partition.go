package streams

import (
	"math"
	"slices"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/rdb"
)

// A mirror defines its copy of a partitioned stream by the changes that a client could make, so that the copy is
// a working stream whenever it is promoted. Only entries, watermarks and the positions of groups go to the partitions directly.

// FeedPart describes a root or a partition.
type FeedPart struct {
	Root  uint64 // the value number of the root
	Busy  bool   `json:",omitempty"` // commands must wait for a change
	Epoch uint64 `json:",omitempty"` // of the mirror that has its name, in its shard; only _HEAD sets it

	// Of a partition:
	Closed ID   `json:",omitzero"`  // it gets no more entries up to this ID
	Cuts   []ID `json:",omitempty"` // one for each SCALE since it exists

	// Of a root:
	Layout  *partition.Layout `json:",omitempty"`
	Options FeedOptions       `json:",omitempty"` // of XCFGSET
	Source  []byte            `json:",omitempty"` // the root that sends its dead letters here
	Open    bool              `json:",omitempty"` // Busy does not count; see FeedHeads.Unfold
}

// FeedOptions is Options with values that JSON leaves intact.
type FeedOptions map[string][]byte

// ForFeed returns o as FeedOptions.
func (o Options) ForFeed() FeedOptions {
	out := make(FeedOptions, len(o))
	for name, value := range o {
		out[name] = []byte(value)
	}
	return out
}

// FeedEnd is the answer to MILLRACE FEED CLOSE.
type FeedEnd struct {
	Root     uint64 // the value number of the root; 0: there is none, or it is being changed
	Readable ID     // the greatest ID that a merged read may return now
}

// IsRoot reports whether h describes the root of a partitioned stream.
func (h *FeedHead) IsRoot() bool { return h.Part != nil && h.Part.Layout != nil }

// IsPartition reports whether h describes a partition.
func (h *FeedHead) IsPartition() bool { return h.Part != nil && h.Part.Layout == nil }

// IsCopy reports whether h, a reply of _HEAD, describes a root or a partition that its present mirror has copied from the value with a number.
func (h *FeedHead) IsCopy(of uint64) bool {
	return h.Part != nil && h.Part.Epoch != 0 && h.Origin == Origin{h.Part.Epoch, of}
}

// feedPart describes the root or partition h.
func (tx *Tx) feedPart(h *Head) (*FeedPart, error) {
	p := &FeedPart{Root: h.part.stamp.Number, Busy: h.part.phase == phaseClosed}
	if h.isPartition() {
		p.Closed, p.Cuts = h.closedUpTo(), h.part.family.cuts
		return p, nil
	}
	own := optionsOf(h)
	o := RetentionOf(&rdb.Stream{Policy: own.rules.append(nil), Compact: []byte(h.compaction.field)})
	o["idmp-duration"], o["idmp-maxsize"] = strconv.FormatUint(own.idmpSeconds, 10), strconv.FormatUint(own.idmpSize, 10)
	p.Options = o.ForFeed()
	source, err := tx.letterSource(h)
	if source != nil {
		p.Source = source.Name
	}
	if err == nil {
		p.Layout, err = tx.layout(h)
	}
	return p, err
}

// Unfold makes Heads describe all streams as they are. A node of version 1.2 sends a page in another form:
//
//   - Partitions stand in a list of their own.
//   - A root seems to have entries, and one with an origin seems to be busy.
//   - A stream with an ordered group seems to have too many groups.
func (page *FeedHeads) Unfold() {
	for i := range page.Heads {
		h := &page.Heads[i]
		if h.MoreGroups = h.MoreGroups && !h.AllGroups; h.IsRoot() {
			h.Last, h.Part.Busy, h.Part.Open = ID{}, h.Part.Busy && !h.Part.Open, false
		}
	}
	page.Heads, page.Partitions = append(page.Heads, page.Partitions...), nil
}

// _HEAD key [STATE]: the FeedHead of one stream, without its cursor. Its Number is 0 if there is none.
var headCmd = keyspace.Command{
	Command: command.Command{
		Name: "_head", Arity: -2, Flags: command.ReadOnly | command.Internal, Group: "server", Level: level.Three,
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Summary: "Describes one stream for a mirror.",
	},
	Run: withTx(runHead),
}

func runHead(tx *Tx, argv [][]byte) (resp.Value, error) {
	withState, ok := tx.wantsState(argv[2:])
	if !ok {
		return *command.WrongArity("_head"), nil
	}
	c := censusWalk{tx: tx}
	h, err := c.stream(argv[1])
	if err != nil || h == nil {
		return jsonValue(FeedHead{}, err)
	}
	head, err := c.feedHead(h, withState)
	if err == nil && head.Part != nil {
		var m *Mirror
		if m, err = tx.copiedBy(h); m != nil {
			head.Part.Epoch = m.Epoch
		}
	}
	return jsonValue(head, err)
}

// copiedBy returns the mirror that writes the root or partition h, or nil. Unlike mirrorOf, it also works in a read.
func (tx *Tx) copiedBy(h *Head) (*Mirror, error) {
	all, err := loadMirrors(tx.KV, tx.FirstSlot)
	if i := slices.IndexFunc(all, func(m Mirror) bool { return m.holds() && m.Covers(h.rootName()) }); i >= 0 {
		return &all[i], err
	}
	return nil, err
}

// _MIRRORPART key epoch last origin number [watermark]: _MIRRORED for the partition with a value number, which it never creates. It
// also sets the watermark, which may lower it.
var mirrorPart = keyspace.Command{
	Command: command.Command{
		Name: "_mirrorpart", Arity: -6, Flags: command.Write | command.Internal | command.Guard, Group: "server", Level: level.Three,
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Summary: "Decides whether a write of a mirror to a partition is run.",
	},
	Work: keyspace.ValueWork,
	Run:  withTx(runMirrorPart),
}

func runMirrorPart(tx *Tx, argv [][]byte) (resp.Value, error) {
	number, _ := keyspace.ParseUnsigned(argv[5])
	watermark, refusal := parseIDs(argv[6:])
	if refusal != nil || len(watermark) > 1 || len(watermark) == 1 && watermark[0].MS > math.MaxInt64 {
		return command.ErrSyntax, nil
	}
	h, err := tx.head(argv[1])
	if err != nil || !h.isPartition() || h.Number != number || h.part.phase == phaseClosed {
		return resp.Null(), err
	}
	v, err := tx.admitMirror(argv)
	if err == nil && !v.IsNull() && len(watermark) == 1 {
		h.part.watermark = watermark[0]
		tx.dirty(h)
	}
	return v, err
}

// _MIRRORCHANGE name epoch number origin [word …]: runs _XCHANGE with the words for a mirror. It answers null unless the mirror follows and
// the root has this value number; 0 means that the name is free. Only CONVERT takes an ordinary stream. An origin above 0 becomes that of the root.
var mirrorChange = keyspace.Command{
	Command: command.Command{
		Name: "_mirrorchange", Arity: -5, Flags: command.Write | command.Internal | command.Guard, Group: "server", Level: level.Three,
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Summary: "Begins a change of a partitioned stream for a mirror.",
	},
	Work: changeWork,
	Run:  withTx(runMirrorChange),
}

func runMirrorChange(tx *Tx, argv [][]byte) (resp.Value, error) {
	name, words := argv[1], argv[5:]
	epoch, _ := keyspace.ParseUnsigned(argv[2])
	number, _ := keyspace.ParseUnsigned(argv[3])
	origin, _ := keyspace.ParseUnsigned(argv[4])
	if m := tx.mirrorOf(name); m == nil || m.State != MirrorFollowing || m.Epoch != epoch || tx.Level < level.Three {
		return resp.Null(), nil
	}
	h, err := tx.head(name)
	converts := len(words) > 0 && command.IsWord(words[0], "CONVERT") && tx.Level >= level.Four
	switch {
	case err != nil:
		return resp.Value{}, err
	case h != nil && h.Type != keyspace.TypeStream:
		return keyspace.ErrWrongType, nil
	case (h == nil) != (number == 0) || h != nil && (h.isRoot() == converts || h.Number != number):
		return resp.Null(), nil
	}
	reply := resp.OK
	if len(words) > 0 {
		if linked, err := tx.spreadsByLetters(h, words[0]); linked || err != nil {
			return resp.Null(), err
		}
		tx.mirroring = true
		reply, err = runXChange(tx, slices.Concat(argv[:2], words))
		if tx.mirroring = false; err != nil || reply.IsErr() {
			return reply, err
		}
	}
	if h, err = tx.head(name); h.isRoot() && origin != 0 {
		h.Origin = Origin{epoch, origin}
		tx.dirty(h)
	}
	return reply, err
}

// spreadsByLetters reports whether a change of the root h, which may be nil, would depend on a stream that DEAD-LETTER links with it. A
// mirror copies each stream at its own pace, so it takes such links back first.
func (tx *Tx) spreadsByLetters(h *Head, change []byte) (bool, error) {
	scales := command.IsWord(change, "SCALE")
	if h == nil || !scales && !command.IsWord(change, "DEL") {
		return false, nil
	}
	source, err := tx.letterSource(h)
	if err != nil || source != nil || !scales {
		return source != nil, err
	}
	names, err := tx.deadNames(h)
	return len(names) > 0, err
}

// maxWokenAtPromotion bounds the names on the agenda that a promotion looks at. Further copies wait for mirroredPauseMS at most.
const maxWokenAtPromotion = 1024

// wakeCopies makes the streams due whose work has rested until the promotion. Below level.MirrorsCarryState these are only the
// partitions that may have to release their children.
func (tx *Tx) wakeCopies() error {
	all := tx.Level >= level.MirrorsCarryState
	if !tx.state.Sys.Partitioned && !all {
		return nil
	}
	var names [][]byte
	left := maxWokenAtPromotion
	err := tx.EachSection(func(sec *keyspace.Section) (bool, error) {
		t := sec.Times(kv.SystemAgenda)
		if !t.Due(tx.NowMS + mirroredPauseMS) {
			return true, nil
		}
		lo, hi := keyspace.TimeBounds(sec.Slot, kv.SystemAgenda, t.FirstMS)
		err := tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
			atMS, name := keyspace.TimeOfKey(key)
			if _, _, ok := partition.ParseName(name); ok || all {
				names = append(names, slices.Clone(name))
			}
			left--
			return left > 0 && atMS <= tx.NowMS+mirroredPauseMS, nil
		})
		return left > 0, err
	})
	for _, name := range names {
		h, errHead := tx.loadHead(name)
		err = keyspace.FirstError(err, errHead)
		isParent := h.isPartition() && h.part.owes > 0
		isCopy := all && h != nil && h.Origin.Epoch != 0
		if err == nil && (isParent || isCopy) {
			err = tx.wake(h, tx.NowMS)
		}
	}
	return err
}
