package merged

import (
	"errors"
	"slices"

	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// shardsOf divides the partitions for which want is true by their shards. A nil want takes all.
func (r *Request) shardsOf(want func(p int) bool) ([]fanout.Group, error) {
	groups, err := fanout.Groups(r.Cluster, r.Layout)
	if want == nil {
		return groups, err
	}
	for i := range groups {
		groups[i].Partitions = slices.DeleteFunc(groups[i].Partitions, func(p int) bool { return !want(p) })
	}
	return slices.DeleteFunc(groups, func(g fanout.Group) bool { return len(g.Partitions) == 0 }), err
}

// callFor returns the call of cmd in an envelope, with the names of the partitions of g at its end.
func (r *Request) callFor(g fanout.Group, kind call.Kind, cmd op.Command) fanout.Call {
	argv := r.Layout.Stamp().Wrap(cmd)
	for _, p := range g.Partitions {
		argv = append(argv, r.Layout.NameOf(p))
	}
	return fanout.Call{Shard: g.Shard, Kind: kind, Cmds: [][][]byte{argv}, Proto: 3}
}

// askPartitions makes one round for the partitions for which want is nil or true, with a call for each shard. Its reply
// has width elements for each partition, which take gets.
func (r *Request) askPartitions(want func(p int) bool, width int, callOf func(fanout.Group) fanout.Call, take func(p int, v []resp.Value) error) error {
	groups, err := r.shardsOf(want)
	if err != nil {
		return err
	}
	calls := make([]fanout.Call, len(groups))
	for i, g := range groups {
		calls[i] = callOf(g)
	}
	for i, res := range r.Cluster.Do(calls) {
		v, err := fanout.Decode(res)
		if err != nil {
			return err
		}
		if len(v.Elems) != width*len(groups[i].Partitions) {
			return fanout.ErrShape
		}
		for j, p := range groups[i].Partitions {
			if err := take(p, v.Elems[j*width:(j+1)*width]); err != nil {
				return err
			}
		}
	}
	return nil
}

// readPages reads a page from each partition that has a span, with one call for each shard.
func (r *Request) readPages(query protocol.PageQuery, spans map[int]protocol.PageSpan, take func(p int, page *protocol.Page)) error {
	return r.askPartitions(func(p int) bool { _, ok := spans[p]; return ok }, 2, func(g fanout.Group) fanout.Call {
		query.Spans = query.Spans[:0]
		for _, p := range g.Partitions {
			query.Spans = append(query.Spans, spans[p])
		}
		return r.callFor(g, call.Read, op.XPage(query.Append(nil)))
	}, func(p int, v []resp.Value) error {
		page, ok := protocol.DecodePage(v[0].Str, v[1].Str)
		if !ok {
			return fanout.ErrShape
		}
		take(p, &page)
		return nil
	})
}

// emptyPages returns a page without rows for each partition.
func (r *Request) emptyPages() ([]protocol.Page, error) {
	pages, spans := make([]protocol.Page, r.Layout.Holders()), make(map[int]protocol.PageSpan)
	for p := range pages {
		spans[p] = protocol.PageSpan{From: streamid.Max}
	}
	return pages, r.readPages(protocol.PageQuery{}, spans, func(p int, page *protocol.Page) { pages[p] = *page })
}

// closeTries bounds the rounds of _XCLOSE whose outcome is in doubt. A repetition does no harm.
const closeTries = 3

// closePartitions raises the watermarks of the partitions for which want is true to id.
func (r *Request) closePartitions(id streamid.ID, want func(p int) bool) error {
	groups, err := r.shardsOf(want)
	if err != nil {
		return err
	}
	calls := make([]fanout.Call, len(groups))
	for i, g := range groups {
		calls[i] = r.callFor(g, call.Write, op.XClose(id.Append(nil)))
	}
	for try := 1; len(calls) > 0; try++ {
		var again []fanout.Call
		for i, res := range r.Cluster.Do(calls) {
			switch err := fanout.Failure(res); {
			case errors.Is(err, call.ErrInDoubt) && try < closeTries:
				again = append(again, calls[i])
			case err != nil:
				return err
			}
		}
		calls = again
	}
	return nil
}
