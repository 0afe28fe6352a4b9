package stream

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/base/mutant"
	"millrace/internal/format/cold"
	"millrace/kv"
	"millrace/resp"
)

// maxCached bounds the decoded heads of a State. When there are more at the end of a batch,
// some are dropped and read again when commands need them.
const maxCached = 4096

// cachedPerSlot raises that bound for a shard with many slots. So three shards keep as many heads together as eight.
const cachedPerSlot = 2

// maxCachedNames bounds the names of decoded heads, in bytes: 4,096 long ones would take 500 MB. All heads
// are dropped at the end of the batch in which the names since the last time have so many bytes.
const maxCachedNames = 16 << 20

// ErrUnknownCommand is the error of Apply for a command that is not in the table. A newer
// version proposed it. This replica must stop, because skipping the command would make its
// state differ from the state of replicas that know it.
var ErrUnknownCommand = errors.New("stream: unknown command in a record")

// State is the state machine of one shard: the names of a run of slots. It keeps changed
// heads in memory until Flush. Therefore many commands on one stream in a batch write its
// head only once.
//
// The goroutine that applies records owns a State: only it may call BeginRecord, Apply, EndRecord, Flush,
// Committed, Reset and Touched. The other methods use no field that changes, and may run at the same
// time.
type State struct {
	firstSlot, lastSlot uint16

	level atomic.Uint32 // see SetLevel
	draws atomic.Uint64 // random choices of reads; see Tx.generatorFor

	cached map[string]*Head // the decoded heads, by name
	// dropped are names that were removed lately, and not added again. Pebble steps over all versions of a deleted key, and
	// a lock or a list that is mostly empty leaves thousands of them. It has the bounds of cached.
	dropped map[string]struct{}
	// cachedNames are the bytes of the names of heads decoded since all were dropped; see maxCachedNames.
	cachedNames int
	dirty       []*Head    // heads that Flush has to write
	removed     []keyRange // of removed values, groups and entries, for which Flush writes range tombstones
	bulky       []*Head    // heads with maxGroupCached or more decoded groups and consumers
	decoded     int        // groups and consumers decoded since all were dropped; see maxDecoded
	sys         *system    // nil until loaded
	// sections are those loaded, by the slot of their system keys; changedSections are those that Flush has
	// to write.
	sections        map[uint16]*section
	changedSections []*section
	touched         [][]byte // names that Touched will return

	open openBlocks // the entries that the record has added

	published []byte // see Published

	runHolders []runHolder // groups with runs in memory
	runMemory  int         // about the memory of these runs; see maxRunMemory

	rules       []policyRule // of stream-policies; see Tx.policies
	rulesLoaded bool
	mirrors     []Mirror // loaded with sys

	withRecent int // about the number of cached heads with copies of entries; see maxRecentStreams

	withAhead    int // about the number of cached heads with room for entries read ahead
	aheadRefused int // reads that found no such room; see boundAhead

	// touchedAll means that every name was touched, and the names in touched afterwards.
	touchedAll bool
	round      uint64         // number of calls of Touched, plus one
	idArena    []byte         // buffer of newID
	flushBuf   []byte         // buffer of Flush for keys and values
	lookups    *Lookups       // of reads; nil: not counted
	changes    *atomic.Uint64 // see CountChanges; nil: not counted
	tx         Tx             // of the call being applied; reused
	reply      [1]resp.Value  // of a call with one command; reused

	events    *Events    // nil: not counted
	jobEvents *JobEvents // likewise

	compiled   compiledScripts
	lastScript scriptSHA // of the call being applied; see Tx.stepScript

	intents intentNews
	tooCold int // see deliverWithout; zero outside of it

	loaded     *loadedList   // nil until read
	coldBlocks decodedBlocks // some of them
	missed     *cold.Miss    // see Missed
	wishes     []cold.Ref    // see Wishes

	spendthrift bool // see IgnoreBudget

	markToken, markRate uint64 // see Marked
}

// keyRange is the keys from lo up to hi, excluded.
type keyRange struct{ lo, hi []byte }

