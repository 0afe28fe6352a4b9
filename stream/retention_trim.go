package streams

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// XTRIM key MAXLEN | MINID [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]: deletes
// entries from the start of a stream and answers their number.
var xtrim = keyspace.Command{
	Command: command.Command{
		Name: "xtrim", Arity: -4, Flags: command.Write,
		Tips:  []string{"nondeterministic_output"},
		Usage: "key trim:(strategy:(MAXLEN|MINID) operator:[equal==|approximately=~] threshold [LIMIT count:int]) condition:[KEEPREF|DELREF|ACKED]",
		History: []string{
			"6.2.0 `MINID` and `LIMIT` are new.",
			"8.2.0 `KEEPREF`, `DELREF`, `ACKED` are new.",
		},
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW delete"},
		Categories: []string{"write", "stream", "slow"},
		Since:      "5.0.0", Group: "stream",
		Summary:    "Removes the oldest entries of a stream.",
		Complexity: "O(C) for C chunks that go, plus the entries of one chunk; with DELREF or ACKED, O(N*G) for N entries and G groups.",
		Check: func(argv [][]byte) *resp.Value {
			_, refusal := parseTrim(argv)
			return refusal
		},
	},
	Work: trimWork,
	Run:  withTx(runXTrim),
}

var errTrimStrategy = resp.Err("ERR syntax error, XTRIM must be called with a trimming strategy")

func parseTrim(argv [][]byte) (t trimArgs, refusal *resp.Value) {
	for i := 2; i < len(argv); i++ {
		last, refusal := t.option(argv, i)
		if refusal != nil {
			return t, refusal
		}
		if last < i {
			return t, &command.ErrSyntax
		}
		i = last
	}
	switch {
	case t.limit > 0 && t.by == trimNone:
		return t, &errLimitAlone
	case t.by == trimNone:
		return t, &errTrimStrategy
	}
	return t, t.check()
}

// ofAddMark ends the XTRIM that takes the MINID of an XADD to the other partitions. Like the trim of the XADD itself, it takes
// whole cold blocks, and so needs no bucket. The mark needs level 4, and Command.Check refuses it from clients.
const ofAddMark = "_OFADD"

func runXTrim(tx *Tx, argv [][]byte) (resp.Value, error) {
	last := argv[len(argv)-1]
	byAdd := string(last) == ofAddMark && tx.Level >= level.Four
	if byAdd || isStepMark(last) {
		argv = argv[:len(argv)-1]
	}
	t, refusal := parseTrim(argv)
	if refusal != nil {
		return *refusal, nil
	}
	t.byAdd = byAdd
	h, refusal, err := tx.stream(argv[1])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case isStepMark(last):
		return tx.trimStep(argv[1], h, t, last)
	case h == nil:
		return resp.Int(0), nil
	}
	n, err := tx.trimOrLeave(h, t)
	return resp.Int(int64(n)), err
}

// trimBy is a trimming strategy.
type trimBy uint8

const (
	trimNone   trimBy = iota
	trimMaxLen        // keep the newest maxLen entries
	trimMinID         // keep the entries from minID on
)

// trimArgs holds the trimming options of XADD and XTRIM.
type trimArgs struct {
	by         trimBy
	approx     bool // "~"
	limitGiven bool
	refs       refPolicy
	refsGiven  bool
	maxLen     uint64
	minID      ID
	limit      uint64 // entries that one call may delete; zero: any number

	byAdd bool // whether it is the trim of an XADD

	// These are for the rest of a trim; see retention_trim_rest.go.
	end      ID           // a trim by MAXLEN deletes nothing from this ID on; 0-0: it has no such bound
	passed   passedBlocks // the trim advances it; see retention_trim_cold.go
	resumed  bool         // whether an earlier run has stopped at its bound
	stepWork int          // a lower bound of work than the usual one; unlike work, it changes no rule of the trim

	givenMinID ID // the MINID of the client, if a later step has lowered minID

	until ID  // entries go only before it, because a group may hold the next; 0-0: all may
	work  int // only for policies: operations on the key space after which the trim ends; zero: its usual bound
	// unheldOnly is for the policy of a stream with spared entries: only the chunks go that sparingTrim.dropUnheld can take.
	unheldOnly bool
	// worked is set by the trim: about the operations that it has made.
	worked int
	// stopped is set by the trim: it has ended at its bound of work, and another run would get further.
	stopped bool
}

// The default LIMIT of a trim with "~" is this many full chunks, or defaultTrimLimit
// entries when chunks have no greatest number of entries; at most maxTrimLimit.
const (
	defaultTrimChunks = 100
	defaultTrimLimit  = 10000
	maxTrimLimit      = 1000000
)

