package courier

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"millrace/internal/format/intent"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/router/fanout"
)

// Sweep drives the intents of a shard that are Unattended or older than a second, a few dozen at a time. A shard
// that fails holds up only the intents that need it. Sweep returns the first error; the next sweep tries again.
//
// It finds and loads the intents with stale reads, because a confirmed read takes as long as a write on a busy cluster. An intent never
// changes, so an old state only makes this a late courier.
func Sweep(c fanout.Cluster, shard uint32) error { return sweepShard(c, shard) }

// SweepAll is Sweep for a shard whose time stands still, so that its intents do not grow older. It drives all of them.
func SweepAll(c fanout.Cluster, shard uint32) error { return sweepShard(c, shard, []byte("ALL")) }

func sweepShard(c fanout.Cluster, shard uint32, words ...[]byte) (first error) {
	slot, ok := slotOf(c, shard)
	if !ok {
		return fanout.ErrNoShard
	}
	d := newDriver(c, sweepPatience)
	var after []byte
	for {
		list := staleRead(intent.CmdAbandoned, slot, after)
		list.argv = append(list.argv, words...)
		a, err := ask(c, list)
		ids, errIDs := intent.DecodeIDs(a.Payload)
		if err != nil || len(ids) == 0 {
			return cmp.Or(first, err, errIDs)
		}
		if first = cmp.Or(first, d.sweep(ids)); a.Status != intent.More {
			return first
		}
		after = ids[len(ids)-1].Append(nil)
	}
}

// sweep loads some intents, and drives those that are still open.
func (d *driver) sweep(ids []intent.ID) (first error) {
	trips := make([]*trip, len(ids))
	for i, id := range ids {
		trips[i] = &trip{id: id, loadsStale: true}
		d.trips[id] = trips[i]
	}
	d.drive(trips)
	for _, t := range trips {
		if !errors.Is(t.err, errForgotten) { // another courier was faster
			first = cmp.Or(first, t.err)
		}
	}
	// The rest of the sweep needs to know only which intents are stuck, so that their successors do not try them again.
	maps.DeleteFunc(d.trips, func(_ intent.ID, t *trip) bool { return t.delivered() })
	for _, t := range d.trips {
		*t = trip{id: t.id, err: t.err}
	}
	return first
}

// slotOf returns a slot of a shard.
func slotOf(c fanout.Cluster, shard uint32) (uint16, bool) {
	for _, stride := range []int{kv.SectionSlots, 1} { // few shards are smaller than a section
		for slot := 0; slot < kv.Slots; slot += stride {
			if s, ok := c.ShardOf(uint16(slot)); ok && s == shard {
				return uint16(slot), true
			}
		}
	}
	return 0, false
}

// Forget lets a shard delete the receipts of intents that have ended. A coordinator that fails holds up only its own receipts.
func Forget(c fanout.Cluster, shard uint32) error {
	slot, ok := slotOf(c, shard)
	if !ok {
		return fanout.ErrNoShard
	}
	a, err := ask(c, read(intent.CmdReceipts, slot, nil))
	pairs, errIDs := intent.DecodeIDs(a.Payload)
	if len(pairs) == 0 {
		return cmp.Or(err, errIDs)
	}
	d := newDriver(c, sweepPatience)
	floors, first := d.floors(pairs)
	risen, causeMS := make(map[uint16][]intent.ID), make(map[uint16]int64) // by the home of the receipts
	for i := 0; i+1 < len(pairs); i += 2 {
		home, known := pairs[i].Home, pairs[i+1]
		if f := floors[known.Home]; f.Seq > known.Seq {
			risen[home], causeMS[home] = append(risen[home], f.ID), max(causeMS[home], f.atMS)
		}
	}
	var steps []step
	for _, home := range slices.Sorted(maps.Keys(risen)) {
		steps = append(steps, step{call.Write, home, intent.Command(intent.CmdForget, home, causeMS[home], intent.AppendIDs(nil, risen[home]))})
	}
	for len(steps) > 0 {
		some := steps[:min(len(steps), forgetsAtOnce)]
		steps = steps[len(some):]
		for i, o := range d.round(some) {
			if first = cmp.Or(first, o.err); o.Status == intent.More {
				steps = append(steps, some[i])
			}
		}
	}
	return first
}

// forgetsAtOnce bounds the _FORGETs that share a record, because clients wait behind it.
const forgetsAtOnce = 8

// floor is the floor of a section, with the time at which it was read.
type floor struct {
	intent.ID
	atMS int64
}

// floors reads the floors of the coordinators in the answer to intent.CmdReceipts, and returns them by their homes.
func (d *driver) floors(pairs []intent.ID) (floors map[uint16]floor, first error) {
	var steps []step
	asked := make(map[uint32]bool)
	for i := 1; i < len(pairs); i += 2 {
		if shard, ok := d.cluster.ShardOf(pairs[i].Home); ok && !asked[shard] {
			asked[shard], steps = true, append(steps, read(intent.CmdFloors, pairs[i].Home, nil))
		}
	}
	floors = make(map[uint16]floor)
	for _, o := range d.round(steps) {
		ids, err := intent.DecodeIDs(o.Payload)
		first = cmp.Or(first, o.err, err)
		for _, id := range ids {
			floors[id.Home] = floor{id, o.NowMS}
		}
	}
	return floors, first
}
