package router

import (
	"errors"

	"millrace/call"
	"millrace/internal/fanout"
	"millrace/internal/partition"
	"millrace/router/internal/merged"
	"millrace/stream"
)

// CloseStream closes all partitions of a stream up to its greatest ID, as a merged read does. A mirror needs that,
// because the readers of its copy stop at the lowest watermark. The result is zero if name is no root, or if a change has come between.
func CloseStream(c fanout.Cluster, name []byte) (stream.FeedEnd, error) {
	var end stream.FeedEnd
	v, err := fanout.Ask(c, name, call.Read, [][]byte{[]byte("_XLAYOUT"), name})
	if err == nil && len(v.Elems) > 0 {
		var l *partition.Layout
		if l, err = partition.DecodeLayout(v.Elems[0].Str); err == nil {
			end.Root = l.Number
			end.Readable, err = merged.Greatest(&merged.Request{Cluster: c, Layout: l})
		}
	}
	if _, changed := errors.AsType[*partition.Redirect](err); changed || errors.Is(err, call.ErrMoved) {
		return stream.FeedEnd{}, nil
	}
	return end, err
}