// Refusals of trimming options.
var (
	errTrimTwice      = resp.Err("ERR syntax error, MAXLEN and MINID options at the same time are not compatible")
	errMaxLenNegative = resp.Err("ERR The MAXLEN argument must be >= 0.")
	errLimitNegative  = resp.Err("ERR The LIMIT argument must be >= 0.")
	errLimitAlone     = resp.Err("ERR syntax error, LIMIT cannot be used without specifying a trimming strategy")
	errLimitExact     = resp.Err("ERR syntax error, LIMIT cannot be used without the special ~ option")
)

// option reads a trimming option at argv[i] and returns the index of its last word, or i-1
// when there is no trimming option.
func (t *trimArgs) option(argv [][]byte, i int) (int, *resp.Value) {
	more := len(argv) - 1 - i
	word := argv[i]
	switch {
	case more > 0 && (command.IsWord(word, "MAXLEN") || command.IsWord(word, "MINID")):
		if t.by != trimNone {
			return i, &errTrimTwice
		}
		t.by = trimMaxLen
		if command.IsWord(word, "MINID") {
			t.by = trimMinID
		}
		i++
		if more >= 2 && len(argv[i]) == 1 && (argv[i][0] == '~' || argv[i][0] == '=') {
			t.approx = argv[i][0] == '~'
			i++
		}
		return i, t.threshold(argv[i])
	case more > 0 && command.IsWord(word, "LIMIT"):
		n, ok := command.ParseInt(argv[i+1])
		switch {
		case !ok:
			return i, &command.ErrNotInteger
		case n < 0:
			return i, &errLimitNegative
		}
		t.limit, t.limitGiven = uint64(n), true
		return i + 1, nil
	case !t.refsGiven:
		if t.refs, t.refsGiven = parseRefPolicy(word); t.refsGiven {
			return i, nil
		}
	}
	return i - 1, nil
}

func (t *trimArgs) threshold(word []byte) *resp.Value {
	if t.by == trimMinID {
		id, ok := parseID(word, 0)
		if !ok {
			return &errInvalidID
		}
		t.minID = id
		return nil
	}
	n, ok := command.ParseInt(word)
	switch {
	case !ok:
		return &command.ErrNotInteger
	case n < 0:
		return &errMaxLenNegative
	}
	t.maxLen = uint64(n)
	return nil
}

// check refuses contradictory options. It is called after the last option.
func (t *trimArgs) check() *resp.Value {
	switch {
	case t.limit > 0 && t.by == trimNone:
		return &errLimitAlone
	case t.limitGiven && !t.approx:
		return &errLimitExact
	}
	return nil
}

// effectiveLimit returns the largest number of entries that one call may delete. Exact
// trims have no limit, because they delete long runs with one tombstone.
func (t *trimArgs) effectiveLimit(chunkMaxEntries uint64) uint64 {
	switch {
	case !t.approx && !t.limitGiven: // only Tx.refuseGrowth makes an exact trim with a limit
		return math.MaxUint64
	case t.limitGiven && t.limit == 0:
		return math.MaxUint64
	case t.limitGiven:
		return t.limit
	case chunkMaxEntries == 0:
		return defaultTrimLimit
	}
	return min(defaultTrimChunks*min(chunkMaxEntries, maxTrimLimit), maxTrimLimit)
}

// chunksOnly reports whether only whole chunks may be deleted. In Redis "~" means that only
// with KEEPREF; with DELREF and ACKED it only sets a limit.
func (t *trimArgs) chunksOnly() bool { return t.approx && t.refs == keepRef }

// endsBy reports whether until keeps the trim from the entry id.
func (t *trimArgs) endsBy(id ID) bool { return !t.until.IsZero() && !id.Less(t.until) }

// whole reports whether the trim may delete all of c, the first chunk of a stream with
// length entries.
func (t *trimArgs) whole(c *chunk, length uint64) bool {
	if t.endsBy(c.Last) {
		return false
	}
	if t.by == trimMaxLen {
		return length >= c.Live && length-c.Live >= t.maxLen
	}
	return c.Last.Less(t.minID)
}

// all reports whether the trim may delete h with all its chunks.
func (t *trimArgs) all(h *Head) bool {
	if t.endsBy(h.Tail.Last) {
		return false
	}
	if t.by == trimMaxLen {
		return t.maxLen == 0
	}
	return h.Tail.Last.Less(t.minID)
}

