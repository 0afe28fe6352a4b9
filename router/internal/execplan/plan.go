package execplan

import (
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/router/internal/merged"
	"millrace/state"
)

// The bounds of a transaction after its commands are divided over partitions. An intent must fit into a call, and
// a part cannot stop within a command.
const (
	maxPieces     = 1 << 16
	MaxPieceWords = 1 << 16
	maxPlanBytes  = call.MaxBytes * 3 / 4
)

// TextTooLarge refuses a transaction beyond these bounds.
var TextTooLarge = fmt.Sprintf("EXECABORT Transaction discarded because, divided over its shards and partitions, it has more than "+
	"%d commands, %d words in a command or %d MiB; send it in parts", maxPieces, MaxPieceWords, maxPlanBytes>>20)

// A Command is a queued command of a transaction.
type Command struct {
	Cmd         *command.Command
	Argv        [][]byte
	Writes      bool
	Conditional bool   // see state.HasCondition
	OfScripts   bool   // it runs a script, or is about the stored ones
	KeylessSlot uint16 // where it goes if no command has a key
}

// Layouts is what a router believes about partitioned streams. Its methods return nil for an ordinary key.
type Layouts interface {
	// LayoutOf returns the layout of a name.
	LayoutOf(name []byte) *partition.Layout
	// LayoutFor returns the layout by which a command is routed whose last key is at an index.
	LayoutFor(argv [][]byte, key int) *partition.Layout
}

// A Plan says where the commands of a transaction go, by one view of the layouts.
type Plan struct {
	Cmds []Planned
	Kind call.Kind
	// Refusal, unless it is nil, ends the whole transaction. Cmds may then be incomplete.
	Refusal error
	// Unchecked says that a refusal follows from a layout that no shard is going to check.
	Unchecked bool
	// Keys are the conditional keys, if the transaction must reach other streams behind their earlier transactions.
	Keys [][]byte
}

// Planned is a command with its parts: one for each of its partitions, or one for an ordinary key.
type Planned struct {
	Command
	Layout *partition.Layout // nil: it is sent as it is
	Parts  []merged.Part
	Reply  []byte // if it has no parts

	slot    uint16 // of its first key, if it is sent as it is
	keyless bool   // it has no key, and goes with those of the other commands
}

// A Piece is a part of a command, on its way to a slot.
type Piece struct {
	*merged.Part
	Of    *Planned
	Slot  uint16
	Shard uint32
}

// Make divides commands that have keys, at a feature level.
func Make(cmds []Command, view Layouts, at uint8) *Plan {
	p := &Plan{Cmds: make([]Planned, len(cmds)), Kind: call.Read}
	var slots []uint16 // the first two that differ
	meet := func(slot uint16) {
		if len(slots) < 2 && !slices.Contains(slots, slot) {
			slots = append(slots, slot)
		}
	}
	pieces, size, longest := 0, 0, 0
	for i := range cmds {
		c := &p.Cmds[i]
		if c.Command = cmds[i]; c.Writes {
			p.Kind = call.Write
		}
		if p.divide(c, view, meet, at); p.Refusal != nil {
			return p
		}
		for _, part := range c.Parts {
			pieces, size, longest = pieces+1, size+sizeOf(part.Argv), max(longest, len(part.Argv))
		}
		if len(slots) > 1 && (pieces > maxPieces || size > maxPlanBytes || longest > MaxPieceWords) {
			p.Refusal = fanout.Refusal(TextTooLarge)
			return p
		}
	}
	for i := range p.Cmds {
		if c := &p.Cmds[i]; c.keyless && len(slots) > 0 {
			c.slot = slots[0]
		}
	}
	p.judgeSlots(cmds, len(slots) > 1, at)
	return p
}

// sizeOf returns about the bytes of a command in an intent.
func sizeOf(argv [][]byte) (n int) {
	for _, word := range argv {
		n += len(word) + 2
	}
	return n
}

// judgeSlots refuses a transaction that spans slots and must not, or else finds its conditional keys.
func (p *Plan) judgeSlots(cmds []Command, spans bool, at uint8) {
	word := confining(cmds, at)
	partitioned := slices.ContainsFunc(p.Cmds, func(c Planned) bool { return c.Layout != nil })
	switch {
	case word == "":
		keys, together := conditionalKeys(cmds)
		if p.Keys = keys; !together {
			p.Refusal = ErrConditionsApart
		}
	case spans && partitioned:
		p.Refusal = fanout.Refusal(TextConfinedByPartitions(word))
	case spans:
		p.Refusal = SlotsError(TextConfined(word))
	}
}

