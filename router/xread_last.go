package router

import (
	"bytes"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/stream/protocol"
)

// The last delivery of an entry comes alone in its reply (stream/internal/groups/retry_last.go). A shard sees to that within
// its own answer. Where an XREADGROUP joins several answers, the router does the rest. From level.LastDeliveriesAreAlone on,
// xread_isolation.go does that. Below it:
//
//   - If no last delivery is due, it reads all shards at once, and tells them to withhold any that falls due meanwhile.
//   - Otherwise it reads one after another. If the first answer with entries is a last delivery, that is the reply.
//     If not, the other shards withhold theirs.
//   - A last delivery that was withheld is owed: the next read begins with its stream.

// mayDeliverLast reports whether an answer to x can be a last delivery that must stay alone.
func (x *xread) mayDeliverLast() bool {
	known := x.r.level == nil || x.r.level() >= level.LastDeliveryAlone
	return known && x.Grouped && !x.Joined && x.Share == command.ShareWhole
}

// withholdLast takes the answers of _XGROUPCHECK for each part, and reports whether a last delivery may be due. If none is, it tells
// the parts to withhold one that falls due after the check. Histories are exempt, because the check does not look at them.
func (x *xread) withholdLast(outlooks [][]resp.Value) (mayBeDue bool) {
	has := func(answers []resp.Value, word string) bool {
		return slices.ContainsFunc(answers, func(v resp.Value) bool { return string(v.Str) == word })
	}
	if x.Share != command.ShareWhole {
		return false
	}
	for p, answers := range outlooks {
		x.parts[p].first = has(answers, protocol.LastIsOwed) && !x.Joined && !x.reviews()
		mayBeDue = mayBeDue || x.parts[p].first || has(answers, protocol.LastMayBeDue)
	}
	withholds := !mayBeDue && !x.reviews()
	for p, answers := range outlooks {
		x.parts[p].joined = withholds && has(answers, protocol.NoLastDue)
	}
	return mayBeDue
}

// owingPart returns the first part in which withholdLast has found an owed last delivery, or -1.
func (x *xread) owingPart() int {
	return slices.IndexFunc(x.parts, func(p xpart) bool { return p.first })
}

// seeksOwed reports whether the check of s must find out if it owes a last delivery. That is needless for a span that gets to be
// the first anyway.
func (m *mixedRead) seeksOwed(s span) bool {
	neverFirst := s.first > 0 && m.keepsOrder()
	return neverFirst && m.owed == nil && m.mayDeliverLast() && !m.reviews()
}

// findOwed goes through the answers to a look, from the one at an index on. If a partition owes a last delivery, the read
// will begin there. A shard that fails or is slow is left to a later read.
func (d *delivery) findOwed(r round, at int) {
	until := min(d.r.now()+int64(tryTimeout), d.lastMoment())
	for at >= 0 {
		g := d.shards[at]
		answers, _ := r[at].array(len(g.Partitions))
		i := slices.IndexFunc(answers, func(v resp.Value) bool { return v.Int == protocol.ReadyWithOwedLast })
		if i >= 0 {
			d.owed = &span{d.key, d.key + 1}
			d.pass.ready = shardOfKey{key: d.key, shard: g.Shard, partitions: g.Partitions[i : i+1]}
			return
		}
		awaited := false
		for _, j := range r.all {
			mayAnswer := !j.seen && !d.avoids(j.Shard)
			awaited = awaited || mayAnswer
		}
		if !awaited {
			return
		}
		var err error
		if at, err = d.q.c.pipe.awaitAny(r, until, 0); err != nil {
			return
		}
	}
}

// loneEntry names the only entry of an answer.
type loneEntry struct {
	key, id []byte
	layout  *partition.Layout // nil: the stream is ordinary
}

// loneEntryOf finds the only entry in an answer of either protocol version.
func (x *xread) loneEntryOf(answer resp.Value, l *partition.Layout) *loneEntry {
	pairs := answer.Elems
	if answer.Kind != resp.KindMap {
		pairs = nil
		for _, pair := range answer.Elems {
			pairs = append(pairs, pair.Elems...)
		}
	}
	for pair := range slices.Chunk(pairs, 2) {
		name, entries := pair[0].Str, pair[1].Elems
		if len(entries) == 0 {
			continue
		}
		for _, key := range x.Keys {
			if bytes.Equal(x.q.db.Name(key), name) {
				return &loneEntry{key: key, id: entries[0].Elems[0].Str, layout: l}
			}
		}
	}
	return nil
}

// mustStayAlone asks whether e is in its last delivery. Without an answer it assumes so, because a short reply does no harm.
func (x *xread) mustStayAlone(e *loneEntry, end int64) bool {
	holder := e.key
	argv := op.XAlone(e.key, x.Group, e.id)
	if l := e.layout; l != nil {
		id, _ := protocol.ParseID(e.id, 0)
		p := l.OfID(id.MS, id.Seq)
		holder = l.NameOf(p)
		argv = l.For(p, argv, 1)
	}
	v, err := fanout.Ask(requestCluster{x.q, end}, holder, call.Read, argv)
	return err != nil || v.Int != 0
}