// idle reports whether the trim deletes nothing from h.
func (t *trimArgs) idle(h *Head) bool {
	switch {
	case t.by == trimNone || h.Length == 0:
		return true
	case t.by == trimMaxLen:
		return h.Length <= t.maxLen
	}
	return !h.First.Less(t.minID)
}

// trim deletes entries from the start of h and returns their number.
func (tx *Tx) trim(h *Head, t *trimArgs) (uint64, error) {
	n, err := tx.trimStart(h, t)
	if n > 0 && err == nil {
		err = tx.noteCapped(h, t, t.refs)
	}
	return n, err
}

// trimStart is trim for h alone.
func (tx *Tx) trimStart(h *Head, t *trimArgs) (uint64, error) {
	if t.idle(h) {
		return tx.dropStart(h, t)
	}
	spares := tx.Level >= level.TrimsSpareJobs && h.GroupCount > 0 && !tx.mirroring
	if spares && t.refs != ackedRef {
		return tx.trimAround(h, t)
	}
	if mayDropChunks := !spares || h.hasCold(); mayDropChunks && h.spared.count > 0 {
		if err := tx.forgetSpared(h); err != nil {
			return 0, err
		}
	}
	return tx.dropCounted(h, t)
}

// dropCounted is dropStart, and counts the entries for the groups. Spared ones were counted before.
func (tx *Tx) dropCounted(h *Head, t *trimArgs) (uint64, error) {
	before := h.unspared()
	n, err := tx.dropStart(h, t)
	if tx.countsRemovals(h) {
		h.removed.trimmed += before - h.unspared()
	}
	return n, err
}

// dropStart deletes the entries of a trim that spares none. The rule is that of
// Redis's streamTrim. It works in two steps: first it deletes whole chunks, and then
// entries at the start of the next chunk, unless only whole chunks may go.
func (tx *Tx) dropStart(h *Head, t *trimArgs) (uint64, error) {
	if h.deadTail() && t.by == trimMinID && t.whole(&h.Tail, 0) {
		tx.dirty(h)
		return 0, tx.dropTail(h)
	}
	if t.idle(h) {
		return 0, nil
	}
	if t.refs != keepRef && h.GroupCount > 0 {
		return tx.trimRefs(h, t)
	}
	tx.touchStopped(h)
	front, err := tx.frontChunk(h)
	if err != nil {
		return 0, err
	}
	limit := t.effectiveLimit(tx.Settings().ChunkMaxEntries)
	if h.isCold(front.First) { // or a LIMIT below the entries of a block would keep them for ever
		limit = max(limit, front.Live)
	}
	if front.Live > limit {
		return 0, nil
	}
	if t.all(h) && limit >= h.Length {
		n := h.Length
		return n, tx.dropAll(h)
	}
	if !t.whole(&front, h.Length) {
		if t.chunksOnly() {
			return 0, nil
		}
		return tx.trimWithin(h, front, t)
	}
	cut, deleted, err := tx.dropChunks(h, front, t, limit)
	ended := t.whole(&cut, h.Length) // early; see maxTrimChunks
	t.stopped = ended && h.Length > 0 && cut.Live <= limit-deleted
	if err != nil || h.Length == 0 || t.chunksOnly() || deleted+cut.Live > limit || ended {
		return deleted, err
	}
	more, err := tx.trimWithin(h, cut, t)
	return deleted + more, err
}

// trimWithin deletes entries from the start of c, the first chunk of h, which does not go
// as a whole, and returns their number. With MINID it may still delete all live entries
// of c, when the last ID of c was deleted before and is not below the minimal ID.
func (tx *Tx) trimWithin(h *Head, c chunk, t *trimArgs) (uint64, error) {
	// After dropChunks, First may be a deleted entry of c.
	if err := tx.settle(h); err != nil {
		return 0, err
	}
	if h.isCold(c.First) && (t.blocksOnly() || t.idle(h)) {
		return 0, nil
	}
	count, upTo, err := tx.countWithin(h, t)
	if err != nil || count == 0 {
		return 0, err
	}
	if count == h.Length {
		c.drop(count)
		err := tx.dropAll(h)
		h.keepDead(c)
		return count, err
	}
	if err := tx.dropEntries(h, count, upTo); err != nil {
		return 0, err
	}
	c.drop(count)
	return count, tx.updateChunk(h, &c)
}

