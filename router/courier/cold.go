package courier

import (
	"cmp"
	"errors"
	"slices"

	"millrace/internal/format/cold"
	"millrace/internal/format/database"
	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/call"
	"millrace/router/fanout"
	"millrace/state"
)

// Rehearse has the shards load the cold blocks that the parts of in need, before in is committed. It changes nothing, and an
// error says why a part could not run now. The cluster must be at level 4.
func Rehearse(c fanout.Cluster, in *intent.Intent) error {
	var asks []step
	var parts []intent.Part
	for _, p := range in.Parts {
		d := intent.Delivery{Path: intent.Below(nil, 0), Cmds: slices.DeleteFunc(slices.Clone(p.Cmds), neverMisses)}
		if len(d.Cmds) > 0 {
			asks, parts = append(asks, read(intent.CmdMayMiss, p.Slot, d.Append(nil))), append(parts, p)
		}
	}
	answers, err := askAll(c, asks)
	if err != nil {
		return err
	}
	var rehearsals []step
	for i, p := range parts {
		if d := (intent.Delivery{Path: intent.Below(nil, 0), Cmds: p.Cmds}); len(answers[i].Payload) > 0 {
			rehearsals = append(rehearsals, step{call.Write, p.Slot, intent.Command(intent.CmdRehearse, p.Slot, 0, d.Append(nil))})
		}
	}
	_, err = askAll(c, rehearsals)
	return err
}

// neverMisses reports whether a command needs no cold entries, whatever its keys hold.
func neverMisses(argv [][]byte) bool {
	argv, _ = database.Unwrap(argv)
	c, refusal := state.Lookup(partition.Inner(argv))
	return refusal != nil || c == nil || c.Name == "xadd" || c.Name == "xack" || c.Group != "stream" && c.Group != keyspace.ScriptGroup
}

// askAll takes steps at once, and returns the first error.
func askAll(c fanout.Cluster, steps []step) (answers []intent.Answer, first error) {
	if len(steps) == 0 {
		return nil, nil
	}
	calls := make([]fanout.Call, len(steps))
	for i, s := range steps {
		var ok bool
		if calls[i], ok = s.call(c); !ok {
			return nil, fanout.ErrNoShard
		}
	}
	for _, res := range c.Do(calls) {
		a, err := answerIn(res)
		answers, first = append(answers, a), cmp.Or(first, err)
	}
	return answers, first
}

// noteLost reports whether err is news of a block that is lost for good. The next delivery of p then tells the shard, so that the command which needs
// the block fails, and the others run. Otherwise the intent would stay open for ever.
func (p *part) noteLost(err error) bool {
	text, _ := errors.AsType[fanout.Refusal](err)
	if !cold.LostForGood(string(text)) || slices.Contains(p.lost, string(text)) || len(p.lost) == maxLost {
		return false
	}
	p.lost = append(p.lost, string(text))
	return true
}

// maxLost bounds the lost blocks that one trip reports for a part. The next sweep goes on behind their commands.
const maxLost = 64
