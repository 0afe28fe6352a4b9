package router

import (
	"errors"

	"millrace/internal/format/hashtag"
	"millrace/internal/format/op"
	"millrace/internal/protocol/command"
	"millrace/router/fanout"
	"millrace/router/internal/execplan"
)

const errCrossSlot = execplan.SlotsError(textCrossSlot)

// explainSlots adds a remedy to errCrossSlot if the command is an XGROUP CFGSET whose DEAD-LETTER is in another slot.
// Other errors stay as they are, because Redis has the same.
func explainSlots(err error, cmd *command.Command, argv [][]byte) error {
	if !errors.Is(err, errCrossSlot) || cmd.Name != "xgroup|cfgset" {
		return err
	}
	if keys := cmd.KeyIndexes(argv); len(keys) == 2 {
		if advice := hashtag.DeadLetterAdvice(string(argv[keys[0]]), string(argv[keys[1]])); advice != "" {
			return fanout.Refusal(textCrossSlot + ". " + advice)
		}
	}
	return err
}

// refuseSlots returns the refusal of a transaction whose keys have several slots, or nil if it may be run.
func (r *Router) refuseSlots(queue []queued, watched []op.Watch) error {
	for _, it := range queue {
		if err := explainSlots(errCrossSlot, it.cmd, it.argv); !errors.Is(err, errCrossSlot) {
			return err
		}
	}
	if !r.awaitLevel() {
		return fanout.ErrNoShard
	}
	return execplan.RefuseSlots(commandsOf(queue), watched, r.activeLevel())
}
