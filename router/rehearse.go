package router

import (
	"errors"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/intent"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/router/courier"
)

// A write of several parts cannot be taken back if one of them lacks its cold entries. So these are loaded before any part
// runs, and the write is refused as a whole if that fails.

// rehearsalParts bounds the parts of one round of rehearsals.
const rehearsalParts = 64

// rehearses reports whether the cluster may have cold entries, and knows rehearsals.
func (r *Router) rehearses() bool {
	return r.tiered && (r.level == nil || r.level() >= level.Rehearsals)
}

// rehearsesParts reports whether the partitions or steps of cmd need a rehearsal.
func (r *Router) rehearsesParts(cmd *command.Command) bool {
	return r.rehearses() && slices.Contains([]string{"xtrim", "xdel", "xdelex", "xackdel", "xclaim", "xnack"}, cmd.Name)
}

// rehearse has the cold blocks of a transaction loaded before its commit. A failure means "not done".
func (q *request) rehearse(in *intent.Intent) error {
	if !q.c.r.rehearses() {
		return nil
	}
	return errorOf(call.Read, courier.Rehearse(requestCluster{q, forever}, in))
}

// rehearseParts is rehearse for the partitions or steps of one command. It leaves a split and a full disk to the command
// itself, which follows the former, and may free the latter.
func (q *request) rehearseParts(parts []intent.Part) error {
	if !q.c.r.rehearsesParts(q.cmd) {
		return nil
	}
	for some := range slices.Chunk(parts, rehearsalParts) {
		if err := q.rehearse(&intent.Intent{Parts: some}); err != nil && !errors.Is(err, call.ErrMoved) && !errors.Is(err, call.ErrNoSpace) {
			return err
		}
	}
	return nil
}

// rehearseSteps is rehearseParts for a command with many IDs on an ordinary stream.
func (q *request) rehearseSteps(argv [][]byte, ids command.IDs) error {
	if !q.c.r.rehearsesParts(q.cmd) {
		return nil
	}
	var steps []intent.Part
	for some := range slices.Chunk(argv[ids.From:ids.To], q.c.r.stepIDs(q.cmd)) {
		steps = append(steps, intent.Part{Slot: kv.Slot(argv[1]), Cmds: [][][]byte{withIDs(argv, ids, some)}})
	}
	return q.rehearseParts(steps)
}
