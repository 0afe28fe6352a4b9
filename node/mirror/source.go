package mirror

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"millrace/admin"
	"millrace/stream/protocol"
)

const (
	// askTimeout bounds a question to the source, with the connection for it.
	askTimeout = 15 * time.Second
	// MaxReplyBytes is enough for the JSON of the largest entry of a source below feature level 4.
	MaxReplyBytes = 8 << 20
)

// Over returns the feed of a cluster on one connection. It fails if another cluster answers there.
func Over(c *admin.Conn, cluster string) Feed {
	return func(_ context.Context, result any, words ...string) error {
		v, err := c.Do(append([]string{"MILLRACE", "FEED", words[0], cluster}, words[1:]...)...)
		if err != nil {
			return err
		}
		return protocol.DecodeFeed(v.Str, result)
	}
}

// source keeps connections to the nodes of a mirror's source, until ctx ends.
type source struct {
	protocol.Mirror
	ctx  context.Context
	dial func(context.Context, string) (*admin.Conn, error)
	idle chan *admin.Conn
	turn atomic.Int64 // chooses the address, and moves on when that fails
}

func newSource(ctx context.Context, m protocol.Mirror, dial func(context.Context, string) (*admin.Conn, error)) *source {
	return &source{Mirror: m, ctx: ctx, dial: dial, idle: make(chan *admin.Conn, workers+1)}
}

// feed is a Feed for at most workers+1 goroutines. After a failure, the next call goes to the next node.
func (s *source) feed(ctx context.Context, result any, words ...string) error {
	turn := s.turn.Load()
	err := s.ask(ctx, turn, result, words)
	if err != nil && !unserved(err) {
		s.turn.CompareAndSwap(turn, turn+1)
		s.closeIdle() // they lead to the same node
		return fmt.Errorf("the source: %w", err)
	}
	return err
}

// ErrUnserved is the refusal of a request that the other cluster serves only at a later level.
const ErrUnserved = admin.Refusal("ERR unknown subcommand at this feature level")

func unserved(err error) bool { return admin.Refused(err, string(ErrUnserved)) }

func (s *source) ask(ctx context.Context, turn int64, result any, words []string) error {
	c, err := s.connection(turn)
	if err != nil {
		return err
	}
	timeout := time.AfterFunc(askTimeout, c.Close)
	defer timeout.Stop()
	if err = Over(c, s.Cluster)(ctx, result, words...); err != nil && !unserved(err) {
		c.Close()
		return err
	}
	s.idle <- c
	return err
}

// connection returns an idle connection, or else a new one to the node whose turn it is.
func (s *source) connection(turn int64) (*admin.Conn, error) {
	select {
	case c := <-s.idle:
		return c, nil
	default:
		addresses := strings.Split(s.From, ",")
		return s.dial(s.ctx, addresses[turn%int64(len(addresses))])
	}
}

func (s *source) closeIdle() {
	for {
		select {
		case c := <-s.idle:
			c.Close()
		default:
			return
		}
	}
}