// NewState returns the state machine of a shard with the slots firstSlot to lastSlot.
func NewState(firstSlot, lastSlot uint16) *State {
	s := &State{firstSlot: firstSlot, lastSlot: lastSlot, cached: make(map[string]*Head), sections: make(map[uint16]*section), round: 1}
	s.dropped = make(map[string]struct{})
	s.SetLevel(level.Served.Max)
	return s
}

// Apply runs the commands of one call at nowMS: a single command, or all of an EXEC. It
// returns one reply for each command, or the refusal of the whole call, which then has
// changed nothing. Such a refusal may be a redirect; see partition_guard.go. After a Guard command that answers null, the other commands of the call
// are not run, and their replies are null. The slice of replies is valid until the next call. An error means that this
// replica cannot go on.
func (s *State) Apply(b kv.Batch, nowMS int64, cmds [][][]byte) (replies []resp.Value, refusal *resp.Value, err error) {
	if s.sys == nil {
		sys, err := loadSystem(b, s.firstSlot)
		if err == nil {
			s.mirrors, err = loadMirrors(b, s.firstSlot)
		}
		if err != nil {
			return nil, nil, err
		}
		s.sys = sys
	}
	active := max(s.recordLevel(), s.sys.level)
	budget, undoable := budgetOf(cmds)
	if mutant.BudgetOnLeaderOnly && s.spendthrift {
		budget, undoable = math.MaxInt, false
	}
	s.missed = nil
	s.tx = Tx{
		NowMS: nowMS, Level: active, firstSlot: s.firstSlot, lastSlot: s.lastSlot, kv: b, batch: b, state: s, budget: budget,
		keyBuf: s.tx.keyBuf, valueBuf: s.tx.valueBuf, unsettled: s.tx.unsettled[:0], loosened: s.tx.loosened[:0],
		closedIter: s.tx.closedIter, searches: s.tx.searches[:0], ruled: s.tx.ruled[:0],
	}
	if active < level.Three && slices.ContainsFunc(cmds, needsLevelThree) {
		return nil, &errEarly, nil
	}
	if !undoable && s.sys.tiered {
		if undoable, err = s.tx.mayMiss(cmds[0]); err != nil {
			return nil, nil, err
		}
	}
	var point savepoint
	if undoable {
		if point, err = s.save(b); err != nil {
			return nil, nil, err
		}
	}
	if len(cmds) > 1 {
		if refusal, err = s.tx.checkCall(cmds); refusal != nil || err != nil {
			return nil, refusal, err
		}
	}
	if replies, err = s.run(cmds); s.tx.redirected && len(cmds) == 1 {
		return nil, &replies[0], nil
	}
	if err == nil && s.tx.spent <= s.tx.budget && s.tx.miss == nil {
		if err = s.tx.applyPolicies(); err == nil {
			err = s.tx.watchCuts()
		}
		if errors.Is(err, errOverspent) {
			s.tx.spent, err = s.tx.budget+1, nil
		}
	}
	if s.tx.isMiss(err) {
		refusal, err = s.refuseMiss(point, undoable)
		if refusal == &errTooCold && err == nil && s.tx.ofPart > 0 && s.tooCold == 0 {
			return s.deliverWithout(s.tx.ofPart, b, cmds)
		}
		return nil, refusal, err
	}
	err = firstError(err, s.tx.closeSearches(), s.tx.storeGaps())
	if err == nil && (s.tx.spent > s.tx.budget || s.tx.abort != nil) {
		refusal = s.tx.refusalOfUndone(len(cmds))
		return nil, refusal, s.undo(b, point)
	}
	s.noteLevel(active)
	if err == nil && !s.open.inRecord {
		err = s.open.sealAll(b)
	}
	return replies, nil, err
}

// Spent returns the units that the last call of Apply has spent, with those for the blocks that it has read; see core_budget.go.
func (s *State) Spent() int { return s.tx.spent + s.tx.blockBytes/readUnit }

