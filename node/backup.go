package node

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"millrace/call"
	"millrace/command"
	"millrace/internal/tick"
	"millrace/resp"
	"millrace/shard"
)

// MILLRACE BACKUP lets package backup read the cluster through one node. Unlike other subcommands, these answer arrays, because pieces are large:
//
//	MAP                              the cluster map, this node's time
//	OPEN token shard                 opens a view on the leader: its node, index, clock
//	SUM|READ token shard node key    the SHA-256 or the bytes of a piece of that view, its size, the next key
//	LOG shard after until            a piece of records, its last index, 1 if it reaches the time
//	KEEP|CLOSE token                 renews or ends the views of a token on all nodes
//	ARCHIVED until every             see archive.go

const (
	// viewLease is how long views stay open without a KEEP. They keep deleted data on the disk.
	viewLease = 30 * time.Second
	// maxBackups bounds the tokens with views on a node.
	maxBackups = 2
	maxToken   = 64
)

var errNoView = errors.New("the view of this backup is closed: its node has restarted, has little room, or has not heard of the backup for 30 s")

// errNotJoined makes the tool turn to another node. After ERR, an archive would take its records for lost.
var errNotJoined = resp.Err("CLUSTERDOWN " + errNoCluster.Error())

// backupViews are the open views of a node, by token.
type backupViews struct {
	mu   sync.Mutex
	sets map[string]*viewSet // guarded by mu, with all that they hold
}

type viewSet struct {
	heard time.Time
	views map[string]*shard.BackupView // by shard
	buf   []byte                       // for the piece that is being made
}

// closeIf closes the sets for which over returns true.
func (b *backupViews) closeIf(over func(token string, s *viewSet) bool) {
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

// watchBackups closes the views that nobody wants any more, and all when room is short, until ctx ends.
func (n *Node) watchBackups(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(tick.Until(time.Second)):
			n.backups.closeIf(func(_ string, s *viewSet) bool { return time.Since(s.heard) > viewLease || n.space.low.Load() })
		}
	}
}

func backupMap(n *Node, _ context.Context, _ []string) resp.Value {
	m := n.maps.Table().Map()
	if len(m.Shards) == 0 {
		return errNotJoined
	}
	return resp.Array(resp.Bulk(m.Append(nil)), resp.Int(n.clock.nowMS()))
}

// askLeader writes an empty record, and asks the node that has taken it for a part. So the state there has all
// acknowledged writes, and its clock is the present.
func (n *Node) askLeader(ctx context.Context, shardID string, request ...string) resp.Value {
	if len(n.maps.Table().Shards()) == 0 {
		return errNotJoined
	}
	s, err := n.shardNamed(shardID)
	if err != nil {
		return operated(nil, err)
	}
	if _, err = n.caller.do(ctx, s.ID, call.Write, words([]string{"_MARK", "0", "0"})...); err != nil {
		return resp.Err("TRYAGAIN " + err.Error())
	}
	leader, _ := n.leaders.Get(s.ID)
	return n.askOne(ctx, leader, request...)
}

func (n *Node) askOne(ctx context.Context, node string, request ...string) resp.Value {
	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	if v := n.askPart(ctx, node, request); !v.IsNull() {
		return v
	}
	return errNoAnswer(node)
}

func errNoAnswer(node string) resp.Value {
	return resp.Err(fmt.Sprintf("TRYAGAIN node %.8q does not answer", node))
}

func backupOpen(n *Node, ctx context.Context, argv []string) resp.Value {
	return n.askLeader(ctx, argv[1], "open", argv[0], argv[1])
}

func backupLog(n *Node, ctx context.Context, argv []string) resp.Value {
	return n.askLeader(ctx, argv[0], append([]string{"log"}, argv...)...)
}