// divide gives c its parts or its reply, or refuses the transaction. It calls meet with the slots of the parts.
func (p *Plan) divide(c *Planned, view Layouts, meet func(slot uint16), at uint8) {
	keys := c.Cmd.KeyIndexes(c.Argv)
	if len(keys) == 0 {
		c.slot, c.keyless, c.Parts = c.KeylessSlot, true, []merged.Part{{Argv: c.Argv}}
		return
	}
	if l := view.LayoutFor(c.Argv, keys[len(keys)-1]); l != nil && merged.Divides(c.Cmd) {
		parts, refusal := merged.Divide(l, c.Cmd, c.Argv)
		if c.Layout, c.Parts = l, parts; refusal != nil {
			c.Reply, p.Unchecked = resp.Encode(*refusal, 2), true
		}
		if c.Conditional && at >= level.ConditionsGuardTransactions { // the partition would refuse it only after the commit
			p.Refusal = fanout.Refusal(state.LostCondition(merged.RefusalOfCondition(c.Argv)).Str)
		}
		for i := range parts {
			meet(c.slotOf(&parts[i]))
		}
		return
	}
	for _, key := range keys {
		if view.LayoutOf(c.Argv[key]) != nil && state.RootRedirects(c.Argv, key) {
			p.Refusal = fanout.Refusal(TextOnPartitions(wordOf(c.Cmd)))
		}
		meet(kv.Slot(c.Argv[key]))
	}
	c.slot, c.Parts = kv.Slot(c.Argv[keys[0]]), []merged.Part{{Argv: c.Argv}}
}

func (c *Planned) slotOf(part *merged.Part) uint16 {
	if c.Layout == nil {
		return c.slot
	}
	return kv.Slot(c.Layout.NameOf(part.Partition))
}

// Pieces returns the parts of all commands, in order. locate returns the shard of a slot.
func (p *Plan) Pieces(locate func(slot uint16) (uint32, error)) (all []Piece, err error) {
	all = make([]Piece, 0, len(p.Cmds))
	for i := range p.Cmds {
		c := &p.Cmds[i]
		for k := range c.Parts {
			pc := Piece{Part: &c.Parts[k], Of: c, Slot: c.slotOf(&c.Parts[k])}
			if pc.Shard, err = locate(pc.Slot); err != nil {
				return nil, err
			}
			all = append(all, pc)
		}
	}
	return all, nil
}

// Separate returns the pieces that the coordinator runs at the commit, and those that are delivered. The former are those in the slot
// of the conditions. A partition is never among them, because a SCALE may have brought a key there that has an entry on its way.
func (p *Plan) Separate(pieces []Piece) (own, delivered []Piece) {
	if len(p.Keys) == 0 {
		return nil, pieces
	}
	slot := kv.Slot(p.Keys[0])
	for _, pc := range pieces {
		if pc.Slot == slot && pc.Of.Layout == nil {
			own = append(own, pc)
		} else {
			delivered = append(delivered, pc)
		}
	}
	return own, delivered
}

// CommandsOf returns the commands of some pieces.
func CommandsOf(pieces []Piece) [][][]byte {
	cmds := make([][][]byte, len(pieces))
	for i, pc := range pieces {
		cmds[i] = pc.Argv
	}
	return cmds
}

// Intent returns an intent with a part for each section of the pieces, and the pieces in each part.
func (p *Plan) Intent(pieces []Piece) (in *intent.Intent, within [][]Piece) {
	type place struct {
		shard   uint32 // two shards may share a section
		section uint16
	}
	in, index := &intent.Intent{Keys: p.Keys}, make(map[place]int)
	for _, pc := range pieces {
		at := place{pc.Shard, pc.Slot / kv.SectionSlots}
		k, known := index[at]
		if !known {
			k, index[at] = len(in.Parts), len(in.Parts)
			in.Parts, within = append(in.Parts, intent.Part{Slot: pc.Slot}), append(within, nil)
		}
		argv := pc.Argv
		if l := pc.Of.Layout; l != nil { // it must run although a SCALE comes between
			argv = partition.Stamp{Number: l.Number, Version: partition.AnyVersion}.Wrap(argv[partition.EnvelopeWords:])
		}
		in.Parts[k].Cmds, within[k] = append(in.Parts[k].Cmds, argv), append(within[k], pc)
	}
	return in, within
}
