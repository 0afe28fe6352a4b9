package stream

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/resp"
)

// _FLUSHDB cursor: removes some of the names that the command's database has in this shard, and answers the cursor
// for the next call, or 0 at the end. The first cursor is 0. If all names of the shard are in database 0, one call
// removes them as _FLUSH does.
var flushDBCmd = Command{
	Command: command.Command{
		Name: "_flushdb", Arity: 2, Flags: command.Write | command.Internal, Group: "server", Level: level.Three,
		Summary: "Removes some keys of one database.",
	},
	Work: Work{Fixed: namesWork.Most(2*flushMaxNames, 0) + 4*flushMaxNames + maxScanCount + flushCmd.Work.Fixed},
	Run:  runFlushDB,
}

// flushMaxNames bounds the names, and the leases, that one _FLUSHDB removes. It passes at most maxScanCount names of other databases.
const flushMaxNames = 1000

var errFlushMirrored = resp.Err("MIRRORED some keys are written by a mirror; promote it first")

func runFlushDB(tx *Tx, argv [][]byte) (resp.Value, error) {
	cursor, ok := parseUnsigned(argv[1])
	if !ok || place(cursor) >= endPlace {
		return errCursor, nil
	}
	if tx.db == 0 {
		counts, err := tx.keyCounts()
		leased, errLeases := tx.hasNumberedLeases()
		switch err = firstError(err, errLeases); {
		case err != nil:
			return resp.Value{}, err
		case slices.ContainsFunc(tx.state.mirrors, Mirror.holds):
			return errFlushMirrored, nil
		case !leased && !slices.ContainsFunc(counts[1:], func(c KeyCount) bool { return c.Keys > 0 }):
			_, err = runFlush(tx, nil)
			return resp.Int(0), err
		}
	}
	names, next, err := tx.namesToFlush(place(cursor))
	if err != nil {
		return resp.Value{}, err
	}
	if slices.ContainsFunc(names, func(name []byte) bool { return tx.mirrorOf(name) != nil }) {
		return errFlushMirrored, nil
	}
	n, err := tx.dropLeases(tx.db, flushMaxNames)
	if err != nil {
		return resp.Value{}, err
	}
	if n == flushMaxNames && next == 0 { // another step is needed, if only for leases
		next = max(place(cursor), 1)
	}
	for _, name := range names {
		h, err := tx.loadHead(name)
		if err == nil && h == nil {
			err = fmt.Errorf("stream: the index names %q, which does not exist", name)
		}
		if err == nil {
			err = tx.remove(h)
		}
		if err != nil {
			return resp.Value{}, err
		}
	}
	return resp.Int(int64(next)), nil
}

// namesToFlush returns the names for one step of _FLUSHDB, and the place of the next step, or 0 if there is none.
func (tx *Tx) namesToFlush(from place) (names [][]byte, next place, err error) {
	var last place
	looked, size := 0, 0
	err = tx.eachNameOfDatabase(from, func(p place, name []byte, own bool) (bool, error) {
		if (len(names) >= flushMaxNames || looked >= maxScanCount || size >= maxScanWork) && p != last {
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
