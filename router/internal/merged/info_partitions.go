package merged

import (
	"millrace/call"
	"millrace/internal/format/op"
	"millrace/internal/service/fanout"
	"millrace/resp"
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
	rows, shards := make([]resp.Value, l.Len()), make([]uint32, l.Len())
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
	return resp.Encode(resp.Map(
		resp.BulkString("field"), resp.Bulk(l.Field),
		resp.BulkString("version"), resp.Int(int64(l.Version)),
		resp.BulkString("state"), resp.BulkString(state),
		resp.BulkString("partitions"), resp.Array(rows...)), int(r.Proto)), err
}
