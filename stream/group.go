package streams

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/base/mutant"
	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
)

// A consumer group hands each entry of a stream to one of its consumers, and remembers the entry until a consumer
// acknowledges it. A stream may have thousands of groups, so an XADD must not touch them, and a group must not copy entries.
//
// A group is therefore a position and a set of exceptions. The position, group.delivered, divides the stream: the entries
// after it are new. The exceptions are the pending entries, which were delivered and not yet acknowledged (pending.go).
// The group is done with all other entries, and stores nothing about them. For example, a stream has the entries 1-0 to
// 4-0, and the group g has the consumers a and b:
//
//	command                           position   pending for a   pending for b   lag
//	XGROUP CREATE s g 0               0-0                                        4
//	XREADGROUP GROUP g a COUNT 2 … >  2-0        1-0 2-0                         2
//	XREADGROUP GROUP g b COUNT 1 … >  3-0        1-0 2-0         3-0             1
//	XACK s g 1-0                      3-0        2-0             3-0             1
//	XCLAIM s g b 0 2-0                3-0                        2-0 3-0         1
//
// Tx.deliver (group_xreadgroup.go) is the centre of the family. It answers ">" from up to three sources, in this order:
//
//  1. Pending entries that are due again, by a retry policy (queue.go) or by the option CLAIM.
//  2. In an ordered group, parked entries whose keys have become free (ordered.go).
//  3. New entries. The position moves over each one, also if the group's filter rejects it (group_filter.go).
//
// The limits of a group may end the reply early (group_limits.go), and the last two sources take turns (ordered_turns.go).
//
// No command waits. A blocked XREADGROUP is kept by the shard, which asks Blocked.Ready when a command has touched the
// stream (group_blocked.go). So a change that may give a blocked consumer an entry calls Tx.TouchKey.
//
// The code relies on these invariants:
//
//   - The decoded groups and consumers in a Head may be newer than their records (group_cache.go). Code that changes one
//     calls Tx.changedGroup or Tx.changedConsumer, or else the change is never written.
//   - A pending entry is only an ID. XDEL or a trim may have deleted the entry itself, so each reader checks for that.
//   - A pending ID may lie after the position, because XGROUP SETID can move a group back. A new delivery then replaces
//     the pending entry.
//   - group.pending leaves out the entries of deleted consumers that _CLEANUP has yet to remove, and Head.Pending includes
//     them (group_consumers_deleted.go).

// group is a consumer group. Its name is in the key.
//
//	+---------+-----------------------------------------------------------------------+
//	| version | gid uvarint | delivered 16 | entriesRead varint | pending uvarint        |
//	| u8 = 3  | consumers uvarint | nextCID uvarint | released uvarint                   |
//	|         | minPending 16 | maxPending 16 | minDue uvarint | minDueID 16             |
//	|         | loose uvarint | claimFrom: due uvarint, and ID 16 if due is not 0        |
//	|         | leftovers: number uvarint, and of each cid uvarint, count uvarint,       |
//	|         | from 16                                                               |
//	| u8 = 4  | the same, and then: retry: length uvarint, bytes (queue.go)           |
//	| + 16    | the same, and then: ordering (ordered_format.go)                      |
//	+---------+-----------------------------------------------------------------------+
//
// 32 is added to the version if a groupWait (partition_wait.go) follows, 64 if localBounds (cold_pass.go) follow that, 128 if
// keyTurns (ordered_turns.go) follow those, and 8 if a missCount (group_missed.go) follows at the end.
type group struct {
	name        []byte
	gid         uint64
	delivered   ID     // last-delivered-id
	entriesRead int64  // -1: not known
	pending     uint64 // number of pending entries
	consumers   uint64 // number of consumers
	nextCID     uint64 // number of the next new consumer
	released    uint64 // entries ever released by XNACK

	// minPending is a lower bound of the runs by their starts, and minDue with minDueID is
	// one by order of claims. It needs the ID, because entries that were delivered in the same
	// millisecond have the same due. Scans start there, because before the bounds lie only
	// tombstones of acknowledged entries. maxPending is an upper bound: no greater ID is
	// pending. loose counts the deletions since the lower bounds were last exact; see
	// keyspace.MaxLoose.
	minPending ID
	maxPending ID
	minDue     uint64
	minDueID   ID
	loose      uint64

	claimFrom claimPlace // no entry before it can be claimed by XREADGROUP; see pending_claimable.go

	leftovers []leftover // of deleted consumers, by number; see group_consumers_deleted.go

	retry *retryPolicy // nil: as in Redis, only claims deliver entries again; see queue.go
	order *ordering    // nil: entries with the same key do not wait for each other; see ordered.go

	wait  groupWait   // zero unless the stream is a partition that has seen a SCALE; see partition_wait.go
	local localBounds // see cold_pass.go

	misses missCount // see group_missed.go

	runs        []*run      // the runs in memory, by start; see pending_run_cache.go
	changedRuns []*run      // runs that flush has to write
	search      kv.Iterator // over the stored runs; nil: not open

	members map[string]*consumer // the decoded consumers, by name; not always all
	byCID   map[uint64]*consumer // the same, by number
	changed []*consumer          // consumers that flush has to write
	dirty   bool                 // whether flush has to write the group itself
	gone    bool                 // destroyed: flush must not write it again
}

