package backup

import (
	"context"
	"errors"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/transfer/backup/internal/paged"
)

// Present calls use with the present moment of a cluster, which only VisitKeys can read. The state stays on the nodes,
// and r gets the few records that bring all shards to one moment. r must be Temporary.
//
// While the cluster has a node of release 1.2, which cannot read a range of its view, r gets a whole backup.
func (r *Repository) Present(ctx context.Context, source Source, use func(context.Context, *Point) error) error {
	b := r.newRun(source)
	return b.withViews(ctx, func(ctx context.Context) error {
		p := b.m.point()
		if b.allServe(level.BackupRanges) {
			p.live = b
		} else if err := b.copyState(ctx); err != nil {
			return err
		}
		return use(ctx, p)
	})
}

// liveShard is a shardSource that reads the view on a node.
type liveShard struct {
	run  *run
	view view
}

// ask runs RANGE or NAMES, and returns a page without bounds, and the key of the reply.
func (s liveShard) ask(ctx context.Context, verb string, args ...any) (*paged.Page, []byte, error) {
	c, began := s.run.cluster, time.Now()
	reply, err := c.askWith(ctx, c.idle, patience, append([]any{verb, c.token, s.view.shard, s.view.node}, args...)...)
	if err != nil {
		return nil, nil, err
	}
	if len(reply) < 3 {
		return nil, nil, errors.New("a node has answered without a piece")
	}
	s.run.noteRead(ctx, int64(len(reply[0].Str)), began)
	page, err := paged.NewPage(reply[0].Str)
	return page, reply[2].Str, err
}

func (s liveShard) fetch(ctx context.Context, r paged.Request) ([]*paged.Page, error) {
	if r.Backward {
		r.Bytes = -r.Bytes
	}
	page, edge, err := s.ask(ctx, "RANGE", string(r.Lo), string(r.Hi), r.Bytes)
	if err != nil {
		return nil, err
	}
	page.Lo, page.Hi = r.Lo, r.Hi
	switch {
	case len(edge) == 0:
	case r.Backward:
		page.Lo = edge
	default:
		page.Hi = edge
	}
	return []*paged.Page{page}, nil
}

func (s liveShard) eachName(ctx context.Context, lo, hi []byte, visit func(name []byte)) error {
	for len(lo) > 0 {
		page, next, err := s.ask(ctx, "NAMES", string(lo), string(hi))
		if err != nil {
			return err
		}
		eachNameIn(page, visit)
		lo = next
	}
	return nil
}

func eachNameIn(page *paged.Page, visit func(name []byte)) {
	for i := range page.Len() {
		key, _ := page.Record(i)
		if name, ok := keyspace.ParseMetaKey(key); ok {
			visit(name)
		}
	}
}
