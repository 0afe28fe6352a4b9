package mirror

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"millrace/admin"
	"millrace/stream"
)

const (
	// askTimeout bounds a question to the source, with the connection for it.
	askTimeout = 15 * time.Second
	// MaxReplyBytes is enough for the JSON of the largest entry.
	MaxReplyBytes = 8 << 20
)

// Over returns the feed of a cluster on one connection. It fails if another cluster answers there.
func Over(c *admin.Conn, cluster string) Feed {
	return func(_ context.Context, result any, words ...string) error {
		return c.Operate(result, append([]string{"FEED", words[0], cluster}, words[1:]...)...)
	}
}

// source keeps connections to the nodes of a mirror's source, until ctx ends.
type source struct {
	stream.Mirror
	ctx  context.Context
	dial func(context.Context, string) (*admin.Conn, error)
	idle chan *admin.Conn
	turn atomic.Int64 // chooses the address, and moves on when that fails
}

func newSource(ctx context.Context, m stream.Mirror, dial func(context.Context, string) (*admin.Conn, error)) *source {
	return &source{Mirror: m, ctx: ctx, dial: dial, idle: make(chan *admin.Conn, workers+1)}
}

// feed is a Feed for at most workers+1 goroutines.
func (s *source) feed(ctx context.Context, result any, words ...string) (err error) {
	var c *admin.Conn
	turn, addresses := s.turn.Load(), strings.Split(s.From, ",")
	select {
	case c = <-s.idle:
	default:
		c, err = s.dial(s.ctx, addresses[turn%int64(len(addresses))])
	}
	if err == nil {
		defer time.AfterFunc(askTimeout, c.Close).Stop()
		if err = Over(c, s.Cluster)(ctx, result, words...); err == nil {
			s.idle <- c
			return nil
		}
		c.Close()
	}
	for s.turn.CompareAndSwap(turn, turn+1); ; { // the other connections are to the same node
		select {
		case c = <-s.idle:
			c.Close()
		default:
			return fmt.Errorf("the source: %w", err)
		}
	}
}
