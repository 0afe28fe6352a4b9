package tier

import (
	"bytes"
	"encoding/binary"

	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// Each object in the bucket is in a manifest, in an upload or on the garbage list, until the leader has deleted it. All three are
// system keys of a section, so that a split moves none and FLUSHALL can spare them.
//
//	+------+--------+-----+------------+--------+     +----------------+--------------+
//	| slot | 0xFFFF | 'N' | DiedMS u64 | object |  →  | bornMS uvarint | size uvarint |    garbage
//	+------+--------+-----+------------+--------+     +----------------+--------------+
//	+------+--------+-----+------------+              +----------------+--------------+
//	| slot | 0xFFFF | 'O' | number u64 |           →  | DiedMS uvarint | key          |    orphans
//	+------+--------+-----+------------+              +----------------+--------------+
//
// A manifest may be too long for one command. So DEL and FLUSHALL write a record of orphans: the manifest records from key up to the
// last one under number belong to no stream. _TIERSWEEP moves them to the garbage list.

const (
	// SystemKeyLen is the length of a system key up to its tag: the slot, 0xFFFF and the tag.
	SystemKeyLen = 5
	// sweepStep is the number of records that one _TIERSWEEP moves.
	sweepStep = 128
)

// DecodeGarbage reads a record of the garbage list. The result does not share memory with key.
func DecodeGarbage(key, value []byte) (cold.Garbage, error) {
	k, r := keyspace.NewReader(key[SystemKeyLen:]), keyspace.NewReader(value)
	g := cold.Garbage{Key: bytes.Clone(key), DiedMS: int64(k.U64()), BornMS: int64(r.Uvarint()), Size: int64(r.Uvarint())}
	g.Object = string(k.Rest)
	r.Require(!k.Bad && g.Object != "")
	return g, r.Err("garbage record", k.Rest)
}

// DecodeOrphans reads a record of orphans.
func DecodeOrphans(key, value []byte) (store.Orphans, error) {
	k, r := keyspace.NewReader(key[SystemKeyLen:]), keyspace.NewReader(value)
	o := store.Orphans{Home: binary.BigEndian.Uint16(key), Number: k.U64(), DiedMS: int64(r.Uvarint())}
	o.From = bytes.Clone(r.Take(SystemKeyLen + 8 + streamid.Size))
	r.Require(k.Done())
	return o, r.Err("record of orphans", nil)
}

// OrphanAll gives up all manifests and uploads of the shard, for FLUSHALL.
func OrphanAll(tx *store.Tx) error {
	if !tx.State.Sys.Tiered {
		return nil
	}
	for slot := int(tx.FirstSlot); slot <= int(tx.LastSlot); slot = kv.NextSection(slot) {
		found, err := tx.HasKeys(keyspace.TagBounds(uint16(slot), kv.SystemSegment, kv.SystemSegment))
		if found && err == nil {
			err = tx.PutOrphans(uint16(slot), 0, tx.State.Sys.Modified)
		}
		if err != nil {
			return err
		}
	}
	return tx.Batch.DeleteRange(keyspace.TagBounds(tx.FirstSlot, kv.SystemTierHint, kv.SystemTierHint))
}

// _TIERSWEEP: moves some orphans to the garbage list, and drops old loaded blocks.
var tierSweep = keyspace.Command{
	Name: "_tiersweep", Arity: 1, Flags: command.Write | command.Internal, Group: "server",
	Summary: "Puts the segments of deleted streams on the garbage list.",
	Work:    keyspace.Work{Fixed: 10 + keyspace.MaxSections + 6*sweepStep + store.MaxLoadedBlocks},
	Run:     store.WithTx(runTierSweep),
}

func runTierSweep(tx *store.Tx, _ [][]byte) (resp.Value, error) {
	if !tx.State.Sys.Tiered {
		return resp.OK, nil
	}
	left := sweepStep
	err := eachTagged(tx, kv.SystemOrphans, nil, func(key, value []byte) (bool, error) {
		o, err := DecodeOrphans(key, value)
		if err == nil {
			left, err = sweep(tx, &o, left)
		}
		return left > 0, err
	})
	if err != nil {
		return resp.Value{}, err
	}
	l, err := tx.Loaded()
	if err == nil && l.Stale(tx.NowMS) {
		err = tx.Unload(l)
	}
	return resp.OK, err
}

// sweep moves up to most records of o to the garbage list, and returns how many steps are left.
func sweep(tx *store.Tx, o *store.Orphans, most int) (left int, err error) {
	var rest []byte
	err = tx.Scan(o.From, store.SegmentKey(o.Home, o.Number+1, streamid.ID{}), func(key, value []byte) (bool, error) {
		if most == 0 {
			rest = bytes.Clone(key)
			return false, nil
		}
		most--
		s, err := store.DecodeSegment(key, value)
		if err != nil {
			return false, err
		}
		return true, keyspace.FirstError(tx.PutGarbage(o.Home, &s, o.DiedMS), tx.Batch.Delete(key))
	})
	if o.From = rest; rest != nil {
		return 0, keyspace.FirstError(err, tx.Batch.Set(o.Key(), o.Value()))
	}
	return most - 1, keyspace.FirstError(err, tx.Batch.Delete(o.Key()))
}

// _TIERGARBAGE graceMS cursor: see cold.GarbageCommand.
var tierGarbage = keyspace.Command{
	Name: "_tiergarbage", Arity: 3, Flags: command.ReadOnly | command.Internal, Group: "server",
	Summary: "Lists the objects that no stream uses any more.",
	Run:     store.WithTx(runTierGarbage),
}

func runTierGarbage(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	graceMS, ok := command.ParseInt(argv[1])
	if !ok || graceMS < 0 {
		return command.ErrSyntax, nil
	}
	page := cold.GarbagePage{NowMS: tx.NowMS}
	old := func(home uint16) (lo, hi []byte) {
		lo = kv.SystemKey(home, kv.SystemGarbage)
		return lo, binary.BigEndian.AppendUint64(bytes.Clone(lo), uint64(max(tx.NowMS-graceMS+1, 0)))
	}
	err := eachRange(tx, argv[2], old, func(key, value []byte) (bool, error) {
		if len(page.Objects) == cold.PageItems {
			page.Next = bytes.Clone(key)
			return false, nil
		}
		g, err := DecodeGarbage(key, value)
		page.Objects = append(page.Objects, g)
		return true, err
	})
	return page.Reply(), err
}

// _TIERFORGET key …: takes objects off the garbage list. It ignores keys of other shards, which a split may have caused.
var tierForget = keyspace.Command{
	Name: "_tierforget", Arity: -2, Flags: command.Write | command.Internal, Group: "server",
	Summary: "Takes deleted objects off the garbage list.",
	Work:    keyspace.Work{Fixed: 10, Word: 1},
	Run: store.WithTx(func(tx *store.Tx, argv [][]byte) (resp.Value, error) {
		for _, key := range argv[1:] {
			if len(key) <= SystemKeyLen {
				continue
			}
			slot := binary.BigEndian.Uint16(key)
			if slot < tx.FirstSlot || slot > tx.LastSlot || !bytes.HasPrefix(key, kv.SystemKey(slot, kv.SystemGarbage)) {
				continue
			}
			if err := tx.Batch.Delete(key); err != nil {
				return resp.Value{}, err
			}
		}
		return resp.OK, nil
	}),
}
