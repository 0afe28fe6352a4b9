package usage

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"millrace/admin"
	"millrace/admin/figures"
	"millrace/internal/format/database"
	"millrace/internal/format/detail"
	"millrace/internal/format/op"
	"millrace/internal/kv"
	"millrace/internal/lang/glob"
	"millrace/node/internal/keysize"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/members"
	"millrace/node/internal/subcommand"
	"millrace/resp"
)

const (
	// keySizesStep is the time after which a node ends its part, so that other parts need not wait for long.
	keySizesStep = 200 * time.Millisecond
	// keySizesCall is the time after which MILLRACE KEYSIZES asks for no further part, and answers a cursor.
	keySizesCall = time.Second
	// maxSizesPattern bounds the pattern in bytes, and with it the time for which one name is matched.
	maxSizesPattern = 1024
	// slotBytes is the length of the slot with which a cursor begins.
	slotBytes = 2
)

var errManyKeySizes = resp.Err("OVERLOADED Too many clients ask for the sizes of keys at once: a node serves one at a time.")

// keySizes runs MILLRACE KEYSIZES. It asks the leaders of the shards in the order of their slots, one at a time.
type keySizes struct {
	Env
	running chan struct{} // holds a value while the command runs on this node
}

// sizesQuery is the arguments of MILLRACE KEYSIZES.
type sizesQuery struct {
	// from and end bound the metadata that are left to walk. A cursor is from in hexadecimal, or 0 at both ends of the walk.
	from, end []byte
	db        int    // -1: all
	pattern   []byte // nil: all
}

// parseSizesQuery reads "cursor [MATCH pattern] [DB n]".
func parseSizesQuery(argv []string) (q sizesQuery, refusal *resp.Value) {
	q.db = -1
	q.from, q.end = kv.SlotBounds(0, kv.Slots-1)
	for rest := argv[1:]; len(rest) > 0; rest = rest[2:] {
		switch {
		case len(rest) > 1 && strings.EqualFold(rest[0], "MATCH"):
			if q.pattern = []byte(rest[1]); len(q.pattern) > maxSizesPattern {
				return q, new(resp.Err(fmt.Sprintf("ERR MATCH takes a pattern of at most %d bytes", maxSizesPattern)))
			}
		case len(rest) > 1 && strings.EqualFold(rest[0], "DB"):
			n, err := strconv.ParseUint(rest[1], 10, 8)
			if err != nil || n >= database.Count {
				return q, new(resp.Err("ERR DB index is out of range"))
			}
			q.db = int(n)
		case strings.EqualFold(rest[0], "MATCH"), strings.EqualFold(rest[0], "DB"):
			return q, new(detail.Shown(detail.NoValue(subcommand.ErrSyntax, rest[0])))
		default:
			return q, new(subcommand.Unexpected(rest[0]))
		}
	}
	if q.db > 0 {
		slot := database.Number(q.db).Slot()
		q.from, q.end = kv.SlotBounds(slot, slot)
	}
	if argv[0] != "0" {
		from, err := hex.DecodeString(argv[0])
		if err != nil || len(from) < slotBytes || bytes.Compare(from, q.from) < 0 || bytes.Compare(from, q.end) >= 0 {
			return q, new(resp.Err("ERR invalid cursor"))
		}
		q.from = from
	}
	return q, nil
}

func (q *sizesQuery) slot() uint16 { return binary.BigEndian.Uint16(q.from) }

// cursor returns the cursor for a place.
func (q *sizesQuery) cursor(at []byte) string {
	if bytes.Compare(at, q.end) >= 0 {
		return "0"
	}
	return hex.EncodeToString(at)
}

func (q *sizesQuery) wants(db database.Number, name []byte) bool {
	return (q.db < 0 || q.db == int(db)) && (q.pattern == nil || glob.Match(q.pattern, name))
}

func (k *keySizes) show(ctx context.Context, argv []string) resp.Value {
	select {
	case k.running <- struct{}{}:
		defer func() { <-k.running }()
	case <-time.After(leadercall.Timeout):
		return errManyKeySizes
	}
	var ranking figures.KeyRanking
	for start, argv := time.Now(), slices.Clone(argv); ; {
		step, refusal := k.step(ctx, argv)
		if refusal != nil {
			return *refusal
		}
		ranking.Merge(step)
		if argv[0] = step.Cursor; step.Cursor == "0" || time.Since(start) > keySizesCall {
			all := ranking.Result()
			all.Cursor = step.Cursor
			return subcommand.Reply(all, nil)
		}
	}
}

// step asks the leader of the shard at the cursor for a part. If it gets none, it skips the rest of the shard, and names it as missing.
func (k *keySizes) step(ctx context.Context, argv []string) (step admin.KeySizes, refusal *resp.Value) {
	q, refusal := parseSizesQuery(argv)
	if refusal != nil {
		return step, refusal
	}
	s := k.Members.Table().Shard(q.slot())
	if s == nil {
		return step, new(subcommand.Reply(nil, members.ErrNoCluster))
	}
	for range 2 { // the leader may change, as it does when its disk fills
		leader, err := k.LeaderOf(ctx, s.ID)
		if err != nil {
			break
		}
		v := k.Gatherer.AskOne(ctx, leader, append([]string{"keysizes"}, argv...)...)
		if !v.IsErr() && json.Unmarshal(v.Str, &step) == nil {
			return step, nil
		}
	}
	_, end := kv.SlotBounds(s.First, s.Last)
	return admin.KeySizes{Cursor: q.cursor(end), Missing: []uint32{s.ID}}, nil
}

// part measures keys from the cursor on, in one shard that this node leads.
func (k *keySizes) part(ctx context.Context, argv []string) resp.Value {
	q, refusal := parseSizesQuery(argv)
	if refusal != nil {
		return *refusal
	}
	s := k.Members.Table().Shard(q.slot())
	if s == nil || !slices.Contains(k.LedShards(), s.ID) {
		return resp.Err("TRYAGAIN this node does not lead the shard")
	}
	// A read hands the deferred writes of its shard to Pebble.
	if _, err := k.ReadReplica(ctx, s.ID, op.Keyspace().Strings()...); err != nil {
		return subcommand.Reply(nil, err)
	}
	_, end := kv.SlotBounds(s.First, s.Last)
	if bytes.Compare(q.end, end) < 0 {
		end = q.end
	}
	var ranking figures.KeyRanking
	start := time.Now()
	walk := keysize.Walk{DB: k.State.DB, NowMS: start.UnixMilli(), Wanted: q.wants, Late: func() bool { return time.Since(start) > keySizesStep }}
	next, err := walk.Step(q.from, end, func(key keysize.Key) {
		ranking.Add(admin.KeySize{DB: int(key.DB), Key: admin.Text(key.Name), Type: key.Type, Bytes: key.Bytes}, key.Partition)
	})
	step := ranking.Result()
	step.Cursor = q.cursor(next)
	return subcommand.Reply(step, err)
}
