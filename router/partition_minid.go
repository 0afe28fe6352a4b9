package router

import (
	"bytes"
	"errors"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/protocol/call"
	"millrace/router/fanout"
	"millrace/router/internal/execplan"
	"millrace/router/internal/merged"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A MINID must spare the entries that only the order of the partitions has held back (stream/internal/partitions/minid.go). So the
// router reads the positions of the groups before it trims. Only an XTRIM takes a round for that:
//
//	XADD              adds its entry beside the read, with a MINID that an earlier read has found safe. Then all partitions are trimmed
//	XADD with ~       does the same about once a second, and only adds in between; see belief.spreadsTrim
//	a transaction     reads in the round that checks its shards

// sparingMinID returns the MINID of a command to the stream l. ok is false unless the positions of the groups may lower it.
func (r *Router) sparingMinID(l *partition.Layout, argv [][]byte) (id streamid.ID, ok bool) {
	id, _, ok = protocol.UncheckedMinID(argv)
	if !ok {
		return id, false
	}
	spansPartitions := l.Holders() > 1 && bytes.Equal(argv[1], l.Name)
	return id, spansPartitions && r.activeLevel() >= level.MinIDsSpareHeldBack
}

// doomedBefore returns the ID before which the node's last trim has given up all entries of partition p.
func (b *belief) doomedBefore(p int) streamid.ID {
	if doomed := b.doomed.Load(); doomed != nil {
		return (*doomed)[p]
	}
	return streamid.ID{}
}

func (b *belief) noteDoomed(positions *protocol.Positions, minID streamid.ID) {
	doomed := make([]streamid.ID, b.layout.Holders())
	for p := range doomed {
		doomed[p] = positions.Doomed(p, minID)
	}
	b.doomed.Store(&doomed)
}

// runSparing runs the parts that are left of an XADD or XTRIM with a MINID.
func (d *division) runSparing(q *request, b *belief, minID streamid.ID, parts []merged.Part) ([]byte, error) {
	cluster, isAdd := requestCluster{q, forever}, q.cmd.Name == "xadd"
	query, err := merged.NewPositionQuery(cluster, b.layout)
	if err != nil {
		return nil, fanout.AfterChanges(d.begun(), err)
	}
	var early []merged.Part
	if isAdd && !d.begun() {
		early = append(early, parts[0].Early(b.doomedBefore(parts[0].Partition)))
	}
	calls, err := d.calls(q.c.r, early)
	if err != nil {
		return nil, err
	}
	results := cluster.Do(slices.Concat(query.Calls, calls))
	positions, err := query.Positions(results)
	for _, add := range early {
		add.Result = results[len(query.Calls)]
		switch failure := errorOf(call.Write, fanout.Failure(add.Result)); {
		case failure == nil:
			d.done = append(d.done, add)
			parts, _ = merged.DivideRest(b.layout, q.cmd, d.argv, d.done, len(d.argv))
		case err == nil && lacksRoom(failure): // it goes again, because its proper threshold may make room
		default:
			return nil, failure
		}
	}
	if errors.Is(err, call.ErrMoved) {
		err = rerouted(b.layout.Name)
	}
	switch {
	case redirectIn(err) != nil:
		q.noteBegun(d.begun())
		return nil, err
	case err != nil && isAdd: // the entry is added, and a later trim catches up
		return d.reply(q)
	case err != nil:
		return nil, fanout.AfterChanges(d.begun(), errorOf(call.Read, err))
	}
	b.noteDoomed(positions, minID)
	merged.Spare(parts, positions, minID)
	return d.runInSteps(q, parts)
}

// lacksRoom reports whether an XADD was refused because its stream or the disks are full.
func lacksRoom(err error) bool {
	refusal, _ := errors.AsType[fanout.Refusal](err)
	return refusal.Code() == "FULL" || refusal.Code() == "NOSPACE" || errors.Is(err, call.ErrNoSpace)
}

// sparingTrims holds the commands of a transaction whose MINIDs depend on the positions of groups, by their streams.
type sparingTrims []*streamTrims

type streamTrims struct {
	query *merged.PositionQuery
	cmds  []*execplan.Planned
}

// sparingTrimsOf finds these commands in p.
func (q *request) sparingTrimsOf(p *execplan.Plan) (all sparingTrims, err error) {
	byStream := make(map[*partition.Layout]*streamTrims)
	for i := range p.Cmds {
		c := &p.Cmds[i]
		if c.Layout == nil {
			continue
		}
		if _, spares := q.c.r.sparingMinID(c.Layout, c.Argv); !spares {
			continue
		}
		s := byStream[c.Layout]
		if s == nil {
			s = &streamTrims{}
			if s.query, err = merged.NewPositionQuery(requestCluster{q, forever}, c.Layout); err != nil {
				return nil, err
			}
			byStream[c.Layout] = s
			all = append(all, s)
		}
		s.cmds = append(s.cmds, c)
	}
	return all, nil
}

func (all sparingTrims) calls() (calls []fanout.Call) {
	for _, s := range all {
		calls = append(calls, s.query.Calls...)
	}
	return calls
}

// spare takes the results of the calls, and lowers the MINIDs in the parts of the commands.
func (all sparingTrims) spare(results []call.Result) error {
	for _, s := range all {
		positions, err := s.query.Positions(results)
		if err != nil {
			return errorOf(call.Read, err)
		}
		results = results[len(s.query.Calls):]
		for _, c := range s.cmds {
			minID, _, _ := protocol.UncheckedMinID(c.Argv)
			merged.Spare(c.Parts, positions, minID)
		}
	}
	return nil
}