// countWithin returns the number of entries of the first chunk of h that go, and the first
// entry of h that stays.
func (tx *Tx) countWithin(h *Head, t *trimArgs) (count uint64, upTo ID, err error) {
	if t.by == trimMaxLen && t.until.IsZero() {
		if h.Length <= t.maxLen {
			return 0, ID{}, nil
		}
		count = h.Length - t.maxLen
		upTo, err = tx.entryAfter(h, count)
		return count, upTo, err
	}
	err = tx.eachFrontID(h, func(id ID) (bool, error) {
		isNamed := id.Less(t.minID)
		if t.by == trimMaxLen {
			isNamed = h.Length-count > t.maxLen
		}
		if isNamed && !t.endsBy(id) {
			count++
			return true, tx.Step(1)
		}
		upTo = id
		return false, nil
	})
	return count, upTo, err
}

// dropEntries deletes the first count entries of h, which are those before the live entry upTo. The caller
// updates their chunks.
func (tx *Tx) dropEntries(h *Head, count uint64, upTo ID) error {
	var err error
	fillsRanges := tx.Level >= level.TrimsDeleteRanges && h.Length/2 >= trimmedRangeMin
	switch {
	case !h.span.none() || h.hasCold() || fillsRanges:
		h.ahead = slices.Delete(h.ahead, 0, int(min(count, uint64(len(h.ahead)))))
		return tx.leaveBefore(h, count, upTo)
	case count <= uint64(len(h.ahead)):
		err = tx.Batch.Delete(tx.idKey(h, kindEntry, h.First))
		for _, id := range h.ahead[:count-1] {
			err = keyspace.FirstError(err, tx.Batch.Delete(tx.idKey(h, kindEntry, id)))
		}
		h.ahead = slices.Delete(h.ahead, 0, int(count))
	default:
		h.ahead = h.ahead[:0]
		err = tx.deleteSpan(h, kindEntry, h.First, upTo, count)
	}
	if err != nil {
		return fmt.Errorf("trim entries of %q: %w", h.Name, err)
	}
	h.Length -= count
	h.First = upTo
	tx.Modify(&h.Key)
	return nil
}

// dropAll deletes all entries and chunks of h.
func (tx *Tx) dropAll(h *Head) error {
	from := h.hotFrom()
	if h.trimmed.count > 0 {
		from = h.trimmed.from
	}
	// Both ranges are narrow, so that they neither overlap nor cross the tombstones of other trims.
	last := maxID(from, h.span.end(h.LastEntry))
	err := tx.deleteKeys(from.appendBytes(h.namedKey(kindEntry, nil)), h.appendEntriesEnd(nil, last), h.trimmed.count+h.Length)
	if err == nil && h.Chunks > 1 {
		err = tx.deleteSpan(h, kindChunk, h.front.First, h.Tail.First, h.Chunks) // from 0-0 if the front is not cached
	}
	if err != nil {
		return fmt.Errorf("trim all of %q: %w", h.Name, err)
	}
	h.Length, h.Chunks = 0, 0
	h.First, h.LastEntry = ID{}, ID{}
	h.trimmed, h.open = trimmedHead{}, nil
	h.Tail, h.front, h.frontDirty, h.following = chunk{}, chunk{}, false, nil
	h.ahead = h.ahead[:0]
	if p := h.policy; p != nil {
		p.sizes.bytes = 0
	}
	tx.Modify(&h.Key)
	if h.hasCold() {
		return tx.releaseCold(h)
	}
	return nil
}

// deleteSpan deletes h's records of kind with IDs in [from, end), of which there are about count.
func (tx *Tx) deleteSpan(h *Head, kind byte, from, end ID, count uint64) error {
	// Not in tx.KeyBuf, because the scan below builds other keys there.
	return tx.deleteKeys(from.appendBytes(append(append([]byte(nil), h.Prefix...), kind)),
		end.appendBytes(append(append([]byte(nil), h.Prefix...), kind)), count)
}

// deleteKeys deletes the keys in [lo, hi), of which there are about count.
func (tx *Tx) deleteKeys(lo, hi []byte, count uint64) error {
	if count >= rangeDeleteMin {
		return tx.Batch.DeleteRange(lo, hi)
	}
	return tx.DeleteEach(lo, hi)
}

// maxTrimChunks bounds the records of chunks that a trim reads from the start of a stream, and then from
// its end, to find the first chunk that stays. If that lies deeper on both sides, the trim deletes the
// chunks that it has read from the start, and leaves a rest. A chunk has up to 4 KiB by default, so this
// happens only in streams of more than 256 MB.
const maxTrimChunks = 1 << 15

// chunkCut is the place where a trim cuts a stream.
type chunkCut struct {
	first   chunk  // the first chunk that stays; empty if all go
	deleted uint64 // entries before it
	chunks  uint64 // chunks before it
	size    uint64 // what Head.sizeOf says of the chunks before it
	cold    uint64 // the part of size that is cold
}

