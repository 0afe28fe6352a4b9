package streams

import (
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// A group has a position in each partition, and the order in which it reads them is ours. So an ID that a worker has got long ago
// may still be ahead of the group in another partition. A move back to that ID must not skip the entries there.
//
// Therefore XGROUP SETID with an ID begins with the step LOCATE, in which each partition tells whether the group has reached the ID.
// If it has in any partition, the move is one backwards, and no position goes forwards:
//
//	the positions are   XGROUP SETID   leaves
//	9-0 and 2-1         5-0            5-0 and 2-1
//	9-0 and 2-1         10-0           10-0 and 10-0

// wordBackwards is the word for each partition in the step COMMAND of a move backwards.
const wordBackwards = "BACKWARDS"

// mayMoveBack reports whether a command needs the step LOCATE. "$" is always forwards, and 0-0 is not ahead of any position.
func (tx *Tx) mayMoveBack(cmd *keyspace.Command, words [][]byte) bool {
	if cmd != &xgroupSetID || tx.Level < level.RewindsKeepParked {
		return false
	}
	to, ok := parseRangeID(words[4], 0)
	return ok && !to.IsZero()
}

// locatedID returns the ID to which c moves a group, and whether c is a plan that the step LOCATE can have.
func (tx *Tx) locatedID(c *change) (ID, bool) {
	cmd, _, refusal := tx.changeCommand(c.layout().Name, c.words)
	if refusal != nil || cmd != &xgroupSetID {
		return ID{}, false
	}
	return parseRangeID(c.words[4], 0)
}

// applyLocate answers 1 if the group has reached the ID in partition p, and otherwise 0. It changes nothing.
func (tx *Tx) applyLocate(c *change, p int) (resp.Value, error) {
	to, ok := tx.locatedID(c)
	if !ok {
		return command.ErrSyntax, nil
	}
	if tx.Level < level.RewindsKeepParked { // the root has heard of the upgrade first
		return putOffStep(c), nil
	}
	h, err := tx.partitionAt(c.layout(), p)
	if h == nil {
		return resp.Int(0), err
	}
	g, err := tx.group(h, c.words[3])
	if g == nil || g.delivered.Less(to) {
		return resp.Int(0), err
	}
	return resp.Int(1), nil
}

// afterLocate runs the XGROUP SETID.
func (tx *Tx) afterLocate(c *change, root *Head, replies []resp.Value) (resp.Value, error) {
	if _, ok := tx.locatedID(c); !ok {
		return command.ErrSyntax, nil
	}
	if slices.ContainsFunc(replies, replyLost) {
		return tx.beginStep(c, stepLocate, nil)
	}
	tx.endChange(root)
	if !slices.ContainsFunc(replies, func(v resp.Value) bool { return v.Int == 1 }) {
		return tx.spreadCommand(root, c.layout(), &xgroupSetID, c.words)
	}
	reply, err := runXGroupSetID(tx, c.words)
	if err != nil || reply.IsErr() {
		return reply, err
	}
	move := &change{words: c.words, reply: reply}
	move.enlist(tx, root, c.layout(), phaseChanging)
	return tx.beginStep(move, stepCommand, func(int) ([]byte, bool) { return []byte(wordBackwards), true })
}

// notAhead returns the ID of an XGROUP SETID, or the position of g if that is less.
func (g *group) notAhead(word []byte) []byte {
	to, _ := parseRangeID(word, 0) // afterLocate has checked it
	return minID(to, g.delivered).Append(nil)
}

// forgetHolds makes the group of a child forget which keys its ancestors hold, because its wait begins anew. If it has kept parked
// entries, their keys have to join the line. The duty freeReleased does that in steps, and the parent's next KEYS waits for it.
func (tx *Tx) forgetHolds(h *Head, g *group) error {
	relay := &g.wait.relay
	relay.released = relay.held > 0
	relay.freed = keyHash{}
	if g.parked() == 0 {
		g.wait.held = ""
		return nil
	}
	if err := tx.setHeld(h, g, ""); err != nil || !relay.released {
		return err
	}
	h.part.family.freeing = true
	tx.dirty(h)
	return tx.wake(h, tx.NowMS)
}
