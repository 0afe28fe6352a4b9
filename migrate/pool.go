package migrate

import (
	"bytes"
	"cmp"
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/internal/tick"
	"millrace/resp"
)

const (
	// connections is the number of keys or slots that are worked on at once.
	connections = 32
	// patience is how long work is repeated while a node or a leader is away.
	patience = time.Minute
	// A pipeline or a transaction ends after batchCommands, or when its words have batchBytes.
	batchCommands, batchBytes = 200, 256 << 10
)

// pool keeps connections to a server until ctx ends.
type pool struct {
	ctx    context.Context
	server Server
	idle   chan *admin.Conn
}

func newPool(ctx context.Context, s Server) *pool {
	return &pool{ctx, s, make(chan *admin.Conn, connections)}
}

// with calls use with a connection, and again with a new one after an error that may pass. So use must be safe to repeat.
func (p *pool) with(use func(*admin.Conn) error) error {
	var failing time.Time
	for {
		err := p.try(use)
		if failing.IsZero() {
			failing = time.Now()
		}
		if !admin.Passing(err) || time.Since(failing) > patience || !tick.Sleep(p.ctx, 200*time.Millisecond) {
			return err
		}
	}
}

func (p *pool) try(use func(*admin.Conn) error) (err error) {
	var c *admin.Conn
	select {
	case c = <-p.idle:
	default:
		if c, err = p.server(p.ctx); err != nil {
			return err
		}
	}
	if err = use(c); err == nil {
		select {
		case p.idle <- c:
			return nil
		default:
		}
	}
	c.Close()
	return err
}

// do runs a command that is safe to repeat.
func (p *pool) do(words ...string) (v resp.Value, err error) {
	err = p.with(func(c *admin.Conn) error {
		v, err = c.Do(words...)
		return err
	})
	return v, err
}

// eachKey calls visit with the keys that match, several at a time. It leaves out those that hold the position of an import.
func (p *pool) eachKey(match Pattern, visit func(key string) error) error {
	g, ctx := errgroup.WithContext(p.ctx)
	g.SetLimit(connections)
	for cursor := ""; cursor != "0"; {
		v, err := p.do("SCAN", cmp.Or(cursor, "0"), "MATCH", string(match), "COUNT", "1000")
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return cmp.Or(g.Wait(), err)
		}
		cursor = string(v.Elems[0].Str)
		for _, key := range v.Elems[1].Elems {
			if !bytes.HasPrefix(key.Str, []byte(positionPrefix)) {
				g.Go(func() error { return visit(string(key.Str)) })
			}
		}
	}
	return g.Wait()
}

func bytesOf(words []string) (n int) {
	for _, w := range words {
		n += len(w) + 8
	}
	return n
}
