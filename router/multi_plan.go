package router

import (
	"fmt"
	"slices"

	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/router/fanout"
	"millrace/router/internal/merged"
	"millrace/state"
)

// The bounds of a transaction after its commands are divided over partitions. An intent must fit into a call, and
// a part cannot stop within a command.
const (
	maxPieces     = 1 << 16
	maxPieceWords = 1 << 16
	maxPlanBytes  = call.MaxBytes * 3 / 4
)

var textPlanTooLarge = fmt.Sprintf("EXECABORT Transaction discarded because, divided over its shards and partitions, it has more than "+
	"%d commands, %d words in a command or %d MiB; send it in parts", maxPieces, maxPieceWords, maxPlanBytes>>20)

// An execPlan says where the commands of a transaction go, by one view of the layouts. Making it sends nothing.
type execPlan struct {
	cmds []plannedCommand
	kind call.Kind
	// refusal, unless it is nil, ends the whole transaction.
	refusal error
	// unchecked says that a refusal follows from a layout that no shard is going to check.
	unchecked bool
	// trims need the first round, also on one shard.
	trims sparingTrims
}

// A plannedCommand is a command with its parts: one for each of its partitions, or one for an ordinary key.
type plannedCommand struct {
	queued
	layout  *partition.Layout // nil: it is sent as it is
	slot    uint16            // of its first key, if it is sent as it is
	keyless bool              // it has no key, and goes with those of the other commands
	parts   []merged.Part
	reply   []byte // if it has no parts
}

// A piece is a part of a command, on its way to a slot.
type piece struct {
	*merged.Part
	of   *plannedCommand
	slot uint16
}

// planExec divides commands that have keys.
func planExec(cmds []queued, view *beliefs) *execPlan {
	p := &execPlan{cmds: make([]plannedCommand, len(cmds)), kind: call.Read}
	var slots []uint16 // the first two that differ
	meet := func(slot uint16) {
		if len(slots) < 2 && !slices.Contains(slots, slot) {
			slots = append(slots, slot)
		}
	}
	pieces, size, longest := 0, 0, 0
	for i, it := range cmds {
		if it.kind() == call.Write {
			p.kind = call.Write
		}
		c := &p.cmds[i]
		c.queued = it
		if p.divide(c, view, meet); p.refusal != nil {
			return p
		}
		for _, part := range c.parts {
			pieces, size, longest = pieces+1, size+words(part.Argv)+2*len(part.Argv), max(longest, len(part.Argv))
		}
		if len(slots) > 1 && (pieces > maxPieces || size > maxPlanBytes || longest > maxPieceWords) {
			p.refusal = fanout.Refusal(textPlanTooLarge)
			return p
		}
	}
	for i := range p.cmds {
		if c := &p.cmds[i]; c.keyless && len(slots) > 0 {
			c.slot = slots[0]
		}
	}
	if word := confining(cmds); word != "" && len(slots) > 1 {
		p.refusal = slotsError(textConfined(word))
		if slices.ContainsFunc(p.cmds, func(c plannedCommand) bool { return c.layout != nil }) {
			p.refusal = fanout.Refusal(textConfinedByPartitions(word))
		}
	}
	return p
}

// divide gives c its parts or its reply, or refuses the transaction. It calls meet with the slots of the parts.
func (p *execPlan) divide(c *plannedCommand, view *beliefs, meet func(slot uint16)) {
	keys := c.cmd.KeyIndexes(c.argv)
	if len(keys) == 0 {
		c.slot, c.keyless, c.parts = c.queued.slot, true, []merged.Part{{Argv: c.argv}}
		return
	}
	if b := view.ofCommand(c.argv, keys[len(keys)-1]); b != nil && merged.Divides(c.cmd) {
		parts, refusal := merged.Divide(b.layout, c.cmd, c.argv)
		if c.layout, c.parts = b.layout, parts; refusal != nil {
			c.reply, p.unchecked = encode(*refusal, 2), true
		}
		for i := range parts {
			meet(c.slotOf(&parts[i]))
		}
		return
	}
	for _, at := range keys {
		if view.of(c.argv[at]) != nil && state.RootRedirects(c.argv, at) {
			p.refusal = fanout.Refusal(textOnPartitions(wordOf(c.cmd)))
		}
		meet(kv.Slot(c.argv[at]))
	}
	c.slot, c.parts = kv.Slot(c.argv[keys[0]]), []merged.Part{{Argv: c.argv}}
}

func (c *plannedCommand) slotOf(part *merged.Part) uint16 {
	if c.layout == nil {
		return c.slot
	}
	return kv.Slot(c.layout.NameOf(part.Partition))
}

// pieces returns the parts of all commands, in order.
func (p *execPlan) pieces() (all []piece) {
	for i := range p.cmds {
		c := &p.cmds[i]
		for k := range c.parts {
			all = append(all, piece{&c.parts[k], c, c.slotOf(&c.parts[k])})
		}
	}
	return all
}

// replies returns the reply to each command, once all parts have theirs.
func (p *execPlan) replies(q *request) [][]byte {
	out := make([][]byte, len(p.cmds))
	for i := range p.cmds {
		c := &p.cmds[i]
		var err error
		if out[i] = c.reply; c.parts != nil {
			out[i], err = merged.Join(c.cmd, c.argv, c.parts)
		}
		if err != nil {
			out[i] = errorReply(string(q.refusalFor(err)))
		}
	}
	return out
}

// intentOf returns an intent with a part for each section, and the pieces in each part. shards has the shard of
// each piece, because two shards may share a section.
func intentOf(pieces []piece, shards []uint32) (in *intent.Intent, within [][]piece) {
	type place struct {
		shard   uint32
		section uint16
	}
	in, index := &intent.Intent{}, make(map[place]int)
	for i, pc := range pieces {
		at := place{shards[i], pc.slot / kv.SectionSlots}
		k, known := index[at]
		if !known {
			k, index[at] = len(in.Parts), len(in.Parts)
			in.Parts, within = append(in.Parts, intent.Part{Slot: pc.slot}), append(within, nil)
		}
		argv := pc.Argv
		if l := pc.of.layout; l != nil { // it must run although a SCALE comes between
			argv = partition.Stamp{Number: l.Number, Version: partition.AnyVersion}.Wrap(argv[partition.EnvelopeWords:])
		}
		in.Parts[k].Cmds, within[k] = append(in.Parts[k].Cmds, argv), append(within[k], pc)
	}
	return in, within
}