// run runs the commands of a call, as far as its budget allows.
func (s *State) run(cmds [][][]byte) ([]resp.Value, error) {
	replies := s.reply[:]
	if len(cmds) != 1 {
		replies = make([]resp.Value, len(cmds))
	}
	for i, words := range cmds {
		in := invoke(words)
		s.tx.db = in.db
		v, ran, err := s.tx.runInvocation(&in)
		switch {
		case s.tx.isMiss(err) && namesEntries(in.cmd):
			return nil, s.tx.missNamed(in.argv)
		case s.tx.isMiss(err):
			return nil, nil
		case errors.Is(err, errOverspent):
			s.tx.spent = s.tx.budget + 1
			return nil, nil
		case err != nil:
			return nil, err
		case ran && !s.tx.spendOn(in.argv, &v):
			return nil, nil
		}
		replies[i] = v
		if guardFails(in.cmd, v) {
			setNull(replies[i+1:])
			break
		}
	}
	return replies, nil
}

// runCommand runs one command of a write, with or without an envelope. A redirect is its reply. The caller takes the units
// of the words and the reply. The error wraps errOverspent or ErrUnknownCommand if that is the cause.
func (tx *Tx) runCommand(words [][]byte) (resp.Value, error) {
	in := invoke(words)
	v, _, err := tx.runInvocation(&in)
	return v, err
}

// runInvocation is runCommand for a command that was looked up. ran is false if its words or its keys have kept it from running.
func (tx *Tx) runInvocation(in *invocation) (v resp.Value, ran bool, err error) {
	s, c := tx.state, in.cmd
	switch {
	case in.malformed != nil:
		return *in.malformed, false, nil
	case c == nil || c.Run == nil:
		return v, false, fmt.Errorf("%w: %q", ErrUnknownCommand, command.Printable(in.argv[0], 64))
	}
	if in.enveloped || s.sys.partitioned {
		switch o, err := tx.checkKeys(in); {
		case err != nil:
			return v, false, fmt.Errorf("stream: %s: %w", c.Name, err)
		case o.stands():
			tx.redirected = o.redirect != nil
			return o.reply(), false, nil
		}
	}
	if len(s.mirrors) > 0 {
		if refusal := tx.refuseMirrored(c, in.argv); refusal != nil {
			v = in.nameRoots(*refusal)
			tx.withoutPrefix(&v)
			return v, false, nil
		}
	}
	tx.changed = false
	if v, err = matched(c.Run(tx, in.argv)); err == nil {
		err = tx.end()
	}
	tx.redirected = false // a command that this one has run may have set it
	if err != nil {
		return v, true, fmt.Errorf("stream: %s: %w", c.Name, err)
	}
	if tx.changed && s.changes != nil {
		s.changes.Add(1)
	}
	if in.enveloped {
		v = in.nameRoots(v)
	}
	if tx.withoutPrefix(&v); v.IsErr() && c.Group == scriptGroup {
		v = asClientError(v)
	}
	return v, true, nil
}

// Flush writes all changes that Apply kept in memory into b. The owner calls it once for a
// batch, before it commits the batch.
//
// The range tombstones of removed values, groups and entries come last. No command looks for these records,
// and each look-up in a batch takes time for every range tombstone before it.
func (s *State) Flush(b kv.Batch) error { return firstError(s.flushHeads(b), s.flushRemoved(b)) }

// flushRemoved writes the range tombstones into b.
func (s *State) flushRemoved(b kv.Batch) error {
	for _, r := range s.removed {
		if err := b.DeleteRange(r.lo, r.hi); err != nil {
			return fmt.Errorf("stream: remove the records from %x to %x: %w", r.lo, r.hi, err)
		}
	}
	s.removed = nil
	return nil
}

// flushHeads writes the open blocks, the changed heads and the system record into b.
func (s *State) flushHeads(b kv.Batch) error {
	if err := s.open.sealAll(b); err != nil {
		return err
	}
	for _, h := range s.dirty {
		var err error
		if s.flushBuf, err = h.flush(b, s.flushBuf); err != nil {
			return fmt.Errorf("stream: write the head of %q: %w", h.Name, err)
		}
	}
	clear(s.dirty)
	s.dirty = s.dirty[:0]
	if s.sys != nil && s.sys.dirty {
		if err := b.Set(kv.SystemKey(s.firstSlot, kv.SystemState), s.sys.encode()); err != nil {
			return err
		}
		s.sys.dirty = false
	}
	return s.flushSections(b)
}

