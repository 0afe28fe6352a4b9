package router

import (
	"cmp"
	"errors"
	"slices"

	"millrace/internal/format/intent"
	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/courier"
	"millrace/router/dispatch"
	"millrace/router/fanout"
	"millrace/state"
)

// A transaction that has several slots, partitioned streams or watched keys runs in the writer. If one shard has all its keys,
// it is one call. Otherwise it takes three rounds:
//
//  1. A read asks each shard for its leader, for room, and for the layouts of the keys. A failure means "not done".
//     So does a failure to load the cold entries that the commands need.
//  2. The shard of the first command commits an intent. From now on all parts will run, and a failure is INDOUBT.
//  3. The parts are delivered, and the client gets their replies. The intent is ended behind its back.

// execOnShards runs the commands of a transaction that have keys, and returns their replies. An error is that of
// the whole transaction. It begins again while a layout or the map of shards turns out to be old.
func (q *request) execOnShards(cmds []queued) ([][]byte, error) {
	r := q.c.r
	until := r.now() + int64(r.lim.Patience)
	for tries := 0; ; tries++ {
		view := r.layouts.newest.Load()
		p := planExec(cmds, view)
		q.kind = p.kind
		err := q.runPlan(p, view)
		redirect := redirectIn(err)
		switch {
		case err == nil:
			return p.replies(q), nil
		case redirect != nil:
			err = errChanging
		case !errors.Is(err, call.ErrMoved):
			return nil, err
		}
		if r.now() >= until || !q.c.pipe.sleep(changePause(tries), nil) {
			return nil, err
		}
		if redirect != nil {
			if _, err = q.relearn(redirect.Layout.Name, forever); err != nil {
				return nil, err
			}
		}
	}
}

