package execplan

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"millrace/internal/base/level"
	"millrace/internal/format/op"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/router/fanout"
	"millrace/router/internal/merged"
	"millrace/state"
	"millrace/state/generic"
)

// TextCrossSlot is Redis's refusal of keys in several slots.
const TextCrossSlot = "CROSSSLOT Keys in request don't hash to the same slot"

// A SlotsError is a CROSSSLOT refusal that a numbered database would not have. Its reply says so.
type SlotsError string

// Error implements error.
func (e SlotsError) Error() string { return string(e) }

// ErrConditionsApart refuses a transaction whose conditions no single shard could decide after a split.
const ErrConditionsApart = SlotsError(TextCrossSlot + ". All streams with IFLAST or FENCE in a transaction must be in one slot: give them the same {tag}")

// RefuseSlots returns the refusal of a transaction whose keys have several slots, or nil if it may be run at a feature level.
func RefuseSlots(cmds []Command, watched []op.Watch, at uint8) error {
	word := confining(cmds, at)
	if len(watched) > 0 {
		word = "WATCH"
	}
	switch {
	case at < level.CrossSlotTransactions && word == "":
		return errLevel("A transaction over several slots", level.CrossSlotTransactions, at)
	case at >= level.CrossSlotTransactions && (word == "" || mayShareAPartition(cmds, watched)):
		return nil
	case word == conditionalAdd:
		return errLevel("A transaction with IFLAST or FENCE over several slots", level.ConditionalIntents, at)
	}
	return SlotsError(TextConfined(word))
}

func errLevel(what string, needed, at uint8) error {
	return fanout.Refusal(fmt.Sprintf("%s. %s needs feature level %d, and the cluster is at %d: see millrace cluster upgrade", TextCrossSlot, what, needed, at))
}

const conditionalAdd = "XADD with IFLAST or FENCE"

// confining returns the first command that confines a transaction to one slot at a feature level, or "".
func confining(cmds []Command, at uint8) string {
	for _, c := range cmds {
		staysInSlot := !state.MaySpanSlots(c.Cmd) && len(c.Cmd.KeyIndexes(c.Argv)) > 0
		if staysInSlot || c.OfScripts || generic.Publishes(c.Cmd) {
			return wordOf(c.Cmd)
		}
	}
	if at < level.ConditionalIntents && slices.ContainsFunc(cmds, func(c Command) bool { return c.Conditional }) {
		return conditionalAdd
	}
	return ""
}

// wordOf returns the name by which a refusal calls a command.
func wordOf(cmd *command.Command) string {
	word := strings.ToUpper(strings.ReplaceAll(cmd.Name, "|", " "))
	if word == op.NameWatched {
		return "WATCH"
	}
	return word
}

// conditionalKeys returns the streams of the conditional XADDs. ok is false if they are in several slots.
func conditionalKeys(cmds []Command) (keys [][]byte, ok bool) {
	for _, c := range cmds {
		if c.Conditional {
			keys = append(keys, c.Argv[1])
		}
	}
	slices.SortFunc(keys, bytes.Compare)
	keys = slices.CompactFunc(keys, bytes.Equal)
	return keys, !slices.ContainsFunc(keys, func(key []byte) bool { return kv.Slot(key) != kv.Slot(keys[0]) })
}

// mayShareAPartition reports whether the keys of a transaction could all end in the slot of one partition: some
// commands go to a partition if their stream has any, and all other keys have a tag like that of a partition.
func mayShareAPartition(cmds []Command, watched []op.Watch) (may bool) {
	untagged := func(key []byte) bool { return !bytes.Contains(key, []byte("{p")) }
	for _, c := range cmds {
		if merged.Divides(c.Cmd) && !c.Conditional {
			may = true
		} else if slices.ContainsFunc(c.Cmd.KeyIndexes(c.Argv), func(i int) bool { return untagged(c.Argv[i]) }) {
			return false
		}
	}
	return may && !slices.ContainsFunc(watched, func(w op.Watch) bool { return untagged(w.Key) })
}

// TextConfined refuses a transaction over several slots because of a command.
func TextConfined(word string) string {
	return TextCrossSlot + ". A transaction with " + word + " needs all its keys in one slot: give them the same {tag}, or do without MULTI"
}

// TextConfinedByPartitions is TextConfined for a transaction with a partitioned stream, where a common tag does not help.
func TextConfinedByPartitions(word string) string {
	return TextCrossSlot + ". A transaction with " + word + " needs all its keys in one slot, but each partition of a stream has its own: do without MULTI"
}

// TextOnPartitions refuses a transaction with a command that needs all partitions of a stream.
func TextOnPartitions(word string) string {
	return TextCrossSlot + ". " + word + " on a partitioned stream cannot be in a transaction: send it without MULTI"
}