// dropChunks deletes the first chunks of h that may go as a whole, with their entries.
// front is the first chunk, which may go. It returns the first chunk that stays and the
// number of deleted entries.
func (tx *Tx) dropChunks(h *Head, front chunk, t *trimArgs, limit uint64) (cut chunk, deleted uint64, err error) {
	c, found, err := tx.cutFromStart(h, front, t, limit)
	t.worked += int(c.chunks) + 1
	if err == nil && !found && limit >= h.Length && t.work == 0 && t.stepWork == 0 {
		var better chunkCut
		if better, found, err = tx.cutFromEnd(h, t); found {
			c, h.following = better, nil
			if h.policy != nil {
				h.policy.sizes = sizesHead{} // they have to be added up again
			}
			if h.hasCold() {
				h.tier.bytes = 0
			}
		}
	}
	if err != nil {
		return chunk{}, 0, fmt.Errorf("trim chunks of %q: %w", h.Name, err)
	}
	if c.chunks == h.Chunks {
		return chunk{}, c.deleted, tx.dropAll(h)
	}
	if c.chunks == 1 {
		err = tx.Batch.Delete(tx.idKey(h, kindChunk, front.First))
	} else {
		err = tx.deleteSpan(h, kindChunk, front.First, c.first.First, c.chunks)
	}
	if err != nil {
		return chunk{}, 0, fmt.Errorf("trim chunks of %q: %w", h.Name, err)
	}
	if h.policy != nil {
		h.policy.sizes.bytes -= c.size
	}
	if h.hasCold() {
		h.tier.bytes -= c.cold
	}
	h.Chunks -= c.chunks
	h.front, h.frontDirty = chunk{}, false
	if h.Chunks > 1 {
		h.front = c.first
	}
	if c.chunks > h.frontDepth() { // a long trim has read further ahead than the cache may keep
		h.following = nil
	}
	return c.first, c.deleted, tx.leaveEntries(h, c.deleted, &c.first)
}

// cutFromStart reads the chunks of h from the start. found is false if it has read maxTrimChunks of them
// and all may go.
func (tx *Tx) cutFromStart(h *Head, front chunk, t *trimArgs, limit uint64) (cut chunkCut, found bool, err error) {
	length, most := h.Length, uint64(cmp.Or(t.work, t.stepWork, tx.state.TrimBound, maxTrimChunks))
	for cut.first = front; cut.chunks < most; {
		c := &cut.first
		if t.by == trimMaxLen && length <= t.maxLen || c.Live > limit-cut.deleted || !t.whole(c, length) {
			return cut, true, nil
		}
		length -= c.Live
		cut.size += h.sizeOf(c)
		if h.isCold(c.First) {
			cut.cold += h.sizeOf(c)
		}
		cut.deleted += c.Live
		cut.chunks++
		switch h.Chunks - cut.chunks {
		case 0:
			return cut, true, nil
		case 1:
			cut.first = h.Tail
		default:
			// Twice as many each time, so that a long trim needs few iterators.
			if cut.first, err = tx.chunkAfter(h, c, cut.chunks); err != nil {
				return cut, false, err
			}
		}
	}
	return cut, false, nil
}

// cutFromEnd reads the chunks of h from the end. found is false if it has read maxTrimChunks of them and
// all stay.
func (tx *Tx) cutFromEnd(h *Head, t *trimArgs) (cut chunkCut, found bool, err error) {
	kept, chunks := uint64(0), uint64(0)
	stays := func(c *chunk) bool {
		isNamed := t.by == trimMaxLen && kept >= t.maxLen || t.by == trimMinID && c.Last.Less(t.minID)
		if isNamed && !t.endsBy(c.Last) {
			return false
		}
		cut.first = *c
		kept += c.Live
		chunks++
		return true
	}
	if !stays(&h.Tail) {
		return cut, false, nil // impossible, because then the whole stream goes
	}
	most := uint64(cmp.Or(tx.state.TrimBound, maxTrimChunks))
	it, err := tx.KV.Iter(tx.bounds(h, kindChunk, h.First, h.Tail.First))
	if err != nil {
		return cut, false, err
	}
	c, ok, err := chunkAt(it, it.Last())
	for ok && err == nil && !found && chunks < most {
		if c.First != h.Tail.First && !stays(&c) {
			found = true
			break
		}
		c, ok, err = chunkAt(it, it.Prev())
	}
	cut.deleted, cut.chunks = h.Length-kept, h.Chunks-chunks
	return cut, found, keyspace.FirstError(err, it.Close())
}
