package router

import (
	"cmp"
	"errors"
	"slices"

	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/courier"
	"millrace/router/dispatch"
	"millrace/router/fanout"
	"millrace/router/internal/encoded"
	"millrace/router/internal/execplan"
	"millrace/router/internal/merged"
	"millrace/router/room"
)

// A transaction that has several slots, partitioned streams or watched keys runs in the writer. If one shard has all its keys,
// it is one call. Otherwise it takes three rounds:
//
//  1. A read asks each shard for its leader, for room, and for the layouts of the keys. A failure means "not done".
//     So does a failure to load the cold entries that the commands need.
//  2. The shard of the first command commits an intent. From now on all parts will run, and a failure is INDOUBT. If there are
//     conditions, their shard commits, in one call with the commands on their slot.
//  3. The parts are delivered, and the client gets their replies. The intent is ended behind its back.

// execOnShards runs the commands of a transaction that have keys, and returns their replies. An error is that of
// the whole transaction. It begins again while a layout or the map of shards turns out to be old.
func (q *request) execOnShards(queue []queued) ([][]byte, error) {
	r, cmds := q.c.r, commandsOf(queue)
	until := r.now() + int64(r.lim.Patience)
	for tries := 0; ; tries++ {
		view := r.layouts.newest.Load()
		p := execplan.Make(cmds, view, r.activeLevel())
		q.kind = p.Kind
		err := q.runPlan(p, view)
		redirect := redirectIn(err)
		switch {
		case err == nil:
			return q.repliesOf(p), nil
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

// commandsOf returns queued commands as package execplan takes them.
func commandsOf(queue []queued) []execplan.Command {
	cmds := make([]execplan.Command, len(queue))
	for i, it := range queue {
		cmds[i] = execplan.Command{
			Cmd: it.cmd, Argv: it.argv, Writes: it.kind() == call.Write, Conditional: it.conditional,
			OfScripts: runsScript(it.cmd) || managesScripts(it.cmd), KeylessSlot: it.slot,
		}
	}
	return cmds
}

// repliesOf returns the reply to each command of p, once all parts have theirs.
func (q *request) repliesOf(p *execplan.Plan) [][]byte {
	out := make([][]byte, len(p.Cmds))
	for i := range p.Cmds {
		c := &p.Cmds[i]
		var err error
		if out[i] = c.Reply; c.Parts != nil {
			out[i], err = merged.Join(c.Cmd, c.Argv, c.Parts)
		}
		if err != nil {
			out[i] = errorReply(string(q.refusalFor(err)))
		}
	}
	return out
}

// runPlan gives all parts of p their replies, or returns a failure.
func (q *request) runPlan(p *execplan.Plan, view *beliefs) error {
	r := q.c.r
	if p.Refusal != nil {
		return cmp.Or(q.checkShards(p, view, nil, nil), p.Refusal)
	}
	if err := q.dropRepeats(p); err != nil {
		return err
	}
	trims, err := q.sparingTrimsOf(p)
	if err != nil {
		return err
	}
	pieces, err := p.Pieces(r.locateSlot)
	if err != nil {
		return err
	}
	own, delivered := p.Separate(pieces)
	ordered := len(own) > 0 && len(delivered) > 0 && q.db == 0 // a numbered database has one slot, and so no intents
	if ordered {                                               // a condition that is lost before any write leaves nothing to undo
		pieces = slices.Concat(own, delivered)
	}
	mustAsk := p.Unchecked || len(trims) > 0
	if !slices.ContainsFunc(pieces, func(pc execplan.Piece) bool { return pc.Shard != pieces[0].Shard }) {
		if mustAsk {
			err = q.checkShards(p, view, nil, trims)
		}
		if err != nil || len(pieces) == 0 {
			return err
		}
		if ran, err := q.runOnShard(p, pieces, ordered); ran || err != nil {
			return err
		}
	}
	if err := r.refuseUnits(p); err != nil {
		return err
	}
	now := r.now()
	sharesCheck := ordered && !mustAsk && r.userStage(q) == room.Enough // the coordinator checks its own commands when it runs them
	if !sharesCheck || !r.passed.Covers(delivered, now) {
		if err := q.checkShards(p, view, pieces, trims); err != nil {
			return err
		}
		if sharesCheck {
			r.passed.Note(delivered, now)
		}
	}
	return q.runIntent(p, own, delivered)
}

// dropRepeats answers the XADDs whose idempotent IDs an ancestor of their partition knows from before a SCALE or a CONVERT.
func (q *request) dropRepeats(p *execplan.Plan) error {
	byStream := make(map[*partition.Layout][]*execplan.Planned)
	for i := range p.Cmds {
		if c := &p.Cmds[i]; c.Cmd.Name == "xadd" && c.Layout != nil && (len(c.Layout.Earlier) > 0 || c.Layout.HasOrigin()) {
			byStream[c.Layout] = append(byStream[c.Layout], c)
		}
	}
	for l, adds := range byStream {
		argvs := make([][][]byte, len(adds))
		for i, c := range adds {
			argvs[i] = c.Argv
		}
		known, err := q.askAncestors(l, argvs)
		if err != nil {
			return err
		}
		for i, c := range adds {
			if known[i] != nil {
				c.Reply, c.Parts = known[i], nil
			}
		}
	}
	return nil
}

// runOnShard runs pieces as one call. If they are ordered and a conditional key has an open intent, none runs, because they
// would overtake it. They then need an intent of their own.
func (q *request) runOnShard(p *execplan.Plan, pieces []execplan.Piece, ordered bool) (ran bool, err error) {
	cmds := execplan.CommandsOf(pieces)
	if ordered {
		cmds = slices.Insert(cmds, 0, slices.Concat([][]byte{[]byte(intent.CmdSettled)}, p.Keys))
	}
	r, err := q.do(forever, fanout.Call{Shard: pieces[0].Shard, Kind: p.Kind, Cmds: cmds, Multi: true})
	if err != nil {
		return false, err
	}
	raw, err := r[0].elements()
	if len(raw) != len(cmds) {
		return false, cmp.Or(err, fanout.ErrShape)
	}
	if ordered && encoded.IsNull(raw[0]) {
		return false, nil
	}
	for i, reply := range raw[len(cmds)-len(pieces):] {
		pieces[i].Result.Reply = reply
	}
	if len(cmds) == 1 && pieces[0].Of.Conditional { // the shard takes a single command for one outside of a transaction
		return true, q.c.r.lostCondition(encoded.Decode(raw[0]))
	}
	return true, nil
}

// checkShards takes the first round. It fails with a redirect if view is wrong about a key of p. The shards of pieces must
// have leaders, and room if their pieces need it.
func (q *request) checkShards(p *execplan.Plan, view *beliefs, pieces []execplan.Piece, trims sparingTrims) error {
	cluster := requestCluster{q, forever}
	checks := execplan.NewChecks(cluster)
	for i := range p.Cmds {
		if c := &p.Cmds[i]; c.Cmd != nil { // nil behind a refusal
			for _, at := range c.Cmd.KeyIndexes(c.Argv) {
				checks.AskLayout(c.Argv[at])
			}
			if root := rootOfAdd(c.Argv); root != nil {
				checks.AskLayout(root)
			}
		}
	}
	checks.AskShards(pieces)
	var stale []byte
	results := cluster.Do(slices.Concat(checks.Calls, trims.calls()))
	for i, res := range results[:len(checks.Calls)] {
		v, err := fanout.Decode(res)
		if err != nil {
			return errorOf(call.Read, err)
		}
		if asked := checks.Calls[i]; asked.Multi {
			if name := q.learnLayouts(asked.Cmds, v.Elems, view); name != nil {
				stale = name
			}
		}
	}
	if stale != nil {
		return rerouted(stale)
	}
	return trims.spare(results[len(checks.Calls):])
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

// runIntent takes the second and the third round. own are the pieces that the coordinator runs at the commit.
func (q *request) runIntent(p *execplan.Plan, own, delivered []execplan.Piece) error {
	in, within := p.Intent(delivered)
	if err := q.rehearse(in); err != nil {
		return err
	}
	cluster := requestCluster{q, forever}
	ownReplies, err := courier.BeginWith(cluster, in, execplan.CommandsOf(own))
	if err != nil {
		return errorOf(call.Write, err)
	}
	for i, v := range ownReplies {
		own[i].Result.Reply = encode(v, q.proto)
	}
	replies, end, err := q.c.r.couriers.Deliver(cluster, q.c.pipe.sleep, q.holdPredecessor, in)
	if len(in.After) > 0 {
		q.c.pipe.account(func(m *memUsage) { m.helpedBytes = 0 })
	}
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

// holdPredecessor counts the intent of another client, which q has loaded to deliver it, as the memory of q's connection. If that gets
// the connection closed, the coordinator's leader delivers both.
func (q *request) holdPredecessor(in *intent.Intent) {
	bytes := 0
	for _, part := range in.Parts {
		for _, argv := range part.Cmds {
			bytes += memoryOf(argv)
		}
	}
	q.c.pipe.account(func(m *memUsage) {
		m.gathered = 0 // the intent lies in these answers
		m.helpedBytes += bytes
	})
}

const textUnfinished = "INDOUBT The transaction is committed, but a shard did not answer. All its commands will be done; do not repeat it."
