package groups

import (
	"hash/crc32"
	"math/bits"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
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
	maxColdAhead = MaxColdPassed / 2
)

// takesTurns reports whether the call has both the line and the position to serve in turn.
func (o *orderedRead) takesTurns() bool {
	return o.Tx.Level >= level.KeysTakeTurns && o.r.HasNew()
}

// takeInTurn delivers ready entries and new ones.
func (o *orderedRead) takeInTurn() error {
	err := o.runAhead()
	before := len(o.take.Entries)
	if err == nil && o.Turns.NewFirst && o.Ready > 0 && o.mayParkAhead() {
		err = o.takeNew(o.leavesRoom)
	}
	if err != nil && passOver(o.Tx, o.r, o.take.Limit, err) {
		err = nil
	}
	fromLine := -len(o.take.Entries)
	if err == nil {
		err = o.takeReady()
	}
	fromLine += len(o.take.Entries)
	if err == nil && !o.hasReady() {
		err = o.takeNew(o.goesOn)
	}
	if delivered := len(o.take.Entries) - before; delivered > 0 {
		o.Turns.NewFirst = 2*fromLine > delivered && o.r.HasNew()
	}
	return err
}

// leavesRoom is goesOn for work that comes before the line, which must get its entries all the same.
func (o *orderedRead) leavesRoom() bool {
	return !o.take.Full() && o.take.Limit.Examined < entries.MaxExamined/2 && o.Tx.Spent < o.Tx.Budget/4 && o.Tx.ColdBytes < maxColdAhead
}

// mayParkAhead reports whether the group has room for the entries of one more probe.
func (o *orderedRead) mayParkAhead() bool {
	if o.G.Fair() {
		return o.Parked+maxProbed <= store.MaxParked
	}
	return o.Parked+maxProbed <= maxOrderedAhead
}

// runAhead parks the entries after the position if they are crowded.
func (o *orderedRead) runAhead() error {
	if !o.needsProbe() {
		return nil
	}
	last, crowded, err := o.probe()
	if err != nil || !crowded {
		o.Turns.Probed = last
		o.Tx.ChangedGroup(o.H, o.G)
		return err
	}
	goesOn := func() bool { return o.leavesRoom() && o.G.Delivered.Less(last) }
	return o.moveOn(goesOn, func(id streamid.ID, raw []byte) error { return o.LineUp(o.HashOf(raw), id) })
}

// needsProbe reports whether the entries after the position are unknown, and the reply may have no room for them all.
func (o *orderedRead) needsProbe() bool {
	g, limit := o.G, o.take.Limit
	if g.Delivered.Less(o.Turns.Probed) || limit.Probed >= probeUnits || !o.leavesRoom() || !o.mayParkAhead() {
		return false
	}
	unread, known := g.Unread(o.H)
	allFit := known && unread+int64(o.Ready) <= min(o.take.Left, limit.MaxCount-limit.Entries)
	movedBack := g.Delivered.Less(g.MaxPending) // by XGROUP SETID; an entry that is still pending cannot be parked
	return !allFit && !movedBack
}

// probe looks at some entries after the position. It returns the last one, and whether they have few keys: at most half as many.
func (o *orderedRead) probe() (last streamid.ID, crowded bool, err error) {
	var keys keySketch
	limit, entries := o.take.Limit, 0
	err = o.Tx.WalkEntries(o.H, streamid.Following(o.G.Delivered), streamid.Max, false, func(id streamid.ID, raw []byte) (bool, error) {
		keys.add(o.KeyOf(raw))
		last, entries = id, entries+1
		limit.Probed += 1 + len(raw)/keyspace.ReadUnit
		return entries < maxProbed && limit.Probed < probeUnits && o.Tx.ColdBytes < maxColdAhead/2, nil
	})
	if o.Tx.Forgive(err) {
		err = nil
	}
	crowded = 2*keys.count() <= entries && (o.G.Fair() || keys.count() <= floodKeys)
	return last, crowded, keyspace.FirstError(err, o.Tx.Step(entries))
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
