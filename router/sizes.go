package router

import (
	"cmp"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/base/limit"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/fanout"
)

// sizeLimits bounds the commands, transactions and watched keys of a client at one feature level.
type sizeLimits struct {
	limit.Sizes
	// multiMemory bounds the memory of a MULTI's commands, because short arguments take far more than their bytes.
	multiMemory int
	// hint ends a refusal, and says what would raise a limit in bytes. It may be empty.
	hint string
}

// maxMultiMemory is sizeLimits.multiMemory with the default account, or a larger one.
const maxMultiMemory = defaultAccount * 3 / 4

// newSizeLimits returns the limits at a level, for the configured ones and an account of so many bytes. With less than the
// default account, the limits in bytes shrink in proportion, but not below those of the first level.
func newSizeLimits(featureLevel uint8, set Limits, accountBytes int64) sizeLimits {
	s, least := sizeLimits{Sizes: limit.At(featureLevel)}, limit.At(level.LargeValues-1)
	s.multiMemory = int(min(accountBytes*3/4, maxMultiMemory))
	if featureLevel >= level.LargeValues && accountBytes < defaultAccount {
		shrink := func(n *int, least int) { *n = max(least, int(int64(*n)*accountBytes/defaultAccount)) }
		shrink(&s.ValueBytes, least.ValueBytes)
		shrink(&s.CommandBytes, least.CommandBytes)
		shrink(&s.MultiBytes, least.MultiBytes)
		shrink(&s.WatchedBytes, least.WatchedBytes)
		s.hint = "; a node with more --memory takes more"
	}
	s.MultiCommands = cmp.Or(set.MultiCommands, s.MultiCommands)
	s.MultiBytes = cmp.Or(set.MultiBytes, s.MultiBytes)
	s.WatchedKeys = cmp.Or(set.Watched, s.WatchedKeys)
	s.WatchedBytes = min(s.WatchedBytes, s.MultiBytes)
	return s
}

// input returns the limits of a reader that keeps every command within s. The framing of a million arguments takes some MiB.
// They are never below the default ones, because a read, or a command that runs in steps, may be larger than a write.
func (s *sizeLimits) input() resp.Limits {
	least := resp.DefaultLimits
	return resp.Limits{
		MaxBulk: max(s.CommandBytes, least.MaxBulk), MaxCommand: max(s.CommandBytes+s.CommandBytes/2, least.MaxCommand), SkipLarge: true,
	}
}

// sizeLimits is activeSizes for a caller that can wait until the level is known.
func (r *Router) sizeLimits() *sizeLimits {
	r.awaitLevel()
	return r.activeSizes()
}

// activeSizes returns the limits at the active feature level.
func (r *Router) activeSizes() *sizeLimits {
	if r.level != nil && r.level() < level.LargeValues {
		return &r.sizesBeforeFour
	}
	return &r.sizes
}

// tooLarge reports whether the arguments of a command have too many bytes.
func (r *Router) tooLarge(argv [][]byte) bool {
	size := words(argv)
	return size > r.sizesBeforeFour.CommandBytes && size > r.sizeLimits().CommandBytes
}

// oversized returns the refusal of q if one of calls would write its too large command in one piece. Otherwise it returns nil.
func (q *request) oversized(calls []fanout.Call) error {
	r := q.c.r
	for _, c := range calls {
		if c.Kind == call.Write && slices.ContainsFunc(c.Cmds, r.tooLarge) && r.tooLarge(q.argv) {
			return fanout.Refusal(r.sizeLimits().textCommand())
		}
	}
	return nil
}

func (s *sizeLimits) textCommand() string {
	return fmt.Sprintf("ERR The command has more than %s%s", inMiB(s.CommandBytes), s.hint)
}

// textSkipped refuses a command that the reader has passed over.
func (s *sizeLimits) textSkipped(tooManyArgs bool) string {
	if tooManyArgs {
		return fmt.Sprintf("ERR The command has more than %d arguments", resp.DefaultLimits.MaxArgs)
	}
	return s.textCommand()
}

// textCall refuses a call that its shard has found too large.
func (s *sizeLimits) textCall() string {
	return "ERR The command, or the transaction, has more than " + inMiB(s.CallBytes)
}

// multiRefusal returns the refusal of a MULTI with so many commands, bytes of arguments and bytes of memory, or "" if it is allowed.
func (s *sizeLimits) multiRefusal(commands, bytes, memory int) string {
	const text = "ERR The transaction is larger than allowed: "
	switch {
	case commands > s.MultiCommands:
		return fmt.Sprintf(text+"it has more than %d commands", s.MultiCommands)
	case bytes > s.MultiBytes:
		return fmt.Sprintf(text+"its commands have more than %s%s", inMiB(s.MultiBytes), s.hint)
	case memory > s.multiMemory:
		return fmt.Sprintf(text+"its commands take more than %s of memory%s", inMiB(s.multiMemory), s.hint)
	}
	return ""
}

func (s *sizeLimits) textWatched() string {
	return fmt.Sprintf("ERR More keys are watched than allowed: at most %d keys with %s%s", s.WatchedKeys, inMiB(s.WatchedBytes), s.hint)
}

func inMiB(bytes int) string { return fmt.Sprintf("%.4g MiB", float64(bytes)/(1<<20)) }
