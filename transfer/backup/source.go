package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"millrace/admin"
	"millrace/internal/base/tick"
	"millrace/node/placement"
	"millrace/resp"
)

const (
	// patience is how long a command is repeated while a node or a leader is away.
	patience = 20 * time.Second
	// tryTimeout is how long one node may be silent before the next one is asked. A node that works answers within five seconds.
	tryTimeout = 7 * time.Second
	// tryPause is the time between two tries of a command.
	tryPause = 200 * time.Millisecond
)

// Dialer returns a connection to one node, which ends with ctx.
type Dialer func(ctx context.Context) (*admin.Conn, error)

// Source is a cluster.
type Source struct {
	// Nodes holds at least one node. A backup asks the first one, and turns to the next whenever that fails.
	Nodes []Dialer
	// BytesPerSecond bounds how fast the state and the cold entries are read; 0: no bound.
	BytesPerSecond int64
	// WithoutCold leaves the cold entries out, so that a restore needs the bucket of tiered storage.
	WithoutCold bool
	// ColdUnserved is called if a backup leaves the cold entries out because a node is too old to read them for it. It may be nil.
	ColdUnserved func()
	// Unheld lets a backup go on while the nodes cannot write its hold into the bucket of tiered storage. It is called with
	// the reason, if the backup lacks cold entries and the hold is still not written. With nil, such a backup fails.
	Unheld func(reason error)
	// Damaged hears of the damaged files that a backup has met, in the order of their names. The new backup does not
	// depend on them, but earlier ones may. It may be nil.
	Damaged func(files []error)
}

// client sends the subcommands of MILLRACE BACKUP for one backup; node/internal/backups draws their replies. All of them
// may be repeated. Its methods are safe for concurrent use.
type client struct {
	nodes []Dialer
	token string       // names the views of this backup on the nodes
	turn  atomic.Int64 // chooses the node
	// idle has connections for the next pieces. A new one for each piece would use up the ports of the machine.
	idle chan *link
}

// link is a connection that may serve several commands.
type link struct {
	*admin.Conn
	turn  int64
	close context.CancelFunc
}

// ask runs a subcommand on a connection of its own, and returns the elements of its reply.
func (c *client) ask(ctx context.Context, args ...any) ([]resp.Value, error) {
	return c.askWith(ctx, nil, tryTimeout, args...)
}

