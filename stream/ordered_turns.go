package streams

import (
	"fmt"
	"hash/crc32"
	"math/bits"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
)

// From level 4 on, the keys of an ordered or fair group are served in turn. The keys with a ready entry stand in a line, and a key
// that was served goes to its back. But a key joins the line only when the position reaches its entry, and 20,000 entries of eight
// other keys may come before that. So the position has to run ahead of the deliveries.
//
// Parking an entry costs several times as much as delivering it at once, and gains nothing where the keys differ anyway. So a
// read first probes the next entries, and only counts their keys:
//
//	the next entries        are                     and the read
//	a b a b a b a a b q     crowded: 3 keys in 10   parks them all, so that the line is a b q
//	a b c d e a f g h q     mixed: 9 keys in 10     leaves them, to be delivered in the order of the stream
//
// The line and the position then take turns: if the line has had most of a reply, the next read begins at the position. There it
// parks the entries of the keys that have a queue, up to 5,000 of them, so it soon gets past a flood.
//
// An ordered group has not asked for fairness, and must not get slower with an ordinary backlog. So it runs ahead only through
// a flood of few keys, and less far.
//
// Running ahead never waits for the bucket: it ends at a cold block that is not loaded, and the line goes on.

const (
	// maxProbed bounds the entries of one probe. So some 500 keys can be told from a stream in which all keys differ.
	maxProbed = 1024
	// probeUnits bounds the probes of one call. An entry takes a unit, and one more for each keyspace.ReadUnit of its bytes.
	probeUnits = 4 * maxProbed
	// An ordered group runs ahead only where a probe has at most floodKeys, and until it has parked maxOrderedAhead entries.
	floodKeys       = 32
	maxOrderedAhead = 1 << 15
	// maxColdAhead bounds the cold blocks of the work before the line, in bytes.
	maxColdAhead = maxColdPassed / 2
)

// groupTurns is the bit in the version of a group's record that says that a keyTurns follows. It needs level 4.
const groupTurns = 128

// keyTurns is the part of an ordering by which the line and the position take turns. It is stored unless it is zero.
//
//	+------------------+-------------+
//	| probed: short ID | newFirst u8 |
//	+------------------+-------------+
type keyTurns struct {
	probed   ID   // the entries after the position and up to here are mixed
	newFirst bool // whether the next read begins at the position
}

func (t keyTurns) append(b []byte) []byte {
	return wire.AppendBool(t.probed.appendShort(b), t.newFirst)
}

func readKeyTurns(r *keyspace.Reader) keyTurns { return keyTurns{readShortID(r), r.Bool()} }

// print shows t in words; nothing if it is zero.
func (t keyTurns) print() string {
	if t == (keyTurns{}) {
		return ""
	}
	return fmt.Sprintf(" probed=%v newFirst=%v", t.probed, t.newFirst)
}

// takesTurns reports whether the call has both the line and the position to serve in turn.
func (o *orderedRead) takesTurns() bool {
	return o.tx.Level >= level.Four && o.r.hasNew()
}

// takeInTurn delivers ready entries and new ones.
func (o *orderedRead) takeInTurn() error {
	err := o.runAhead()
	before := len(o.take.entries)
	if err == nil && o.turns.newFirst && o.ready > 0 && o.mayParkAhead() {
		err = o.takeNew(o.leavesRoom)
	}
	if err != nil && o.tx.passOver(o.r, o.take.limit, err) {
		err = nil
	}
	fromLine := -len(o.take.entries)
	if err == nil {
		err = o.takeReady()
	}
	fromLine += len(o.take.entries)
	if err == nil && !o.hasReady() {
		err = o.takeNew(o.goesOn)
	}
	if delivered := len(o.take.entries) - before; delivered > 0 {
		o.turns.newFirst = 2*fromLine > delivered && o.r.hasNew()
	}
	return err
}

// leavesRoom is goesOn for work that comes before the line, which must get its entries all the same.
func (o *orderedRead) leavesRoom() bool {
	return !o.take.full() && o.take.limit.examined < maxExamined/2 && o.tx.Spent < o.tx.Budget/4 && o.tx.coldBytes < maxColdAhead
}

// mayParkAhead reports whether the group has room for the entries of one more probe.
func (o *orderedRead) mayParkAhead() bool {
	if o.g.fair() {
		return o.parked+maxProbed <= maxParked
	}
	return o.parked+maxProbed <= maxOrderedAhead
}

// runAhead parks the entries after the position if they are crowded.
func (o *orderedRead) runAhead() error {
	if !o.needsProbe() {
		return nil
	}
	last, crowded, err := o.probe()
	if err != nil || !crowded {
		o.turns.probed = last
		o.tx.changedGroup(o.h, o.g)
		return err
	}
	goesOn := func() bool { return o.leavesRoom() && o.g.delivered.Less(last) }
	return o.moveOn(goesOn, func(id ID, raw []byte) error { return o.lineUp(o.hashOf(raw), id) })
}

// needsProbe reports whether the entries after the position are unknown, and the reply may have no room for them all.
func (o *orderedRead) needsProbe() bool {
	g, limit := o.g, o.take.limit
	if g.delivered.Less(o.turns.probed) || limit.probed >= probeUnits || !o.leavesRoom() || !o.mayParkAhead() {
		return false
	}
	unread, known := g.unread(o.h)
	allFit := known && unread+int64(o.ready) <= min(o.take.left, limit.maxCount-limit.entries)
	movedBack := g.delivered.Less(g.maxPending) // by XGROUP SETID; an entry that is still pending cannot be parked
	return !allFit && !movedBack
}

// probe looks at some entries after the position. It returns the last one, and whether they have few keys: at most half as many.
func (o *orderedRead) probe() (last ID, crowded bool, err error) {
	var keys keySketch
	limit, entries := o.take.limit, 0
	err = o.tx.walkEntries(o.h, following(o.g.delivered), MaxID, false, func(id ID, raw []byte) (bool, error) {
		keys.add(o.keyOf(raw))
		last, entries = id, entries+1
		limit.probed += 1 + len(raw)/keyspace.ReadUnit
		return entries < maxProbed && limit.probed < probeUnits && o.tx.coldBytes < maxColdAhead/2, nil
	})
	if o.tx.forgive(err) {
		err = nil
	}
	crowded = 2*keys.count() <= entries && (o.g.fair() || keys.count() <= floodKeys)
	return last, crowded, keyspace.FirstError(err, o.tx.Step(entries))
}

// keySketch counts different keys, with one of 16,384 bits for each. Of 1,024 keys it misses about 30.
type keySketch [256]uint64

func (s *keySketch) add(key []byte) {
	bit := crc32.ChecksumIEEE(key) * 0x9E3779B1 >> 18 // the product spreads keys that differ in one digit
	s[bit/64] |= 1 << (bit % 64)
}

func (s *keySketch) count() (n int) {
	for _, word := range s {
		n += bits.OnesCount64(word)
	}
	return n
}
