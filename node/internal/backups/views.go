package backups

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strconv"
	"time"

	"millrace/internal/base/tick"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/node/internal/gather"
	"millrace/node/internal/subcommand"
	"millrace/resp"
	"millrace/shard"
)

// MILLRACE BACKUP lets package transfer/backup read the cluster through one node. Unlike other subcommands, these answer arrays, because pieces are large:
//
//	MAP                              the cluster map, the present moment, this node's time if that is earlier or else the moment, configChanges
//	SECRETS                          see secret.go
//	HOLD name from repository        see backupHolds
//	COLD blocks                      see backupCold
//	OPEN token shard                 opens a view on the leader: its node, index, clock
//	SUM|READ token shard node key    the SHA-256 or the bytes of a piece of that view, its size, the next key
//	RANGE token shard node lo hi n   about n bytes from the start of [lo, hi), or with -n from its end, their size, the key where the rest begins
//	NAMES token shard node lo hi     the first keys of metadata in [lo, hi) without their values, the size, the next key
//	LOG shard after until            a piece of records, its last index, 1 if it reaches the time
//	KEEP|CLOSE token                 renews or ends the views of a token on all nodes
//	ARCHIVED until every             see archiveReport
//	REPORT repository total …        see backupCatalog

const (
	// viewLease is how long views stay open without a KEEP. They keep deleted data on the disk.
	viewLease = 30 * time.Second
	// maxBackups bounds the tokens with views on a node.
	maxBackups = 2
	maxToken   = 64
)

var errNoView = errors.New("the view of this backup is closed: its node has restarted, has little room, or has not heard of the backup for 30 s")

// CloseViews closes all views. It must come before the replicas are closed.
func (b *Service) CloseViews() {
	b.closeIf(func(string, *viewSet) bool { return true })
}

type viewSet struct {
	heard time.Time
	views map[string]*shard.BackupView // by shard
	buf   []byte                       // for the piece that is being made
}

// closeIf closes the sets for which over returns true.
func (b *Service) closeIf(over func(token string, s *viewSet) bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for token, s := range b.sets {
		if over(token, s) {
			for _, v := range s.views {
				v.Close()
			}
			delete(b.sets, token)
		}
	}
}

// Watch closes the views that nobody wants any more, and all when room is short, until ctx ends.
func (b *Service) Watch(ctx context.Context) error {
	for tick.Sleep(ctx, tick.Until(time.Second)) {
		b.closeIf(func(_ string, s *viewSet) bool { return time.Since(s.heard) > viewLease || b.DiskFull() })
	}
	return nil
}

func (b *Service) clusterMap(ctx context.Context, _ []string) resp.Value {
	if len(b.Members.Table().Shards()) == 0 {
		return errNotJoined
	}
	momentMS := b.momentMS(ctx)
	m := b.Members.Table().Map() // afterwards, so that it has the changes up to the moment
	return resp.Array(resp.Bulk(m.Append(nil)), resp.Int(momentMS), resp.Int(min(momentMS, b.NowMS())), b.configs.reply())
}

// askLeader writes an empty record, and asks the node that has taken it for a part. So the state there has all
// acknowledged writes, and its clock is the present. untilMS is the moment of the backup, or zero.
func (b *Service) askLeader(ctx context.Context, shardID string, untilMS int64, request ...string) resp.Value {
	if len(b.Members.Table().Shards()) == 0 {
		return errNotJoined
	}
	s, err := b.Members.ShardNamed(shardID)
	if err != nil {
		return subcommand.Reply(nil, err)
	}
	if _, err = b.Shards.Caller.Do(ctx, s.ID, call.Write, b.markAfter(ctx, s, untilMS)...); err != nil {
		return resp.Err("TRYAGAIN " + err.Error())
	}
	leader, _ := b.Shards.Leaders.Get(s.ID)
	return b.Gatherer.AskOne(ctx, leader, request...)
}

func (b *Service) open(ctx context.Context, argv []string) resp.Value {
	return b.askLeader(ctx, argv[1], 0, "open", argv[0], argv[1])
}

func (b *Service) records(ctx context.Context, argv []string) resp.Value {
	untilMS, _ := strconv.ParseInt(argv[2], 10, 64) // logPart refuses a bad one
	return b.askLeader(ctx, argv[0], untilMS, append([]string{"log"}, argv...)...)
}

// piece returns SUM or READ. They pass the reply of the node on without a copy. It has only strings and
// integers, or is an error, so it suits both protocol versions.
func (b *Service) piece(form string) subcommand.Func {
	return func(ctx context.Context, argv []string) resp.Value {
		return b.askView(ctx, argv[2], "piece", argv[0], argv[1], argv[3], form)
	}
}

// span returns RANGE or NAMES, which answer as those do.
func (b *Service) span(part string) subcommand.Func {
	return func(ctx context.Context, argv []string) resp.Value {
		return b.askView(ctx, argv[2], append([]string{part, argv[0], argv[1]}, argv[3:]...)...)
	}
}

func (b *Service) askView(ctx context.Context, node string, request ...string) resp.Value {
	ctx, cancel := context.WithTimeout(ctx, gather.Timeout)
	defer cancel()
	if reply := b.Gatherer.AskPartEncoded(ctx, node, request); reply != nil {
		return resp.Raw(reply)
	}
	return gather.NoAnswer(node)
}