// consumer is a member of a group.
//
//	+---------+-------------------------------------------------------------------+
//	| version | cid uvarint | seenMS varint | activeMS varint | pending uvarint     |
//	| u8 = 1  | minOwned 16 | loose uvarint | name: length uvarint, bytes            |
//	+---------+-------------------------------------------------------------------+
//
// 16 is added to the version if readResults (group_results.go) follow, and 32 if a hand (group_hand.go) ends the record.
type consumer struct {
	name     []byte
	cid      uint64
	seenMS   int64  // its last attempt to read or claim
	activeMS int64  // its last successful read or claim; -1: never
	pending  uint64 // number of pending entries that it owns
	minOwned ID     // lower bound of their runs
	loose    uint64 // deletions of such runs since minOwned was last exact; see keyspace.MaxLoose
	dirty    bool   // whether flush has to write it
	gone     bool   // deleted: flush must not write it again

	results readResults // of its latest reads
	hand    hand
}

// pendingEntry describes an entry that was delivered and is not yet acknowledged. Entries with
// the same description can share a run; see pending_run_format.go.
type pendingEntry struct {
	cid        uint64 // number of the owner; zero: XNACK released it, and it has none
	time       uint64 // last delivery, in ms; of a released entry: its number among the released
	deliveries uint64
	turn       // zero unless the group has a retry policy
}

// The versions of the records. Groups with a retry policy, and their runs, have greater ones.
const (
	groupVersion, groupVersionMore = 3, 4
	consumerVersion                = 1
	runVersion, runVersionMore     = 2, 3
)

// more reports whether g has something that only groupVersionMore can store.
func (g *group) more() bool { return g.retry != nil }

func (g *group) encode() []byte {
	b := make([]byte, 0, 128)
	if g.more() {
		b = append(b, groupVersionMore)
	} else {
		b = append(b, groupVersion)
	}
	b = binary.AppendUvarint(b, g.gid)
	b = g.delivered.appendBytes(b)
	b = binary.AppendVarint(b, g.entriesRead)
	b = binary.AppendUvarint(b, g.pending)
	b = binary.AppendUvarint(b, g.consumers)
	b = binary.AppendUvarint(b, g.nextCID)
	b = binary.AppendUvarint(b, g.released)
	b = g.minPending.appendBytes(b)
	b = g.maxPending.appendBytes(b)
	b = g.minDueID.appendBytes(binary.AppendUvarint(b, g.minDue))
	b = binary.AppendUvarint(b, g.loose)
	b = binary.AppendUvarint(b, g.claimFrom.due)
	if g.claimFrom.due > 0 {
		b = g.claimFrom.id.appendBytes(b)
	}
	b = binary.AppendUvarint(b, uint64(len(g.leftovers)))
	for _, l := range g.leftovers {
		b = binary.AppendUvarint(binary.AppendUvarint(b, l.cid), l.count)
		b = l.from.appendBytes(b)
	}
	if g.more() {
		b = wire.AppendBytes(b, g.retry.append(nil))
	}
	if g.ordered() {
		b[0] |= groupOrdered
		b = g.order.append(b)
	}
	if g.wait != (groupWait{}) {
		b[0] |= groupWaits
		b = g.wait.append(b)
	}
	if g.local != (localBounds{}) {
		b[0] |= groupLocal
		b = g.local.append(b)
	}
	if g.ordered() && g.order.turns != (keyTurns{}) {
		b[0] |= groupTurns
		b = g.order.turns.append(b)
	}
	if g.misses.kept {
		b[0] |= groupMisses
		b = g.misses.append(b)
	}
	return b
}

