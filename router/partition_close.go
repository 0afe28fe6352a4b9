package router

import (
	"errors"

	"millrace/internal/protocol/call"
	"millrace/router/fanout"
	"millrace/router/internal/merged"
	"millrace/stream/protocol"
)

// CloseStream closes all partitions of a stream up to its greatest ID, as a merged read does. A mirror needs that,
// because the readers of its copy stop at the lowest watermark. The result is zero if name is no root, or if a change has come between.
func CloseStream(c fanout.Cluster, name []byte) (protocol.FeedEnd, error) {
	var end protocol.FeedEnd
	l, err := askLayout(c, name)
	if l != nil {
		end.Root = l.Number
		end.Readable, err = merged.Greatest(&merged.Request{Cluster: c, Layout: l})
	}
	if redirectIn(err) != nil || errors.Is(err, call.ErrMoved) {
		return protocol.FeedEnd{}, nil
	}
	return end, err
}
