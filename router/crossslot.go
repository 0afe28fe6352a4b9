package router

import (
	"millrace/command"
	"millrace/internal/hashtag"
)

// explainSlots adds a remedy to a CROSSSLOT refusal if the command is an XGROUP CFGSET whose DEAD-LETTER is in another slot.
// Other refusals stay as they are, because Redis has the same.
func explainSlots(refusal string, cmd *command.Command, argv [][]byte) string {
	if refusal != textCrossSlot || cmd.Name != "xgroup|cfgset" {
		return refusal
	}
	if keys := cmd.KeyIndexes(argv); len(keys) == 2 {
		if advice := hashtag.DeadLetterAdvice(string(argv[keys[0]]), string(argv[keys[1]])); advice != "" {
			return refusal + ". " + advice
		}
	}
	return refusal
}

// explainQueuedSlots is explainSlots for the commands of a transaction.
func explainQueuedSlots(refusal string, queue []queued) string {
	for _, it := range queue {
		refusal = explainSlots(refusal, it.cmd, it.argv)
	}
	return refusal
}