// askWith is ask with the connections in idle, which may be nil. within bounds each try.
func (c *client) askWith(ctx context.Context, idle chan *link, within time.Duration, args ...any) ([]resp.Value, error) {
	words := []string{"MILLRACE", "BACKUP"}
	for _, a := range args {
		words = append(words, fmt.Sprint(a))
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for earlier := error(nil); ; {
		turn := c.turn.Load()
		reply, err := c.try(ctx, idle, turn, within, words)
		if cutShort := err != nil && ctx.Err() != nil; cutShort && earlier != nil {
			return nil, earlier // it names the cause, and this one only a closed connection
		}
		earlier = err
		if !admin.Passing(err) {
			return reply.Elems, err
		}
		c.turn.CompareAndSwap(turn, turn+1)
		if !tick.Sleep(ctx, tryPause) {
			return nil, err
		}
	}
}

func (c *client) try(ctx context.Context, idle chan *link, turn int64, within time.Duration, words []string) (reply resp.Value, err error) {
	l, life := takeLink(idle, turn), context.WithoutCancel(ctx)
	if l == nil {
		l = &link{turn: turn}
		life, l.close = context.WithCancel(life)
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	keepOpen := context.AfterFunc(ctx, l.close)
	if l.Conn == nil {
		l.Conn, err = c.nodes[turn%int64(len(c.nodes))](life)
	}
	if err == nil {
		reply, err = l.Do(words...)
	}
	if keepOpen() && err == nil {
		select {
		case idle <- l:
			return reply, nil
		default:
		}
	}
	l.close()
	return reply, err
}

// takeLink returns an idle connection to the node whose turn it is, or nil. It closes the other connections that it meets.
func takeLink(idle chan *link, turn int64) *link {
	for {
		select {
		case l := <-idle:
			if l.turn == turn {
				return l
			}
			l.close()
		default:
			return nil
		}
	}
}

// hangUp closes all idle connections, because none has a negative turn.
func (c *client) hangUp() { takeLink(c.idle, -1) }

// overview is the cluster as a node knows it.
type overview struct {
	*placement.Map
	encoded  []byte // the bytes of Map
	nowMS    int64  // the present: the node's clock, or the time of a shard that is far ahead
	clockMS  int64  // the node's clock
	received time.Time
	changes  []configChange // the oldest first; a node of release 1.2 names none
}

func (c *client) overview(ctx context.Context) (overview, error) {
	reply, err := c.ask(ctx, "MAP")
	if err != nil {
		return overview{}, err
	}
	m, err := placement.DecodeMap(reply[0].Str)
	o := overview{Map: m, encoded: reply[0].Str, nowMS: reply[1].Int, clockMS: reply[1].Int, received: time.Now()}
	if len(reply) > 2 {
		o.clockMS = reply[2].Int
	}
	if len(reply) > 3 {
		for _, pair := range reply[3].Elems {
			o.changes = append(o.changes, configChange{version: uint64(pair.Elems[0].Int), atMS: pair.Elems[1].Int})
		}
	}
	return o, err
}

// secrets returns the secrets of the nodes that answer, and at least one; see hashKey.
func (c *client) secrets(ctx context.Context) (secrets []string, err error) {
	reply, err := c.ask(ctx, "SECRETS")
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(reply[0].Str, &secrets); err != nil {
		return nil, err
	}
	if len(secrets) == 0 {
		return nil, errors.New("no node has answered with its secret for backups")
	}
	return secrets, nil
}

// view is the state of a shard after one record, which a node keeps open.
type view struct {
	shard       uint32
	first, last uint16 // slots
	node        string
	index       int64 // of that record
	clockMS     int64 // of the shard at that record
}

func (c *client) open(ctx context.Context, s placement.Shard) (view, error) {
	reply, err := c.ask(ctx, "OPEN", c.token, s.ID)
	if err != nil {
		return view{}, err
	}
	return view{shard: s.ID, first: s.First, last: s.Last, node: string(reply[0].Str), index: reply[1].Int, clockMS: reply[2].Int}, nil
}

// keep renews the lease of all views. It returns no error, because a lost view fails the next read.
func (c *client) keep(ctx context.Context) { _, _ = c.ask(ctx, "KEEP", c.token) }

// close closes all views. It returns no error, because otherwise their lease ends them.
func (c *client) close(ctx context.Context) { _, _ = c.ask(ctx, "CLOSE", c.token) }

// archived tells the nodes how far the archive is, for their status. It returns no error, because the archive does not need that.
func (c *client) archived(ctx context.Context, untilMS int64, every time.Duration) {
	_, _ = c.ask(ctx, "ARCHIVED", untilMS, every.Milliseconds())
}

// describe returns name and size of the piece of v that begins at a key, and the first key of the next piece. That is empty at the end.
func (c *client) describe(ctx context.Context, v view, from string) (p Piece, next string, err error) {
	reply, err := c.askWith(ctx, c.idle, tryTimeout, "SUM", c.token, v.shard, v.node, from)
	if err != nil {
		return Piece{}, "", err
	}
	return pieceIn(piecesDir, string(reply[0].Str), reply[1].Int), string(reply[2].Str), nil
}

// read returns the content of that piece. One try may take all the patience, because megabytes may cross a slow link.
func (c *client) read(ctx context.Context, v view, from string) ([]byte, error) {
	reply, err := c.askWith(ctx, c.idle, patience, "READ", c.token, v.shard, v.node, from)
	if err != nil {
		return nil, err
	}
	return reply[0].Str, nil
}

// records is a part of a shard's log.
type records struct {
	piece    []byte
	last     int64 // the index at which it ends
	complete bool  // the next record is stamped later than the time that was asked for
}

func (c *client) records(ctx context.Context, shard uint32, after, untilMS int64) (records, error) {
	reply, err := c.ask(ctx, "LOG", shard, after, untilMS)
	if err != nil {
		return records{}, err
	}
	return records{piece: reply[0].Str, last: reply[1].Int, complete: reply[2].Int == 1}, nil
}
