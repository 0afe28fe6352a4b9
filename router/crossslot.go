package router

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"millrace/internal/base/level"
	"millrace/internal/format/hashtag"
	"millrace/internal/format/op"
	"millrace/internal/protocol/command"
	"millrace/router/fanout"
	"millrace/router/internal/merged"
	"millrace/state"
	"millrace/state/generic"
)

// A slotsError is a CROSSSLOT refusal that a numbered database would not have. Its reply says so.
type slotsError string

// Error implements error.
func (e slotsError) Error() string { return string(e) }

const errCrossSlot = slotsError(textCrossSlot)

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
	word := confining(queue)
	if len(watched) > 0 {
		word = "WATCH"
	}
	switch {
	case !r.awaitLevel():
		return fanout.ErrNoShard
	case r.level != nil && r.level() < level.CrossSlotTransactions && word == "":
		return fanout.Refusal(fmt.Sprintf("%s. A transaction over several slots needs feature level %d, and the cluster is at %d: see millrace cluster upgrade",
			textCrossSlot, level.CrossSlotTransactions, r.level()))
	case r.level != nil && r.level() < level.CrossSlotTransactions, word != "" && !mayShareAPartition(queue, watched):
		return slotsError(textConfined(word))
	}
	return nil
}

// confining returns the first command that confines a transaction to one slot, or "".
func confining(queue []queued) string {
	for _, it := range queue {
		if runsScript(it.cmd) || managesScripts(it.cmd) || generic.Publishes(it.cmd) || !state.MaySpanSlots(it.cmd, it.argv) && len(it.cmd.KeyIndexes(it.argv)) > 0 {
			return wordOf(it.cmd)
		}
	}
	return ""
}

const conditionalAdd = "XADD with IFLAST or FENCE"

// wordOf returns the name by which a refusal calls a command that confines a transaction.
func wordOf(cmd *command.Command) string {
	word := strings.ToUpper(strings.ReplaceAll(cmd.Name, "|", " "))
	switch word {
	case "XADD":
		return conditionalAdd
	case op.NameWatched:
		return "WATCH"
	}
	return word
}

// mayShareAPartition reports whether the keys of a transaction could all end in the slot of one partition: some
// commands go to a partition if their stream has any, and all other keys have a tag like that of a partition.
func mayShareAPartition(queue []queued, watched []op.Watch) (may bool) {
	untagged := func(key []byte) bool { return !bytes.Contains(key, []byte("{p")) }
	for _, it := range queue {
		if merged.Divides(it.cmd) && (it.cmd.Name != "xadd" || state.MaySpanSlots(it.cmd, it.argv)) {
			may = true
		} else if slices.ContainsFunc(it.cmd.KeyIndexes(it.argv), func(i int) bool { return untagged(it.argv[i]) }) {
			return false
		}
	}
	return may && !slices.ContainsFunc(watched, func(w op.Watch) bool { return untagged(w.Key) })
}

// textConfined refuses a transaction over several slots because of a command.
func textConfined(word string) string {
	return textCrossSlot + ". A transaction with " + word + " needs all its keys in one slot: give them the same {tag}, or do without MULTI"
}

// textConfinedByPartitions is textConfined for a transaction with a partitioned stream, where a common tag does not help.
func textConfinedByPartitions(word string) string {
	return textCrossSlot + ". A transaction with " + word + " needs all its keys in one slot, but each partition of a stream has its own: do without MULTI"
}

// textOnPartitions refuses a transaction with a command that needs all partitions of a stream.
func textOnPartitions(word string) string {
	return textCrossSlot + ". " + word + " on a partitioned stream cannot be in a transaction: send it without MULTI"
}