// lease returns KEEP or CLOSE.
func (b *Service) lease(action string) subcommand.Func {
	return func(ctx context.Context, argv []string) resp.Value {
		return gather.All(ctx, b.Gatherer, []string{"lease", argv[0], action}, func(map[string]bool, []string) any { return true })
	}
}

var errMovedOn = resp.Err("TRYAGAIN the shard has another leader")

// led returns the replica of a shard if it is the leader, and has applied the records of all earlier ones.
func (b *Service) led(shardID string) *shard.Shard {
	id, _ := strconv.ParseUint(shardID, 10, 32) // askLeader has checked it
	if s := b.Replicas.Get(uint32(id)); s != nil && s.Status().Ready {
		return s
	}
	return nil
}

func (b *Service) openPart(_ context.Context, argv []string) resp.Value {
	s := b.led(argv[1])
	b.mu.Lock()
	defer b.mu.Unlock()
	set := b.sets[argv[0]]
	switch {
	case s == nil:
		return errMovedOn
	case len(argv[0]) > maxToken || argv[1] != fmt.Sprint(s.Status().Shard): // 1 and 01 would be two views
		return subcommand.ErrSyntax
	case set == nil && len(b.sets) == maxBackups:
		return resp.Err("OVERLOADED Two other backups are under way, or were killed less than 30 s ago.")
	case set == nil:
		set = &viewSet{heard: time.Now(), views: make(map[string]*shard.BackupView)}
		b.sets[argv[0]] = set
	}
	if set.views[argv[1]] == nil {
		v, err := s.BackupView()
		if err != nil {
			return subcommand.Reply(nil, err)
		}
		set.views[argv[1]] = v
	}
	v := set.views[argv[1]]
	return resp.Array(resp.BulkString(b.Members.ID), resp.Int(int64(v.Index)), resp.Int(v.ClockMS))
}

// readView answers with a piece that read takes from a view, its size, and a key. argv begins with the token and the shard.
func (b *Service) readView(argv []string, onlySum bool, read func(v *shard.BackupView, buf []byte) (piece, key []byte, err error)) resp.Value {
	b.mu.Lock()
	defer b.mu.Unlock()
	set := b.sets[argv[0]]
	if set == nil || set.views[argv[1]] == nil {
		return subcommand.Reply(nil, errNoView)
	}
	piece, key, err := read(set.views[argv[1]], set.buf)
	if err != nil {
		return subcommand.Reply(nil, err)
	}
	set.buf = piece
	size := resp.Int(int64(len(piece)))
	if onlySum {
		return resp.Array(resp.Bulk(fmt.Appendf(nil, "%x", sha256.Sum256(piece))), size, resp.Bulk(key))
	}
	// It is encoded under the lock, because the next piece overwrites this one.
	return resp.Raw(resp.Encode(resp.Array(resp.Bulk(piece), size, resp.Bulk(key)), 2))
}

func (b *Service) piecePart(_ context.Context, argv []string) resp.Value {
	return b.readView(argv, argv[3] == "sum", func(v *shard.BackupView, buf []byte) ([]byte, []byte, error) {
		return v.Piece([]byte(argv[2]), buf)
	})
}

func (b *Service) rangePart(_ context.Context, argv []string) resp.Value {
	size, err := strconv.ParseInt(argv[4], 10, 31)
	if err != nil {
		return command.ErrNotInteger
	}
	return b.readView(argv, false, func(v *shard.BackupView, buf []byte) ([]byte, []byte, error) {
		if size < 0 {
			return v.RangeBack([]byte(argv[2]), []byte(argv[3]), int(-size), buf)
		}
		return v.Range([]byte(argv[2]), []byte(argv[3]), int(size), buf)
	})
}

func (b *Service) namesPart(_ context.Context, argv []string) resp.Value {
	isHead := func(key []byte) bool {
		_, ok := keyspace.ParseMetaKey(key)
		return ok
	}
	return b.readView(argv, false, func(v *shard.BackupView, buf []byte) ([]byte, []byte, error) {
		return v.Keys([]byte(argv[2]), []byte(argv[3]), isHead, buf)
	})
}

func (b *Service) logPart(_ context.Context, argv []string) resp.Value {
	after, err := strconv.ParseUint(argv[1], 10, 63)
	untilMS, err2 := strconv.ParseInt(argv[2], 10, 64)
	if err != nil || err2 != nil {
		return command.ErrNotInteger
	}
	s := b.led(argv[0])
	if s == nil {
		return errMovedOn
	}
	piece, last, complete, err := s.Records(after, untilMS)
	if err != nil {
		return subcommand.Reply(nil, err)
	}
	return resp.Array(resp.Bulk(piece), resp.Int(int64(last)), resp.Bool(complete))
}

func (b *Service) leasePart(_ context.Context, argv []string) resp.Value {
	b.closeIf(func(token string, s *viewSet) bool {
		if token == argv[0] {
			s.heard = time.Now()
		}
		return token == argv[0] && argv[1] == "close"
	})
	return subcommand.Reply(true, nil)
}
