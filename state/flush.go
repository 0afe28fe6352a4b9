package state

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/internal/txn"
	"millrace/resp"
	"millrace/state/pop"
)

// _FLUSH: removes every key of the shard. For FLUSHALL the router sends it to every shard.
// Settings, intents, receipts and the records of objects in the bucket stay. The counter of modifications also stays, so that a key
// that is created again gets a new number. The work is a few range tombstones however large the shard is; compactions free the space later.
var flushCmd = keyspace.Command{
	Name: "_flush", Arity: 1, Flags: command.Write | command.Internal, Group: "server",
	Summary: "Removes all keys of one shard.",
	Work:    keyspace.Work{Fixed: 20 + 2*keyspace.MaxSections},
	Run:     runFlush,
}

func runFlush(tx *keyspace.Tx, _ [][]byte) (resp.Value, error) {
	if tx.Store.Sys.Keys == 0 && tx.Store.Sys.Cleanups == 0 && tx.Store.Sys.Leases.Count == 0 {
		return resp.OK, nil
	}
	used, err := txn.Used(tx)
	if err := keyspace.FirstError(tx.Step(flushCost), err, callOf(tx).RemovingAll(), tx.RemoveAll(used || tx.Store.Sys.Tiered)); err != nil {
		return resp.Value{}, fmt.Errorf("remove all names: %w", err)
	}
	return resp.OK, nil
}

// flushCost is the number of units that _FLUSH costs. Its range tombstones slow down each look-up
// that follows in the same batch, so a record must not hold many.
const flushCost = 4096

// _FLUSHDB cursor: removes some of the keys that the command's database has in this shard, and answers the cursor
// for the next call, or 0 at the end. The first cursor is 0. If all keys of the shard are in database 0, one call
// removes them as _FLUSH does.
var flushDBCmd = keyspace.Command{
	Name: "_flushdb", Arity: 2, Flags: command.Write | command.Internal, Group: "server", Level: level.Databases,
	Summary: "Removes some keys of one database.",
	Work:    keyspace.Work{Fixed: keyspace.KeysWork.Most(2*flushMaxNames, 0) + 4*flushMaxNames + keyspace.MaxScanCount + flushCmd.Work.Fixed},
	Run:     runFlushDB,
}

// flushMaxNames bounds the keys, and the leases, that one _FLUSHDB removes. It passes at most keyspace.MaxScanCount keys of other databases.
const flushMaxNames = 1000

func runFlushDB(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	cursor, ok := keyspace.ParseUnsigned(argv[1])
	if !ok || keyspace.Place(cursor) >= keyspace.EndPlace {
		return keyspace.ErrCursor, nil
	}
	return flushStep(tx, keyspace.Place(cursor))
}

// flushStep is _FLUSHDB with a valid cursor.
func flushStep(tx *keyspace.Tx, from keyspace.Place) (resp.Value, error) {
	if tx.DB == 0 {
		counts, err := tx.KeyCounts()
		leased, errLeases := pop.HasNumberedLeases(tx)
		refusal := callOf(tx).RefuseFlush(nil, true)
		switch err = keyspace.FirstError(err, errLeases); {
		case err != nil:
			return resp.Value{}, err
		case refusal != nil:
			return *refusal, nil
		case !leased && !slices.ContainsFunc(counts[1:], func(c keyspace.KeyCount) bool { return c.Keys > 0 }):
			_, err = runFlush(tx, nil)
			return resp.Int(0), err
		}
	}
	names, next, err := namesToFlush(tx, from)
	if err != nil {
		return resp.Value{}, err
	}
	if refusal := callOf(tx).RefuseFlush(names, false); refusal != nil {
		return *refusal, nil
	}
	n, err := pop.DropLeases(tx, tx.DB, flushMaxNames)
	if err != nil {
		return resp.Value{}, err
	}
	if n == flushMaxNames && next == 0 { // another step is needed, if only for leases
		next = max(from, 1)
	}
	for _, name := range names {
		k, err := tx.LoadKey(name)
		if err == nil && k == nil {
			err = fmt.Errorf("stream: the index names %q, which does not exist", name)
		}
		if err == nil {
			err = tx.Remove(k)
		}
		if err != nil {
			return resp.Value{}, err
		}
	}
	return resp.Int(int64(next)), nil
}

// namesToFlush returns the names for one step of _FLUSHDB, and the place of the next step, or 0 if there is none.
func namesToFlush(tx *keyspace.Tx, from keyspace.Place) (names [][]byte, next keyspace.Place, err error) {
	var last keyspace.Place
	looked, size := 0, 0
	err = tx.EachKeyOfDatabase(from, func(p keyspace.Place, name []byte, own bool) (bool, error) {
		if (len(names) >= flushMaxNames || looked >= keyspace.MaxScanCount || size >= keyspace.MaxScanWork) && p != last {
			next = p
			return false, nil
		}
		last, looked, size = p, looked+1, size+len(name)
		if own {
			names = append(names, bytes.Clone(name))
		}
		return true, nil
	})
	return names, next, err
}

// _FLUSHATONCE: takes all steps of _FLUSHDB, for a FLUSHDB in a transaction. If they are too many, or one is refused, the whole
// call is undone. The flag Large allows that also if the command is alone in its call.
var flushAtOnceCmd = keyspace.Command{
	Name: "_flushatonce", Arity: 1, Flags: command.Write | command.Internal | command.Large, Group: "server", Level: level.KeyspaceInMulti,
	Summary: "Removes all keys of one database.",
	Work:    keyspace.Work{Fixed: keyspace.MaxWork + flushDBCmd.Work.Fixed},
	Run:     runFlushAtOnce,
}

const (
	// flushMaxKeys is the number of small keys whose removal fits the budgets of a transaction. More are refused without a try.
	flushMaxKeys = 250_000
	// flushKeyCost is the number of units for the look-up of a key. The index has another order than the metadata, so each may read a block.
	flushKeyCost = 8
)

var errFlushLarge = resp.Err(fmt.Sprintf("EXECABORT Transaction discarded because its FLUSHDB may remove at most %d keys, "+
	"or fewer if they have long names or many elements; send FLUSHDB without MULTI", flushMaxKeys))

func runFlushAtOnce(tx *keyspace.Tx, _ [][]byte) (resp.Value, error) {
	keys, err := tx.KeyCount()
	if err != nil {
		return resp.Value{}, err
	}
	if keys > flushMaxKeys || !tx.Spend(int(keys)*flushKeyCost) {
		return resp.Value{}, callOf(tx).abort(errFlushLarge)
	}
	for from := keyspace.Place(0); ; {
		tx.Deleted = 0 // as for a step in a call of its own; otherwise nearly every key would leave a range tombstone
		switch next, err := flushStep(tx, from); {
		case errors.Is(err, keyspace.ErrOverspent), err == nil && !tx.Spend(1):
			return resp.Value{}, callOf(tx).abort(errFlushLarge)
		case err != nil:
			return resp.Value{}, err
		case next.IsErr():
			return resp.Value{}, callOf(tx).abort(next)
		case next.Int == 0:
			return resp.OK, nil
		default:
			from = keyspace.Place(next.Int)
		}
	}
}