// backupPiece returns SUM or READ. They pass the reply of the node on without a copy. It has only strings and
// integers, or is an error, so it suits both protocol versions.
func backupPiece(form string) func(*Node, context.Context, []string) resp.Value {
	return func(n *Node, ctx context.Context, argv []string) resp.Value {
		ctx, cancel := context.WithTimeout(ctx, partTimeout)
		defer cancel()
		if reply := n.askPartEncoded(ctx, argv[2], []string{"piece", argv[0], argv[1], argv[3], form}); reply != nil {
			return resp.Raw(reply)
		}
		return errNoAnswer(argv[2])
	}
}

// backupLease returns KEEP or CLOSE.
func backupLease(action string) func(*Node, context.Context, []string) resp.Value {
	return func(n *Node, ctx context.Context, argv []string) resp.Value {
		return gather(ctx, n, []string{"lease", argv[0], action}, func(map[string]bool, []string) any { return true })
	}
}

var errMovedOn = resp.Err("TRYAGAIN the shard has another leader")

// led returns the replica of a shard if it is the leader, and has applied the records of all earlier ones.
func (n *Node) led(shardID string) *shard.Shard {
	id, _ := strconv.ParseUint(shardID, 10, 32) // askLeader has checked it
	if s := n.replicas.get(uint32(id)); s != nil && s.Status().Ready {
		return s
	}
	return nil
}

func openPart(n *Node, _ context.Context, argv []string) resp.Value {
	b, s := &n.backups, n.led(argv[1])
	b.mu.Lock()
	defer b.mu.Unlock()
	set := b.sets[argv[0]]
	switch {
	case s == nil:
		return errMovedOn
	case len(argv[0]) > maxToken || argv[1] != fmt.Sprint(s.Status().Shard): // 1 and 01 would be two views
		return errSyntax
	case set == nil && len(b.sets) == maxBackups:
		return resp.Err("OVERLOADED Two other backups are under way, or were killed less than 30 s ago.")
	case set == nil:
		set = &viewSet{heard: time.Now(), views: make(map[string]*shard.BackupView)}
		b.sets[argv[0]] = set
	}
	if set.views[argv[1]] == nil {
		v, err := s.BackupView()
		if err != nil {
			return operated(nil, err)
		}
		set.views[argv[1]] = v
	}
	v := set.views[argv[1]]
	return resp.Array(resp.BulkString(n.id), resp.Int(int64(v.Index)), resp.Int(v.ClockMS))
}

func piecePart(n *Node, _ context.Context, argv []string) resp.Value {
	n.backups.mu.Lock()
	defer n.backups.mu.Unlock()
	set := n.backups.sets[argv[0]]
	if set == nil || set.views[argv[1]] == nil {
		return operated(nil, errNoView)
	}
	piece, next, err := set.views[argv[1]].Piece([]byte(argv[2]), set.buf)
	if err != nil {
		return operated(nil, err)
	}
	set.buf = piece
	size := resp.Int(int64(len(piece)))
	if argv[3] == "sum" {
		return resp.Array(resp.Bulk(fmt.Appendf(nil, "%x", sha256.Sum256(piece))), size, resp.Bulk(next))
	}
	// It is encoded under the lock, because the next piece overwrites this one.
	return resp.Raw(resp.Encode(resp.Array(resp.Bulk(piece), size, resp.Bulk(next)), 2))
}

func logPart(n *Node, _ context.Context, argv []string) resp.Value {
	after, err := strconv.ParseUint(argv[1], 10, 63)
	untilMS, err2 := strconv.ParseInt(argv[2], 10, 64)
	if err != nil || err2 != nil {
		return command.ErrNotInteger
	}
	s := n.led(argv[0])
	if s == nil {
		return errMovedOn
	}
	piece, last, complete, err := s.Records(after, untilMS)
	if err != nil {
		return operated(nil, err)
	}
	return resp.Array(resp.Bulk(piece), resp.Int(int64(last)), resp.Bool(complete))
}

func leasePart(n *Node, _ context.Context, argv []string) resp.Value {
	n.backups.closeIf(func(token string, s *viewSet) bool {
		if token == argv[0] {
			s.heard = time.Now()
		}
		return token == argv[0] && argv[1] == "close"
	})
	return operated(true, nil)
}