// Committed keeps the caches within their bounds after a commit. It drops decoded heads
// above maxCached, in any order, and the decoded groups of streams that have too many, or of all streams.
func (s *State) Committed() {
	s.intents.committed()
	for _, h := range s.bulky {
		h.dropGroups()
	}
	clear(s.bulky)
	s.bulky = s.bulky[:0]
	if s.decoded >= maxDecoded {
		for _, h := range s.cached {
			h.dropGroups()
		}
		s.resetRuns() // because it refers to groups
		s.decoded = 0
	}
	s.boundRecent()
	s.boundAhead()
	most := max(maxCached, cachedPerSlot*(int(s.lastSlot-s.firstSlot)+1))
	if s.cachedNames > maxCachedNames {
		most, s.cachedNames = 0, 0
		s.resetRuns() // because it refers to heads
	}
	if len(s.dropped) > most {
		s.dropped = make(map[string]struct{})
	}
	for name := range s.cached {
		if len(s.cached) <= most {
			return
		}
		delete(s.cached, name)
	}
}

// Reset drops everything in memory, because the stored state was replaced by a snapshot.
func (s *State) Reset() {
	s.open.reset()
	clear(s.cached)
	clear(s.dropped)
	clear(s.dirty)
	s.dirty = s.dirty[:0]
	clear(s.bulky)
	s.bulky = s.bulky[:0]
	s.resetRuns()
	s.decoded, s.cachedNames = 0, 0
	s.withRecent, s.withAhead, s.aheadRefused = 0, 0, 0
	s.sys, s.loaded = nil, nil
	s.dropSections()
	s.removed = nil
	s.rules, s.rulesLoaded = nil, false
	s.touched, s.touchedAll = nil, false
}

// Touched returns the names that commands touched since the last call, in that order.
// Calls that are blocked on them may now be ready. all means that every name was touched.
// The caller may keep the slice.
func (s *State) Touched() (names [][]byte, all bool) {
	names, all = s.touched, s.touchedAll
	s.touched, s.touchedAll = nil, false
	s.round++
	return names, all
}

// Read runs the commands of one call at nowMS on a view: a single reading command, or all
// of an EXEC that only reads. It returns one reply for each command, or the refusal of the
// whole call, as Apply does; replies behind a Guard that answered null are null.
func (s *State) Read(v kv.Reader, nowMS int64, cmds [][][]byte) (replies []resp.Value, refusal *resp.Value, err error) {
	replies, refusal, _, err = s.ReadWithin(v, nowMS, cmds, 0)
	return replies, refusal, err
}

// ReadWithin is Read with replies of at most so many bytes of memory. taken is what they take,
// or math.MaxInt if they would take more; then they are of no use. A short reply about a long string, as that of DIGEST,
// counts as the string. The reply of a command that its
// caller continues, such as XREAD, ends early instead, at the first entry beyond the bound. If v keeps
// notes, the replies are valid until the next command on v.
func (s *State) ReadWithin(v kv.Reader, nowMS int64, cmds [][][]byte, within int) (replies []resp.Value, refusal *resp.Value, taken int, err error) {
	tx := s.reading(v, nowMS)
	tx.within, tx.scratch = within, 0
	if len(cmds) > 1 {
		tx.budget = maxReadCost
	}
	if len(cmds) == 1 {
		replies = tx.reply[:]
	} else {
		replies = make([]resp.Value, len(cmds))
	}
	for i, words := range cmds {
		tx.lookups, tx.waited = s.lookups, false
		in := invoke(words)
		tx.db = in.db
		v, err := tx.read(&in)
		if err != nil {
			return nil, nil, 0, err
		}
		fits := tx.spendOn(in.argv, &v)
		switch {
		case tx.redirected:
			return nil, new(v), 0, nil
		case tx.taken == math.MaxInt, within > 0 && tx.taken >= within && i+1 < len(cmds):
			return nil, nil, math.MaxInt, nil
		case !fits:
			return nil, &errReadBudget, 0, nil
		}
		replies[i] = v
		if guardFails(in.cmd, v) {
			setNull(replies[i+1:])
			break
		}
	}
	if len(cmds) == 1 && tx.taken > maxListBuf { // the notes must not keep a large reply
		replies, tx.reply = []resp.Value{replies[0]}, [1]resp.Value{}
	}
	return replies, nil, max(tx.taken, tx.scratch), nil
}