// runPlan gives all parts of p their replies, or returns a failure.
func (q *request) runPlan(p *execPlan, view *beliefs) (err error) {
	if p.refusal != nil {
		return cmp.Or(q.checkShards(p, view, nil), p.refusal)
	}
	if err := q.dropRepeats(p); err != nil {
		return err
	}
	if p.trims, err = q.sparingTrimsOf(p); err != nil {
		return err
	}
	pieces := p.pieces()
	shards := make([]uint32, len(pieces))
	for i, pc := range pieces {
		if shards[i], err = q.c.r.locateSlot(pc.slot); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(shards, func(s uint32) bool { return s != shards[0] }) {
		if err := q.c.r.refuseUnits(p); err != nil {
			return err
		}
		if err := q.checkShards(p, view, pieces); err != nil {
			return err
		}
		in, within := intentOf(pieces, shards)
		if err := q.rehearse(in); err != nil {
			return err
		}
		return q.runIntent(in, within)
	}
	if p.unchecked || len(p.trims) > 0 {
		err = q.checkShards(p, view, nil)
	}
	if err != nil || len(pieces) == 0 {
		return err
	}
	return q.runOnShard(shards[0], p.kind, pieces)
}

// dropRepeats answers the XADDs whose idempotent IDs an ancestor of their partition knows from before a SCALE or a CONVERT.
func (q *request) dropRepeats(p *execPlan) error {
	byStream := make(map[*partition.Layout][]*plannedCommand)
	for i := range p.cmds {
		if c := &p.cmds[i]; c.cmd.Name == "xadd" && c.layout != nil && (len(c.layout.Earlier) > 0 || c.layout.HasOrigin()) {
			byStream[c.layout] = append(byStream[c.layout], c)
		}
	}
	for l, adds := range byStream {
		argvs := make([][][]byte, len(adds))
		for i, c := range adds {
			argvs[i] = c.argv
		}
		known, err := q.askAncestors(l, argvs)
		if err != nil {
			return err
		}
		for i, c := range adds {
			if known[i] != nil {
				c.reply, c.parts = known[i], nil
			}
		}
	}
	return nil
}

// runOnShard runs pieces as one call.
func (q *request) runOnShard(shard uint32, kind call.Kind, pieces []piece) error {
	cmds := make([][][]byte, len(pieces))
	for i, pc := range pieces {
		cmds[i] = pc.Argv
	}
	r, err := q.do(forever, fanout.Call{Shard: shard, Kind: kind, Cmds: cmds, Multi: true})
	if err != nil {
		return err
	}
	raw, err := r[0].elements()
	if len(raw) != len(pieces) {
		return cmp.Or(err, fanout.ErrShape)
	}
	for i, pc := range pieces {
		pc.Result.Reply = raw[i]
	}
	return nil
}

// checkShards takes the first round. It fails with a redirect if view is wrong about a key of p. The shards of pieces must
// have leaders, and room if their pieces need it.
func (q *request) checkShards(p *execPlan, view *beliefs, pieces []piece) error {
	checks := shardChecks{cluster: requestCluster{q, forever}, asked: make(map[string]bool), layouts: make(map[uint32]int), rooms: make(map[uint32]int)}
	for i := range p.cmds {
		if c := &p.cmds[i]; c.cmd != nil { // nil behind a refusal
			for _, at := range c.cmd.KeyIndexes(c.argv) {
				checks.askLayout(c.argv[at])
			}
			if root := rootOfAdd(c.argv); root != nil {
				checks.askLayout(root)
			}
		}
	}
	for _, pc := range pieces {
		if pc.of.cmd.NeedsRoom() {
			checks.askRoom(pieces[0].slot) // for the intent
			checks.askRoom(pc.slot, state.Appends(pc.Argv)...)
		}
	}
	for _, pc := range pieces {
		checks.askLeader(pc)
	}
	var stale []byte
	results := checks.cluster.Do(slices.Concat(checks.calls, p.trims.calls()))
	for i, res := range results[:len(checks.calls)] {
		v, err := fanout.Decode(res)
		if err != nil {
			return errorOf(call.Read, err)
		}
		if asked := checks.calls[i]; asked.Multi {
			if name := q.learnLayouts(asked.Cmds, v.Elems, view); name != nil {
				stale = name
			}
		}
	}
	if stale != nil {
		return rerouted(stale)
	}
	return p.trims.spare(results[len(checks.calls):])
}

// learnLayouts caches the answers to _XLAYOUTs. It returns a name that is changing or about which view is wrong, or nil.
func (q *request) learnLayouts(questions [][][]byte, answers []resp.Value, view *beliefs) (stale []byte) {
	for i, v := range answers[:min(len(answers), len(questions))] {
		name := questions[i][1]
		l, err := layoutIn(v)
		b := view.of(name)
		if err == nil && (l == nil && b == nil || l != nil && b != nil && l.Same(b.layout)) {
			continue
		}
		if stale = name; err == nil {
			q.c.r.layouts.learn(name, l)
		}
	}
	return stale
}

// shardChecks collects the calls of the first round: two for each shard at most.
type shardChecks struct {
	cluster fanout.Cluster
	calls   []fanout.Call
	asked   map[string]bool // names
	layouts map[uint32]int  // the index of each shard's call with _XLAYOUTs
	rooms   map[uint32]int  // the index of each shard's call with _ROOM
}

func (s *shardChecks) askLayout(name []byte) {
	shard, ok := s.cluster.ShardOf(kv.Slot(name))
	if !ok || s.asked[string(name)] {
		return
	}
	s.asked[string(name)] = true
	i, known := s.layouts[shard]
	if !known {
		i, s.layouts[shard] = len(s.calls), len(s.calls)
		s.calls = append(s.calls, fanout.Call{Shard: shard, Kind: call.Read, Multi: true, Proto: 3})
	}
	s.calls[i].Cmds = append(s.calls[i].Cmds, op.XLayout(name))
}

// askRoom asks the shard of a slot for room, also for new entries of some streams.
func (s *shardChecks) askRoom(slot uint16, streams ...[]byte) {
	shard, ok := s.cluster.ShardOf(slot)
	if !ok {
		return
	}
	i, known := s.rooms[shard]
	if !known {
		i, s.rooms[shard] = len(s.calls), len(s.calls)
		s.calls = append(s.calls, fanout.Call{Shard: shard, Kind: call.Read, Cmds: [][][]byte{intent.Command(intent.CmdRoom, slot, 0, nil)}, Proto: 3})
	}
	s.calls[i].Cmds[0] = append(s.calls[i].Cmds[0], streams...)
}

// askLeader makes sure that the shard of pc gets some read. That of an ordinary key is asked for its layout already.
func (s *shardChecks) askLeader(pc piece) {
	shard, _ := s.cluster.ShardOf(pc.slot)
	_, askedRoom := s.rooms[shard]
	if _, asked := s.layouts[shard]; !asked && !askedRoom && pc.of.layout != nil {
		s.askLayout(pc.of.layout.NameOf(pc.Partition))
	}
}

// runIntent takes the second and the third round. within has the pieces of each part.
func (q *request) runIntent(in *intent.Intent, within [][]piece) error {
	cluster := requestCluster{q, forever}
	if err := courier.Begin(cluster, in); err != nil {
		return errorOf(call.Write, err)
	}
	replies, end, err := courier.Deliver(cluster, in)
	if err != nil {
		return fanout.Refusal(textUnfinished)
	}
	r := q.newRound(end)
	r[0].done = true                                                                  // nobody waits for it; if it fails, the shard's leader does its work a second later
	q.c.pipe.locked(func() { q.c.pipe.start(r, dispatch.Limits{Deadline: forever}) }) // not begin, because the replies still count
	q.c.pipe.submit()
	for i, part := range replies {
		for k, v := range part {
			within[i][k].Result.Reply = encode(v, q.proto)
		}
	}
	return nil
}

const textUnfinished = "INDOUBT The transaction is committed, but a shard did not answer. All its commands will be done; do not repeat it."
