package streams

import (
	"bytes"
	"encoding/binary"

	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/internal/txn"
	"millrace/resp"
)

// Each object in the bucket is in a manifest, in an upload or on the garbage list, until the leader has deleted it. All three are
// system keys of a section, so that a split moves none and FLUSHALL can spare them.
//
//	+------+--------+-----+------------+--------+     +----------------+--------------+
//	| slot | 0xFFFF | 'N' | diedMS u64 | object |  →  | bornMS uvarint | size uvarint |    garbage
//	+------+--------+-----+------------+--------+     +----------------+--------------+
//	+------+--------+-----+------------+              +----------------+--------------+
//	| slot | 0xFFFF | 'O' | number u64 |           →  | diedMS uvarint | key          |    orphans
//	+------+--------+-----+------------+              +----------------+--------------+
//
// A manifest may be too long for one command. So DEL and FLUSHALL write a record of orphans: the manifest records from key up to the
// last one under number belong to no stream. _TIERSWEEP moves them to the garbage list.

const (
	systemKeyLen = 5
	// sweepStep is the number of records that one _TIERSWEEP moves.
	sweepStep = 128
)

// putGarbage puts a segment or an upload on the garbage list. An upload counts as in use since its beginning, because this
// cluster may be restored from one that went on to commit it.
func (tx *Tx) putGarbage(home uint16, s *cold.Segment, diedMS int64) error {
	key := append(binary.BigEndian.AppendUint64(kv.SystemKey(home, kv.SystemGarbage), uint64(diedMS)), s.Object...)
	return tx.Batch.Set(key, binary.AppendUvarint(binary.AppendUvarint(nil, uint64(s.BornMS)), uint64(s.Size())))
}

func decodeGarbage(key, value []byte) (cold.Garbage, error) {
	k, r := keyspace.NewReader(key[systemKeyLen:]), keyspace.NewReader(value)
	g := cold.Garbage{Key: bytes.Clone(key), DiedMS: int64(k.U64()), BornMS: int64(r.Uvarint()), Size: int64(r.Uvarint())}
	g.Object = string(k.Rest)
	r.Require(!k.Bad && g.Object != "")
	return g, r.Err("garbage record", k.Rest)
}

// orphans is a decoded record of orphans.
type orphans struct {
	home   uint16
	number uint64
	diedMS int64
	from   []byte
}

func (o *orphans) key() []byte {
	return binary.BigEndian.AppendUint64(kv.SystemKey(o.home, kv.SystemOrphans), o.number)
}

func (o *orphans) value() []byte {
	return append(binary.AppendUvarint(nil, uint64(o.diedMS)), o.from...)
}

func decodeOrphans(key, value []byte) (orphans, error) {
	k, r := keyspace.NewReader(key[systemKeyLen:]), keyspace.NewReader(value)
	o := orphans{home: binary.BigEndian.Uint16(key), number: k.U64(), diedMS: int64(r.Uvarint())}
	o.from = bytes.Clone(r.Take(systemKeyLen + 8 + idBytes))
	r.Require(k.Done())
	return o, r.Err("record of orphans", nil)
}

// putGarbageNow is putGarbage for an object of h that dies with this call.
func (tx *Tx) putGarbageNow(h *Head, s *cold.Segment) error {
	diedMS, err := txn.CutTime(&tx.Tx)
	if err != nil {
		return err
	}
	return tx.putGarbage(tx.Home(h.Name), s, diedMS)
}

// putOrphans gives up the manifests of a section with the numbers from first to last.
func (tx *Tx) putOrphans(home uint16, first, last uint64) error {
	diedMS, err := txn.CutTime(&tx.Tx)
	if err != nil {
		return err
	}
	o := orphans{home, last, diedMS, segmentKey(home, first, ID{})}
	return tx.Batch.Set(o.key(), o.value())
}

// orphanAll gives up all manifests and uploads of the shard, for FLUSHALL.
func (tx *Tx) orphanAll() error {
	if !tx.state.Sys.Tiered {
		return nil
	}
	for slot := int(tx.FirstSlot); slot <= int(tx.LastSlot); slot = kv.NextSection(slot) {
		found, err := tx.HasKeys(keyspace.TagBounds(uint16(slot), kv.SystemSegment, kv.SystemSegment))
		if found && err == nil {
			err = tx.putOrphans(uint16(slot), 0, tx.state.Sys.Modified)
		}
		if err != nil {
			return err
		}
	}
	return tx.Batch.DeleteRange(keyspace.TagBounds(tx.FirstSlot, kv.SystemTierHint, kv.SystemTierHint))
}

// _TIERSWEEP: moves some orphans to the garbage list, and drops old loaded blocks.
var tierSweep = keyspace.Command{
	Command: command.Command{
		Name: "_tiersweep", Arity: 1, Flags: command.Write | command.Internal, Group: "server",
		Summary: "Puts the segments of deleted streams on the garbage list.",
	},
	Work: keyspace.Work{Fixed: 10 + keyspace.MaxSections + 6*sweepStep + maxLoadedBlocks},
	Run:  withTx(runTierSweep),
}

func runTierSweep(tx *Tx, _ [][]byte) (resp.Value, error) {
	if !tx.state.Sys.Tiered {
		return resp.OK, nil
	}
	left := sweepStep
	err := tx.eachTagged(kv.SystemOrphans, nil, func(key, value []byte) (bool, error) {
		o, err := decodeOrphans(key, value)
		if err == nil {
			left, err = tx.sweep(&o, left)
		}
		return left > 0, err
	})
	if err != nil {
		return resp.Value{}, err
	}
	l, err := tx.loaded()
	if err == nil && l.stale(tx.NowMS) {
		err = tx.unload(l)
	}
	return resp.OK, err
}

// sweep moves up to most records of o to the garbage list, and returns how many steps are left.
func (tx *Tx) sweep(o *orphans, most int) (left int, err error) {
	var rest []byte
	err = tx.Scan(o.from, segmentKey(o.home, o.number+1, ID{}), func(key, value []byte) (bool, error) {
		if most == 0 {
			rest = bytes.Clone(key)
			return false, nil
		}
		most--
		s, err := decodeSegment(key, value)
		if err != nil {
			return false, err
		}
		return true, keyspace.FirstError(tx.putGarbage(o.home, &s, o.diedMS), tx.Batch.Delete(key))
	})
	if o.from = rest; rest != nil {
		return 0, keyspace.FirstError(err, tx.Batch.Set(o.key(), o.value()))
	}
	return most - 1, keyspace.FirstError(err, tx.Batch.Delete(o.key()))
}

// _TIERFORGET key …: takes objects off the garbage list. It ignores keys of other shards, which a split may have caused.
var tierForget = keyspace.Command{
	Command: command.Command{
		Name: "_tierforget", Arity: -2, Flags: command.Write | command.Internal, Group: "server",
		Summary: "Takes deleted objects off the garbage list.",
	},
	Work: keyspace.Work{Fixed: 10, Word: 1},
	Run: withTx(func(tx *Tx, argv [][]byte) (resp.Value, error) {
		for _, key := range argv[1:] {
			if len(key) <= systemKeyLen {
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
