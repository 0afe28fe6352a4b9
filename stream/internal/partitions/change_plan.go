package partitions

import (
	"bytes"
	"encoding/binary"

	"millrace/internal/base/wire"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// changeStep names a step of a change. The words are stored in intents.
type changeStep string

const (
	stepCreate  changeStep = "CREATE"  // create the partitions
	stepDrop    changeStep = "DROP"    // remove them
	stepCommand changeStep = "COMMAND" // run an XGROUP or an XCFGSET
	stepCheck   changeStep = "CHECK"   // ask whether their entries allow an XCFGSET; see change_check.go
	stepLocate  changeStep = "LOCATE"  // ask whether an XGROUP SETID goes backwards; see rewind.go
	// The steps of SCALE; see scale.go.
	stepPrepare changeStep = "PREPARE"
	stepCancel  changeStep = "CANCEL"
	stepCut     changeStep = "CUT"
	stepStart   changeStep = "START"
	// The steps of RESTORE; see restore.go.
	stepInspect changeStep = "INSPECT"
	stepClear   changeStep = "CLEAR"
	stepAdopt   changeStep = "ADOPT"
	stepOpen    changeStep = "OPEN"
	// The steps of CONVERT, and the one in which an origin retires; see convert.go and origin.go.
	stepReserve changeStep = "RESERVE"
	stepSeed    changeStep = "SEED"
	stepInherit changeStep = "INHERIT"
	// stepLend is begun by an origin too; see loan.go.
	stepLend changeStep = "LEND"
	// These are begun by a partition, and are no part of a change; see wait.go, hold.go and relay.go.
	stepRelease changeStep = "RELEASE"
	stepHold    changeStep = "HOLD"
	stepKeys    changeStep = "KEYS"
	// These are begun by a root, and are no part of a change either; see declare.go.
	stepConsumer changeStep = "CONSUMER"
	stepResume   changeStep = "RESUME"
)

// reach returns the number of holders of l that can have a part in the step. Where a step leaves the origin out, the root sees to
// that itself, because both share a slot.
func (s changeStep) reach(l *partition.Layout) int {
	switch s {
	case stepDrop, stepCommand, stepConsumer, stepResume, stepCheck, stepLocate, stepInspect, stepClear, stepAdopt, stepOpen:
		return l.Holders()
	}
	return l.Len()
}

// change is the plan of a change: all that its steps need to know. It travels in the intents as one word.
//
//	+--------+---------+--------------------------------+-----------------------+------------------+
//	| u8 = 1 | number  | n, and then for each member:   | n, and then n words,  | reply in RESP2,  |
//	|        | uvarint | layout with length, template   | each with its length  | with its length  |
//	+--------+---------+--------------------------------+-----------------------+------------------+
type change struct {
	number uint64 // rises with each change of a stream
	// members are the streams that change. Only SCALE and CONVERT have more than one. All have the same salts, so that their
	// partitions with the same number share a slot.
	members []changeMember
	words   [][]byte   // of the client's XGROUP, XCFGSET or RESTORE
	reply   resp.Value // that the client gets, as far as it is known
}

type changeMember struct {
	layout   *partition.Layout       // as it will be after the change
	template protocol.StreamTemplate // empty unless the next step needs it
}

const changeFormat = 1

// layout returns the layout of the stream at whose root the steps run.
func (c *change) layout() *partition.Layout { return c.members[0].layout }

// enlist makes the root h a member of c, so that it takes no other change.
func (c *change) enlist(tx *store.Tx, h *store.Head, l *partition.Layout, phase store.PartPhase) {
	c.number = max(c.number, h.Part.Change+1)
	c.members = append(c.members, changeMember{layout: l})
	h.Part.Change = c.number
	setPhase(tx, h, phase)
}

func (c *change) encode() []byte {
	b := keyspace.AppendUvarints([]byte{changeFormat}, c.number, uint64(len(c.members)))
	for _, m := range c.members {
		b = m.template.Append(wire.AppendBytes(b, m.layout.Append(nil)))
	}
	b = binary.AppendUvarint(b, uint64(len(c.words)))
	for _, word := range c.words {
		b = wire.AppendBytes(b, word)
	}
	return wire.AppendBytes(b, resp.Encode(c.reply, 2))
}

// decodeChange reads a plan, and reports whether a root could have made it.
func decodeChange(b []byte) (*change, bool) {
	r := keyspace.NewReader(bytes.Clone(b))
	r.Require(r.U8() == changeFormat)
	c := &change{number: r.Uvarint()}
	n := r.Uvarint()
	r.Require(n >= 1 && n <= maxFamily && c.number > 0)
	for ; n > 0 && !r.Bad; n-- {
		l, err := partition.DecodeLayout(r.Bytes())
		if err != nil || !c.takes(l) {
			return nil, false
		}
		c.members = append(c.members, changeMember{l, protocol.ReadTemplate(&r)})
	}
	for n = r.Uvarint(); n > 0 && !r.Bad; n-- {
		c.words = append(c.words, r.Bytes())
	}
	reply, _, err := resp.ParseValue(r.Bytes())
	c.reply = reply
	return c, err == nil && r.Done()
}

// takes reports whether l can be the next member of c.
func (c *change) takes(l *partition.Layout) bool {
	if l.Len() == 0 || len(l.Name) > partition.MaxNameBytes || len(l.Earlier) > protocol.MaxCuts {
		return false
	}
	for _, m := range c.members {
		if !sameSpread(m.layout, l) || bytes.Equal(m.layout.Name, l.Name) || kv.Slot(m.layout.Name) != kv.Slot(l.Name) {
			return false
		}
	}
	return true
}
