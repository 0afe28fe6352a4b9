package node

import (
	"context"
	"encoding/hex"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/node/internal/replicas"
	"millrace/node/internal/shardclient"
	"millrace/node/internal/subcommand"
	"millrace/resp"
	"millrace/shard"
)

// debugger runs DEBUG.
type debugger struct {
	log      *slog.Logger
	replicas *replicas.Set
	shards   *shardclient.Client
	clock    *clock
	fs       vfs.FS
}

// commands returns the subcommands of DEBUG. They show the inside of this node to tests, or
// disturb the node.
func (d *debugger) commands() subcommand.Table {
	all := subcommand.Table{
		"shardhash": {
			Usage:   "SHARDHASH [NOW]",
			Summary: "Show digests of the states of this node's replicas, with their applied indexes. NOW takes one of each replica, which reads all of its state.",
			Max:     1, Run: d.shardHash,
		},
		"transfer": {
			Usage:   "TRANSFER <shard> <node-id>",
			Summary: "Hand the leadership of a shard to a node that is a voter of the shard. The controller may hand it back to the preferred node later.",
			Min:     2, Max: 2, Run: d.transfer,
		},
		"clock-offset": {
			Usage:   "CLOCK-OFFSET [<milliseconds>]",
			Summary: "Show or set the milliseconds that are added to the system's clock.",
			Max:     1, Run: d.clockOffset,
		},
	}
	d.addFault(all)
	return all
}

// maxClockOffsetMS is the greatest CLOCK-OFFSET, ten years.
const maxClockOffsetMS = 10 * 365 * 24 * 3600 * 1000

// digestEvery is the DigestEvery of shards on a node with EnableDebug; see shard.Config.
const digestEvery = 128

// shardHash answers a map for each replica, in the order of the shards:
//
//	shard    the shard's number; 0 is the meta group
//	applied  the applied index
//	index    the index of the newest digest; 0 if there is none
//	hash     the newest digest in hex: SHA-256 of all keys and values
//	marks    pairs of index and digest, oldest first; all replicas take digests at the same
//	         indexes, so that they can be compared under load
//
// With NOW it reads the whole state of every replica. Without NOW it shows the digests that
// were taken every 128 records. Each of those reads the state at some 300 MB/s; they are
// taken less often if they would use more than a fiftieth of the time.
func (d *debugger) shardHash(ctx context.Context, argv []string) resp.Value {
	if len(argv) == 1 && !strings.EqualFold(argv[0], "now") {
		return subcommand.ErrSyntax
	}
	var out []resp.Value
	for _, id := range slices.Sorted(maps.Keys(d.replicas.All())) {
		s := d.replicas.Get(id)
		if s == nil || s.Ended() != nil {
			continue // it was removed in the meantime, or its state belongs to other shards
		}
		marks := s.Digests()
		var newest shard.Digest
		if len(marks) > 0 {
			newest = marks[len(marks)-1]
		}
		if len(argv) == 1 {
			index, sum, err := s.Hash(ctx)
			if err != nil {
				return resp.Err("ERR " + err.Error())
			}
			newest = shard.Digest{Index: index, Sum: sum}
		}
		pairs := make([]resp.Value, len(marks))
		for i, m := range marks {
			pairs[i] = resp.Array(resp.Int(int64(m.Index)), resp.BulkString(hex.EncodeToString(m.Sum[:])))
		}
		out = append(out, resp.Map(
			resp.BulkString("shard"), resp.Int(int64(id)),
			resp.BulkString("applied"), resp.Int(int64(s.Applied())),
			resp.BulkString("index"), resp.Int(int64(newest.Index)),
			resp.BulkString("hash"), resp.BulkString(hex.EncodeToString(newest.Sum[:])),
			resp.BulkString("marks"), resp.Array(pairs...),
		))
	}
	return resp.Array(out...)
}

// clockOffset sets the clock's offset if argv has one, and answers the offset.
func (d *debugger) clockOffset(_ context.Context, argv []string) resp.Value {
	if len(argv) == 1 {
		ms, err := strconv.ParseInt(argv[0], 10, 64)
		if err != nil || ms < -maxClockOffsetMS || ms > maxClockOffsetMS {
			return resp.Err("ERR value is not an integer or out of range")
		}
		d.clock.offsetMS.Store(ms)
		d.log.Warn("DEBUG changed the offset of the clock", "offset_ms", ms)
	}
	return resp.Int(d.clock.offsetMS.Load())
}

// transfer transfers the leadership of a shard.
func (d *debugger) transfer(ctx context.Context, argv []string) resp.Value {
	id, err := strconv.ParseUint(argv[0], 10, 32)
	if err != nil {
		return resp.Err("ERR value is not an integer or out of range")
	}
	if err := d.shards.Transfer(ctx, uint32(id), argv[1]); err != nil {
		return resp.Err("ERR " + err.Error())
	}
	return resp.OK
}
