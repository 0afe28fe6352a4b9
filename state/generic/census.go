package generic

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/format/changes"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// These commands serve package node/internal/census. They read past the caches, which belong to the keys that clients use. So they
// run only on views.

const (
	// censusStep is the work after which a step ends. A key that is shown takes shownCost of it, and any other key 1.
	censusStep = 4096
	shownCost  = 8
	// censusUnit is the number of bytes that count as one more key.
	censusUnit = 512
)

// _CENSUS cursor: the next cursor or null, the work of the step, and the streams, lists and sorted sets that it has
// passed, in the format of changes.Key.Append. The first cursor is empty.
var census = keyspace.Command{
	Name: "_census", Arity: 2, Flags: command.ReadOnly | command.Internal, Group: "server",
	Summary: "Describes some streams, lists and sorted sets of one shard.",
	Run:     keyspace.OnlyOnView(runCensus),
}

// runCensus walks the metadata, and not the index of names, so that a key of another type costs no look-up.
func runCensus(tx *keyspace.Tx, argv [][]byte) (_ resp.Value, err error) {
	it, err := tx.KV.Iter(kv.SlotBounds(tx.FirstSlot, tx.LastSlot))
	if err != nil {
		return resp.Value{}, err
	}
	defer func() { err = keyspace.FirstError(err, it.Error(), it.Close()) }()
	var page []byte
	next, work := resp.Null(), 0
	for ok := it.SeekGE(argv[1]); ok; {
		key := it.Key()
		if work >= censusStep {
			next = resp.Bulk(bytes.Clone(key))
			break
		}
		name, isMeta := keyspace.ParseMetaKey(key)
		if !isMeta { // the metadata come first in each slot
			slot := binary.BigEndian.Uint16(key)
			_, nextSlot := kv.SlotBounds(slot, slot)
			ok, work = it.SeekGE(nextSlot), work+shownCost
			continue
		}
		value := it.Value()
		work += 1 + (len(key)+len(value))/censusUnit
		if tx.Types.Counted(value) {
			k, err := tx.Types.DecodeKey(name, value)
			if err != nil {
				return resp.Value{}, err
			}
			if figures := k.Describe(); figures.Kind != changes.None && !tx.Lapsed(k) {
				page, work = figures.Append(page, name), work+shownCost+len(name)/shownCost
			}
		}
		ok = it.Next()
	}
	return resp.Array(next, resp.Int(int64(work)), resp.Bulk(page)), nil
}

// _CENSUSAGES key [key …]: for the first of these lists and sorted sets, how many milliseconds the oldest element has
// waited. That is negative for a member that is not due yet, and null if it is unknown.
var censusAges = keyspace.Command{
	Name: "_censusages", Arity: -2, Flags: command.ReadOnly | command.Internal, Group: "server", Level: level.KeyCensus,
	Summary: "Tells how long the oldest elements of some keys have waited.",
	Run:     keyspace.OnlyOnView(runCensusAges),
}

func runCensusAges(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	var ages []resp.Value
	for work := 0; len(ages) < len(argv)-1 && work < censusStep; {
		name := argv[1+len(ages)]
		sinceMS, size, err := oldestMS(tx, name)
		if err != nil {
			return resp.Value{}, fmt.Errorf("oldest element of %q: %w", name, err)
		}
		age := resp.Int(tx.NowMS - sinceMS)
		if sinceMS == 0 {
			age = resp.Null()
		}
		ages, work = append(ages, age), work+4*shownCost+size/censusUnit
	}
	return resp.Array(ages...), nil
}

func oldestMS(tx *keyspace.Tx, name []byte) (sinceMS int64, size int, err error) {
	k, err := tx.ReadKey(name)
	if k == nil {
		return tx.NowMS, 0, err // nothing waits
	}
	if aged, ok := k.Value.(keyspace.Aged); ok {
		return aged.OldestMS(tx)
	}
	return 0, 0, nil
}

// _CENSUSSTAMPS: the changes.Stamps of this replica, or null if it keeps none.
var censusStamps = keyspace.Command{
	Name: "_censusstamps", Arity: 1, Flags: command.ReadOnly | command.Internal, Group: "server", Level: level.CensusStamps,
	Summary: "Returns counters that move when partitions change.",
	Run: keyspace.OnlyOnView(func(tx *keyspace.Tx, _ [][]byte) (resp.Value, error) {
		if tx.Changes == nil {
			return resp.Null(), nil
		}
		return resp.Bulk(tx.Changes.Stamps()), nil
	}),
}
