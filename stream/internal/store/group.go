package store

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/base/mutant"
	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A consumer group hands each entry of a stream to one of its consumers, and remembers the entry until a consumer
// acknowledges it. A stream may have thousands of groups, so an XADD must not touch them, and a group must not copy entries.
//
// A group is therefore a position and a set of exceptions. The position, Group.Delivered, divides the stream: the entries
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
// groups.deliver (groups/deliver.go) is the centre of all this. It answers ">" from up to three sources, in this order:
//
//  1. Pending entries that are due again, by a retry policy (retry.go) or by the option CLAIM.
//  2. In an ordered group, parked entries whose keys have become free (ordered.go).
//  3. New entries. The position moves over each one, also if the group's filter rejects it (groups/filter.go).
//
// The limits of a group may end the reply early (groups/limits.go), and the last two sources take turns (groups/ordered_turns.go).
//
// No command waits. A blocked XREADGROUP is kept by the shard, which asks stream.Blocked.Ready when a command has touched the
// stream (stream/blocked.go). So a change that may give a blocked consumer an entry calls Tx.TouchKey.
//
// The code relies on these invariants:
//
//   - The decoded groups and consumers in a Head may be newer than their records (group_cache.go). Code that changes one
//     calls Tx.ChangedGroup or Tx.ChangedConsumer, or else the change is never written.
//   - A pending entry is only an ID. XDEL or a trim may have deleted the entry itself, so each reader checks for that.
//   - A pending ID may lie after the position, because XGROUP SETID can move a group back. A new delivery then replaces
//     the pending entry.
//   - Group.Pending leaves out the entries of deleted consumers that _CLEANUP has yet to remove, and Head.Pending includes
//     them (groups/consumers_deleted.go).

// Group is a consumer group. Its name is in the key.
//
//	+---------+--------------------------------------------------------------------+
//	| version | gid uvarint | delivered 16 | entriesRead varint | pending uvarint  |
//	| u8 = 3  | consumers uvarint | NextCID uvarint | released uvarint             |
//	|         | MinPending 16 | MaxPending 16 | MinDue uvarint | MinDueID 16       |
//	|         | loose uvarint | ClaimFrom: due uvarint, and ID 16 if due is not 0  |
//	|         | leftovers: number uvarint, and of each cid uvarint, count uvarint, |
//	|         | from 16                                                            |
//	| u8 = 4  | the same, and then: retry: length uvarint, bytes (retry.go)        |
//	| + 16    | the same, and then: ordering (ordered_format.go)                   |
//	+---------+--------------------------------------------------------------------+
//
// 32 is added to the version if a GroupWait (partition_wait.go) follows, 64 if localBounds (pending_order.go) follow that, 128 if
// KeyTurns (ordered_format.go) follow those, and 8 if a MissCount (group_missed.go) follows at the end.
type Group struct {
	Name        []byte
	GID         uint64
	Delivered   streamid.ID // last-delivered-id
	EntriesRead int64       // -1: not known
	Pending     uint64      // number of pending entries, without leftovers; Tx.AddPending and Tx.DropPending keep it
	Consumers   uint64      // number of consumers; only Tx.CreateConsumer and Tx.DeleteConsumer change it
	NextCID     uint64      // number of the next new consumer
	Released    uint64      // entries ever released by XNACK

	// MinPending is a lower bound of the runs by their starts, and MinDue with MinDueID is
	// one by order of claims. It needs the ID, because entries that were delivered in the same
	// millisecond have the same due. Scans start there, because before the bounds lie only
	// tombstones of acknowledged entries. MaxPending is an upper bound: no greater ID is
	// pending. Loose counts the deletions since the lower bounds were last exact; see
	// keyspace.MaxLoose.
	MinPending streamid.ID
	MaxPending streamid.ID
	MinDue     uint64
	MinDueID   streamid.ID
	Loose      uint64

	ClaimFrom ClaimPlace // no entry before it can be claimed by XREADGROUP; see groups/deliver_claimable.go

	Leftovers []Leftover // of deleted consumers, by number; see groups/consumers_deleted.go

	Retry *RetryPolicy // nil: as in Redis, only claims deliver entries again. Tx.SetRetry keeps its key in step; see retry.go.
	Order *Ordering    // nil: entries with the same key do not wait for each other; see ordered.go

	Wait  GroupWait   // zero unless the stream is a partition that has seen a SCALE; see partitions/wait.go
	Local localBounds // see groups/cold_pass.go

	Misses MissCount // see group_missed.go

	Runs        []*Run      // the runs in memory, by start; Tx.BoundRuns may drop them; see pending_run_cache.go
	changedRuns []*Run      // runs that flush has to write
	search      kv.Iterator // over the stored runs; nil: not open

	Members map[string]*Consumer // the decoded consumers, by name; not always all
	ByCID   map[uint64]*Consumer // the same, by number
	changed []*Consumer          // consumers that flush has to write
	dirty   bool                 // whether flush has to write the group itself
	Gone    bool                 // destroyed: flush must not write it again
}

