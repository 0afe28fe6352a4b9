package router

import (
	"bytes"
	"errors"

	"millrace/internal/base/sizes"
	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/stream/protocol"
)

// SCALE and CONVERT move keys to new partitions, but their idempotent IDs stay behind. So an XADD with IDMP goes to a
// new partition only after its ancestors have said that they do not know it. They take no more entries with
// that key, so their answer cannot change.
//
// The reader does not wait for them. It postpones the XADD and the XADDs behind it, and the writer asks for all in one round.
// A pipeline thus takes two round trips for each batch, until IDMP-DURATION has passed.

func isXAdd(argv [][]byte) bool { return command.IsWord(argv[0], "XADD") }

// partitionOfAdd returns the partition of an XADD, and whether it has an idempotent ID.
func partitionOfAdd(l *partition.Layout, argv [][]byte) (p int, idempotent bool) {
	entry, idempotent := protocol.EntryOf(argv)
	return l.OfKey(partition.Key(entry, l.Field)), idempotent
}

// rootOfAdd returns the name of the stream, if argv is an XADD with an idempotent ID whose key looks like a partition. Otherwise it returns nil.
func rootOfAdd(argv [][]byte) []byte {
	if !isXAdd(argv) {
		return nil
	}
	if root, _, ok := partition.ParseName(argv[1]); ok {
		if _, idempotent := protocol.EntryOf(argv); idempotent {
			return root
		}
	}
	return nil
}

// ofCommand returns the belief by which a command with a key at an index is routed, or nil. An idempotent XADD that names the
// partition of its entry is routed like one to the stream, if that partition has ancestors.
func (b *beliefs) ofCommand(argv [][]byte, key int) *belief {
	if named := b.of(argv[key]); named != nil || b == nil {
		return named
	}
	root := rootOfAdd(argv)
	if root == nil {
		return nil
	}
	stream := b.of(root)
	if stream == nil {
		return nil
	}
	p, _ := partitionOfAdd(stream.layout, argv)
	if !stream.layout.HasAncestors(p) || !bytes.Equal(argv[key], stream.layout.NameOf(p)) {
		return nil
	}
	return stream
}

// ancestors returns the partitions that had the keys of p, and may still have idempotent IDs of them.
func (b *belief) ancestors(p int) (all []int) {
	for parent, ok := b.layout.Parent(p); ok; parent, ok = b.layout.Parent(parent) {
		if !b.forgotten[parent].Load() {
			all = append(all, parent)
		}
	}
	if origin := b.layout.Len(); b.layout.HasOrigin() && !b.forgotten[origin].Load() {
		all = append(all, origin)
	}
	return all
}

// answeredByAncestor reports whether q is an XADD that an ancestor knows, or about which one could not be asked.
func (q *request) answeredByAncestor() bool {
	return q.retry != nil && (q.retry.known.Reply != nil || q.retry.known.Err != nil)
}

// postpone appends the XADD q to the pipeline, and leaves its launch to the writer.
func (r *rerouter) postpone(q *request) {
	r.deferring = true
	r.waiting++
	r.pipe.mu.Lock()
	defer r.pipe.mu.Unlock()
	r.pipe.link(q)
	q.retry = &retry{waits: true}
}

// askForBatch asks the ancestors about the XADDs among unlaunched requests, and notes their answers. If an ancestor
// redirects, it returns the XADDs to that stream, and the redirect.
func (r *rerouter) askForBatch(batch []*request) ([]*request, *partition.Redirect) {
	byStream := make(map[*belief][]*request)
	for _, q := range batch {
		if q.cmd.Name != "xadd" {
			continue
		}
		if b := r.view.ofCommand(q.cmd.Resolved(q.argv), 1); b != q.retry.asked {
			if q.retry.known, q.retry.asked = (call.Result{}), nil; b != nil {
				byStream[b] = append(byStream[b], q)
			}
		}
	}
	for b, adds := range byStream {
		argvs := make([][][]byte, len(adds))
		for i, q := range adds {
			argvs[i] = q.cmd.Resolved(q.argv)
		}
		known, err := batch[0].askAncestors(b.layout, argvs)
		if redirect := redirectIn(err); redirect != nil {
			return adds, redirect
		}
		for i, q := range adds {
			q.retry.asked = b
			if err == nil {
				q.retry.known.Reply = known[i]
			} else if p, idempotent := partitionOfAdd(b.layout, argvs[i]); idempotent && len(b.ancestors(p)) > 0 {
				q.retry.known.Err = err
			}
		}
	}
	return nil, nil
}

// A question is a command for an ancestor about one XADD.
type question struct{ add, ancestor int }

// maxQuestions bounds the questions in one call.
const maxQuestions = 256

// askAncestors returns, for each XADD to the stream l, the reply that an ancestor of its partition has given to it
// before the SCALE, or nil. The error may be a redirect. It runs in the writer.
func (q *request) askAncestors(l *partition.Layout, adds [][][]byte) (known [][]byte, err error) {
	known = make([][]byte, len(adds))
	b := q.c.r.layouts.newest.Load().of(l.Name)
	if b == nil || !b.layout.Same(l) {
		b = newBelief(l)
	}
	cluster := requestCluster{q, forever}
	calls, questions, err := b.questions(cluster, adds)
	if err != nil {
		return nil, errorOf(call.Read, err)
	}
	if len(calls) == 0 {
		return known, nil
	}
	for i, res := range cluster.Do(calls) {
		answers, err := fanout.Decode(res)
		switch {
		case errors.Is(err, call.ErrMoved):
			return nil, rerouted(l.Name)
		case err != nil:
			return nil, errorOf(call.Read, err)
		case len(answers.Elems) != len(questions[i]):
			return nil, fanout.ErrShape
		}
		for k, v := range answers.Elems {
			if about := questions[i][k]; v.Kind == resp.KindInt {
				b.forgotten[about.ancestor].Store(true)
			} else if !v.IsNull() {
				known[about.add] = encode(v, q.proto)
			}
		}
	}
	return known, nil
}

// questions returns the calls that ask the ancestors about XADDs, and what each command of each call is about.
func (b *belief) questions(cluster fanout.Cluster, adds [][][]byte) (calls []fanout.Call, about [][]question, err error) {
	type openCall struct{ index, size int }
	open := make(map[uint32]openCall)
	for i, argv := range adds {
		p, idempotent := partitionOfAdd(b.layout, argv)
		if !idempotent {
			continue
		}
		for _, ancestor := range b.ancestors(p) {
			shard, ok := cluster.ShardOf(kv.Slot(b.layout.NameOf(ancestor)))
			if !ok {
				return nil, nil, fanout.ErrNoShard
			}
			c, ok := open[shard]
			if !ok || c.size+words(argv) > sizes.Burst || len(about[c.index]) == maxQuestions {
				c = openCall{index: len(calls)}
				calls, about = append(calls, fanout.Call{Shard: shard, Kind: call.Read, Multi: true, Proto: 3}), append(about, nil)
			}
			cmd := b.layout.For(ancestor, argv, 1)
			cmd[partition.EnvelopeWords] = []byte(op.NameXKnown)
			calls[c.index].Cmds = append(calls[c.index].Cmds, cmd)
			about[c.index] = append(about[c.index], question{i, ancestor})
			open[shard] = openCall{c.index, c.size + words(argv)}
		}
	}
	return calls, about, nil
}
