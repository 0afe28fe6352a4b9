package merged

import (
	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/stream/streamid"
)

func init() { Funcs["xpart|info"] = xpartInfo }

// xpartInfo answers XPART INFO.
func xpartInfo(r *Request) ([]byte, error) {
	l := r.Layout
	root, err := fanout.Ask(r.Cluster, l.Name, call.Read, l.Stamp().Wrap(op.XLayout(l.Name)))
	if err != nil {
		return nil, err
	}
	state := "ready"
	if len(root.Elems) != 2 {
		return nil, fanout.ErrShape
	} else if root.Elems[1].Int != 0 {
		state = "changing"
	}
	rows, shards := make([]resp.Value, l.Holders()), make([]uint32, l.Holders())
	err = r.askPartitions(nil, 2, func(g fanout.Group) fanout.Call {
		for _, p := range g.Partitions {
			shards[p] = g.Shard
		}
		return r.callFor(g, call.Read, op.XStatus())
	}, func(p int, v []resp.Value) error {
		rows[p] = resp.Map(
			resp.BulkString("number"), resp.Int(int64(p)),
			resp.BulkString("name"), resp.Bulk(l.NameOf(p)),
			resp.BulkString("shard"), resp.Int(int64(shards[p])),
			resp.BulkString("length"), v[0],
			resp.BulkString("waiting-groups"), v[1])
		return nil
	})
	if err != nil {
		return nil, err
	}
	info := resp.Map(
		resp.BulkString("field"), resp.Bulk(l.Field),
		resp.BulkString("version"), resp.Int(int64(l.Version)),
		resp.BulkString("state"), resp.BulkString(state),
		resp.BulkString("partitions"), resp.Array(rows[:l.Len()]...))
	if l.HasOrigin() {
		origin := rows[l.Len()]
		*mapField(origin, "number") = resp.Int(partition.OriginNumber)
		origin.Elems = append(origin.Elems, resp.BulkString("cut"), cutOf(l))
		info.Elems = append(info.Elems, resp.BulkString("origin"), origin)
	}
	return resp.Encode(info, int(r.Proto)), nil
}

// cutOf returns the cut of a converted stream as a reply.
func cutOf(l *partition.Layout) resp.Value {
	return resp.BulkString(streamid.ID{MS: l.Origin.CutMS, Seq: l.Origin.CutSeq}.String())
}
