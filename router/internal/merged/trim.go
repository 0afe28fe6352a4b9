package merged

import (
	"slices"

	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/internal/protocol/call"
	"millrace/router/fanout"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A PositionQuery reads how far the groups of a stream have come in each partition; see stream/internal/partitions/minid.go.
// The caller makes the calls, so that they can share a round with others.
type PositionQuery struct {
	Calls   []fanout.Call
	shards  []fanout.Group // of each call
	holders int
}

// NewPositionQuery returns the query for the stream l.
func NewPositionQuery(c fanout.Cluster, l *partition.Layout) (*PositionQuery, error) {
	shards, err := fanout.Groups(c, l)
	r, q := Request{Layout: l}, &PositionQuery{shards: shards, holders: l.Holders()}
	for _, g := range shards {
		q.Calls = append(q.Calls, r.callFor(g, call.Read, op.XPositions()))
	}
	return q, err
}

// Positions decodes results, which begin with those of q.Calls.
func (q *PositionQuery) Positions(results []call.Result) (*protocol.Positions, error) {
	positions := protocol.NewPositions(q.holders)
	for i, g := range q.shards {
		v, err := fanout.Decode(results[i])
		if err != nil {
			return nil, err
		}
		if len(v.Elems) != len(g.Partitions) {
			return nil, fanout.ErrShape
		}
		for k, p := range g.Partitions {
			if !positions.Add(p, v.Elems[k].Str) {
				return nil, fanout.ErrShape
			}
		}
	}
	return positions, nil
}

// Spare gives each part of an XADD or XTRIM with the MINID wanted the threshold of its partition.
func Spare(parts []Part, positions *protocol.Positions, wanted streamid.ID) {
	for i := range parts {
		p := &parts[i]
		p.Argv = CapMinID(p.Argv, positions.Threshold(p.Partition, wanted))
	}
}

// Early returns the part p of an XADD with a MINID of at most limit. Its partition still gets a trim of its own afterwards.
func (p *Part) Early(limit streamid.ID) Part {
	return Part{Partition: p.Partition, Argv: CapMinID(p.Argv, limit), untrimmed: true}
}

// CapMinID returns an XADD or XTRIM in an envelope with a MINID of at most limit. It does not change wrapped.
func CapMinID(wrapped [][]byte, limit streamid.ID) [][]byte {
	id, at, ok := protocol.UncheckedMinID(wrapped[partition.EnvelopeWords:])
	if !ok || !limit.Less(id) {
		return wrapped
	}
	capped := slices.Clone(wrapped)
	capped[partition.EnvelopeWords+at] = limit.Append(nil)
	return capped
}
