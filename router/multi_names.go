package router

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"

	"millrace/internal/base/level"
	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/state/generic"
)

// A numbered database is in one shard. So its transactions may have the commands about all keys, which ask every shard in database 0.

// keysLimit returns the number of names beyond which KEYS answers an error in a transaction. One that writes has no such limit,
// because the other commands would run without the answer. Its budget refuses it as a whole.
func (r *Router) keysLimit(queue []queued) int {
	if slices.ContainsFunc(queue, func(it queued) bool { return mayWrite(it.cmd) }) {
		return math.MaxInt
	}
	return r.lim.Keys
}

// sealNames gives a queued command about all keys of a numbered database the words for its shard, or a refusal.
// It leaves other commands alone.
func (c *conn) sealNames(q *request, it *queued, keysLimit int) {
	if q.db == 0 || it.denied != "" {
		return
	}
	argv, kind := it.argv, call.Read
	switch it.cmd.Name {
	case "dbsize":
		argv = op.DBSize()
	case "keys":
		argv = op.Keys(argv[1], keysLimit)
	case "randomkey": // the number is in the record, so all replicas pick the same key
		argv = op.RandomKey(rand.Uint64())
	case "scan":
		if _, ok := generic.ScanSlot(argv[1]); !ok && it.cmd.Check(argv) == nil { // beyond all keys, and so is the next slot
			argv = slices.Concat(argv[:1], [][]byte{generic.ScanStart(q.db.Slot() + 1)}, argv[2:])
		}
	case "flushdb":
		it.denied = c.r.refuseFlush(q.db, it.cmd, argv)
		argv, kind = op.FlushAtOnce(), call.Write
	default:
		return
	}
	if it.denied == "" && c.r.level != nil && c.r.level() < level.KeyspaceInMulti {
		it.denied = fmt.Sprintf("ERR %s in a transaction needs feature level %d, and the cluster is at %d: see millrace cluster upgrade",
			strings.ToUpper(it.cmd.Name), level.KeyspaceInMulti, c.r.level())
	}
	if it.denied == "" {
		it.argv, it.sealed, it.slot = argv, kind, q.db.Slot()
	}
}
