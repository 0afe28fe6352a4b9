package partitions

import (
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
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
func mayMoveBack(tx *store.Tx, cmd *keyspace.Command, words [][]byte) bool {
	if cmd != &groups.XGroupSetID || tx.Level < level.RewindsKeepParked {
		return false
	}
	to, ok := protocol.ParseRangeID(words[4], 0)
	return ok && !to.IsZero()
}

// locatedID returns the ID to which c moves a group, and whether c is a plan that the step LOCATE can have.
func locatedID(tx *store.Tx, c *change) (streamid.ID, bool) {
	cmd, _, refusal := changeCommand(tx, c.layout().Name, c.words)
	if refusal != nil || cmd != &groups.XGroupSetID {
		return streamid.ID{}, false
	}
	return protocol.ParseRangeID(c.words[4], 0)
}

// applyLocate answers 1 if the group has reached the ID in partition p, and otherwise 0. It changes nothing.
func applyLocate(tx *store.Tx, c *change, p int) (resp.Value, error) {
	to, ok := locatedID(tx, c)
	if !ok {
		return command.ErrSyntax, nil
	}
	if tx.Level < level.RewindsKeepParked { // the root has heard of the upgrade first
		return putOffStep(c), nil
	}
	h, err := partitionAt(tx, c.layout(), p)
	if h == nil {
		return resp.Int(0), err
	}
	g, err := tx.Group(h, c.words[3])
	if g == nil || g.Delivered.Less(to) {
		return resp.Int(0), err
	}
	return resp.Int(1), nil
}

// afterLocate runs the XGROUP SETID.
func afterLocate(tx *store.Tx, c *change, root *store.Head, replies []resp.Value) (resp.Value, error) {
	if _, ok := locatedID(tx, c); !ok {
		return command.ErrSyntax, nil
	}
	if slices.ContainsFunc(replies, replyLost) {
		return beginStep(tx, c, stepLocate, nil)
	}
	endChange(tx, root)
	if !slices.ContainsFunc(replies, func(v resp.Value) bool { return v.Int == 1 }) {
		return spreadCommand(tx, root, c.layout(), &groups.XGroupSetID, c.words)
	}
	reply, err := groups.RunXGroupSetID(tx, c.words)
	if err != nil || reply.IsErr() {
		return reply, err
	}
	move := &change{words: c.words, reply: reply}
	move.enlist(tx, root, c.layout(), store.PhaseChanging)
	return beginStep(tx, move, stepCommand, func(int) ([]byte, bool) { return []byte(wordBackwards), true })
}