func decodeGroup(name, b []byte) (*group, error) {
	r := keyspace.NewReader(b)
	v := r.U8()
	v, ordered := v&^groupOrdered, v&groupOrdered != 0
	v, waits := v&^groupWaits, v&groupWaits != 0
	v, local := v&^groupLocal, v&groupLocal != 0
	v, turns := v&^groupTurns, v&groupTurns != 0
	v, counts := v&^groupMisses, v&groupMisses != 0
	if v != groupVersion && v != groupVersionMore || turns && !ordered {
		return nil, fmt.Errorf("stream: group %q has version %d: not known here", name, v)
	}
	g := &group{name: append([]byte(nil), name...), gid: r.Uvarint(), delivered: readID(&r), entriesRead: r.Varint()}
	g.pending, g.consumers, g.nextCID, g.released = r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Uvarint()
	g.minPending, g.maxPending, g.minDue, g.minDueID, g.loose = readID(&r), readID(&r), r.Uvarint(), readID(&r), r.Uvarint()
	if g.claimFrom.due = r.Uvarint(); g.claimFrom.due > 0 {
		g.claimFrom.id = readID(&r)
	}
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		g.leftovers = append(g.leftovers, leftover{cid: r.Uvarint(), count: r.Uvarint(), from: readID(&r)})
	}
	var err error
	if v == groupVersionMore {
		g.retry, err = readRetryPolicy(r.Bytes())
		if mutant.RateForgotten && g.retry != nil {
			g.retry.usage.window = nil
		}
	}
	if ordered {
		g.order = readOrdering(&r)
	}
	if waits {
		g.wait = readWait(&r)
	}
	if local {
		g.local = readLocalBounds(&r)
	}
	if turns {
		g.order.turns = readKeyTurns(&r)
	}
	if counts {
		g.misses = readMissCount(&r)
	}
	return g, keyspace.FirstError(err, r.Err("group", name))
}

func (c *consumer) encode() []byte {
	b := make([]byte, 0, 64+len(c.name)+c.results.size())
	b = append(b, consumerVersion)
	b = binary.AppendUvarint(b, c.cid)
	b = binary.AppendVarint(b, c.seenMS)
	b = binary.AppendVarint(b, c.activeMS)
	b = binary.AppendUvarint(b, c.pending)
	b = c.minOwned.appendBytes(b)
	b = binary.AppendUvarint(b, c.loose)
	b = wire.AppendBytes(b, c.name)
	if !c.results.isZero() {
		b[0] |= consumerResults
		b = c.results.append(b)
	}
	if c.hand != (hand{}) {
		b[0] |= consumerHand
		b = c.hand.append(b)
	}
	return b
}

func decodeConsumer(b []byte) (*consumer, error) {
	r := keyspace.NewReader(b)
	v := r.U8()
	if v&^(consumerResults|consumerHand) != consumerVersion {
		return nil, fmt.Errorf("stream: consumer record has version %d: not known here", v)
	}
	c := &consumer{cid: r.Uvarint(), seenMS: r.Varint(), activeMS: r.Varint(), pending: r.Uvarint(), minOwned: readID(&r), loose: r.Uvarint()}
	c.name = append([]byte(nil), r.Bytes()...)
	if v&consumerResults != 0 {
		c.results = readReadResults(&r)
	}
	if v&consumerHand != 0 {
		c.hand = readHand(&r)
	}
	return c, r.Err("consumer", c.name)
}

// flush writes the changed runs and consumers of g, and g itself when it was changed, into b.
func (g *group) flush(b kv.Batch, prefix []byte) error {
	if !g.gone {
		if err := keyspace.FirstError(g.flushRuns(b, prefix), g.flushTable(b, prefix)); err != nil {
			return err
		}
	}
	var key []byte
	for _, c := range g.changed {
		c.dirty = false
		if c.gone || g.gone {
			continue
		}
		key = appendConsumerKey(key[:0], prefix, g.gid, c.cid)
		if err := b.Set(key, c.encode()); err != nil {
			return err
		}
	}
	clear(g.changed)
	g.changed = g.changed[:0]
	if !g.dirty || g.gone {
		return nil
	}
	g.dirty = false
	return b.Set(appendGroupKey(key[:0], prefix, g.name), g.encode())
}