// guardFails reports whether c is a Guard that has answered null.
func guardFails(c *Command, reply resp.Value) bool {
	return c != nil && c.Is(command.Guard) && reply.IsNull()
}

// setNull makes null the replies of the commands that a Guard has kept from running.
func setNull(replies []resp.Value) {
	for i := range replies {
		replies[i] = resp.Null()
	}
}

// read runs a reading command, and sets tx.redirected if its reply is a redirect. The keys of a plain command are checked
// afterwards, and only if it has met a root or a partition, so that other reads pay nothing for the check.
func (tx *Tx) read(in *invocation) (out resp.Value, err error) {
	c := in.cmd
	switch {
	case in.malformed != nil:
		return *in.malformed, nil
	case c != nil && c.Is(command.Idle):
		return out, kv.ErrReadOnly
	case c == nil || c.Run == nil || c.Is(command.Write):
		return out, fmt.Errorf("stream: %q is not a reading command", command.Printable(in.argv[0], 64))
	case c.Is(command.Internal):
		tx.lookups = nil
	}
	out, err = tx.readChecked(in, func() (resp.Value, error) { return matched(c.Run(tx, in.argv)) })
	if tx.isMiss(err) {
		return resp.Value{}, tx.miss
	}
	if errors.Is(err, errOverspent) {
		tx.spent = tx.budget // with the command itself it is too much
		return out, nil
	}
	if err != nil {
		return resp.Value{}, fmt.Errorf("stream: %s: %w", c.Name, err)
	}
	tx.withoutPrefix(&out)
	return out, nil
}

// readChecked returns the reply of run, which reads for a command, unless there is an objection to the command's keys.
func (tx *Tx) readChecked(in *invocation, run func() (resp.Value, error)) (out resp.Value, err error) {
	if !in.enveloped {
		tx.metPartitioned = false
		if out, err = run(); err != nil || !tx.metPartitioned {
			return out, err
		}
	}
	switch o, err := tx.checkKeys(in); {
	case err != nil:
		return out, err
	case o.stands():
		tx.redirected = o.redirect != nil
		return o.reply(), nil
	case !in.enveloped:
		return out, nil
	}
	out, err = run()
	return in.nameRoots(out), err
}

// reading returns the Tx of a reading command on v. It is valid until the next call of reading on v.
func (s *State) reading(v kv.Reader, nowMS int64) *Tx {
	tx := Tx{NowMS: nowMS, Level: s.recordLevel(), firstSlot: s.firstSlot, lastSlot: s.lastSlot, kv: v, budget: math.MaxInt}
	tx.draws = &s.draws
	n := notesOn(v)
	if n == nil {
		n = new(notes) // for this command only
	} else {
		tx.notes, tx.seen = n, n.seen
		tx.keyBuf, tx.valueBuf, tx.closedIter = n.tx.keyBuf, n.tx.valueBuf, n.tx.closedIter
		tx.listBuf, n.listBuf = n.listBuf, nil
	}
	n.tx = tx
	return &n.tx
}

// notes are what the commands on a view share.
type notes struct {
	tx   Tx               // of the newest read; its memory is used again
	seen map[string]*Head // the heads that reads have decoded

	decoded int    // groups and consumers of seen, as State.decoded counts them
	listBuf []byte // memory of a list of entries, which the next command may use; see Tx.keepList
}

// maxNotes bounds the decoded heads of a view.
const maxNotes = 64

// notesOn returns the notes about v, or nil if v keeps none.
func notesOn(v kv.Reader) *notes {
	at, ok := v.(kv.Noter)
	if !ok || at.Notes() == nil {
		return nil
	}
	n, _ := (*at.Notes()).(*notes)
	if n == nil || len(n.seen) > maxNotes || n.decoded > 16*maxNotes {
		n = &notes{seen: make(map[string]*Head)}
		*at.Notes() = n
	}
	return n
}