// The versions of the records. Groups with a retry policy, and their runs, have greater ones.
const (
	groupVersion, groupVersionMore = 3, 4
	consumerVersion                = 1
	runVersion, runVersionMore     = 2, 3
)

// more reports whether g has something that only groupVersionMore can store.
func (g *Group) more() bool { return g.Retry != nil }

// Encode returns the record of g.
func (g *Group) Encode() []byte {
	b := make([]byte, 0, 128)
	if g.more() {
		b = append(b, groupVersionMore)
	} else {
		b = append(b, groupVersion)
	}
	b = binary.AppendUvarint(b, g.GID)
	b = g.Delivered.AppendBytes(b)
	b = binary.AppendVarint(b, g.EntriesRead)
	b = binary.AppendUvarint(b, g.Pending)
	b = binary.AppendUvarint(b, g.Consumers)
	b = binary.AppendUvarint(b, g.NextCID)
	b = binary.AppendUvarint(b, g.Released)
	b = g.MinPending.AppendBytes(b)
	b = g.MaxPending.AppendBytes(b)
	b = g.MinDueID.AppendBytes(binary.AppendUvarint(b, g.MinDue))
	b = binary.AppendUvarint(b, g.Loose)
	b = binary.AppendUvarint(b, g.ClaimFrom.Due)
	if g.ClaimFrom.Due > 0 {
		b = g.ClaimFrom.ID.AppendBytes(b)
	}
	b = binary.AppendUvarint(b, uint64(len(g.Leftovers)))
	for _, l := range g.Leftovers {
		b = binary.AppendUvarint(binary.AppendUvarint(b, l.CID), l.Count)
		b = l.From.AppendBytes(b)
	}
	if g.more() {
		b = wire.AppendBytes(b, g.Retry.append(nil))
	}
	if g.Ordered() {
		b[0] |= groupOrdered
		b = g.Order.append(b)
	}
	if g.Wait != (GroupWait{}) {
		b[0] |= groupWaits
		b = g.Wait.append(b)
	}
	if g.Local != (localBounds{}) {
		b[0] |= groupLocal
		b = g.Local.append(b)
	}
	if g.Ordered() && g.Order.Turns != (KeyTurns{}) {
		b[0] |= groupTurns
		b = g.Order.Turns.append(b)
	}
	if g.Misses.Kept {
		b[0] |= groupMisses
		b = g.Misses.append(b)
	}
	return b
}

// DecodeGroup reads the record of the group with this name. The result shares no memory with name.
func DecodeGroup(name, b []byte) (*Group, error) {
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
	g := &Group{Name: append([]byte(nil), name...), GID: r.Uvarint(), Delivered: protocol.ReadID(&r), EntriesRead: r.Varint()}
	g.Pending, g.Consumers, g.NextCID, g.Released = r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Uvarint()
	g.MinPending, g.MaxPending, g.MinDue, g.MinDueID, g.Loose = protocol.ReadID(&r), protocol.ReadID(&r), r.Uvarint(), protocol.ReadID(&r), r.Uvarint()
	if g.ClaimFrom.Due = r.Uvarint(); g.ClaimFrom.Due > 0 {
		g.ClaimFrom.ID = protocol.ReadID(&r)
	}
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		g.Leftovers = append(g.Leftovers, Leftover{CID: r.Uvarint(), Count: r.Uvarint(), From: protocol.ReadID(&r)})
	}
	var err error
	if v == groupVersionMore {
		g.Retry, err = readRetryPolicy(r.Bytes())
		if mutant.RateForgotten && g.Retry != nil {
			g.Retry.Usage.Window = nil
		}
	}
	if ordered {
		g.Order = readOrdering(&r)
	}
	if waits {
		g.Wait = readWait(&r)
	}
	if local {
		g.Local = readLocalBounds(&r)
	}
	if turns {
		g.Order.Turns = readKeyTurns(&r)
	}
	if counts {
		g.Misses = readMissCount(&r)
	}
	return g, keyspace.FirstError(err, r.Err("group", name))
}
