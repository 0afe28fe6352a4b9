package replay

import (
	"maps"
	"slices"

	"millrace/resp"
)

// hasCondition reports whether a command is an XADD with IFLAST or FENCE.
func hasCondition(words []string) bool {
	_, ifLast := option(words, "IFLAST")
	_, fence := option(words, "FENCE")
	return words[0] == "XADD" && (ifLast || fence)
}

// lostCondition returns the error of the first command whose condition would fail, or nil. With that error, none of the commands runs.
//
// The model cannot undo a command. So it tries the commands on empty streams with the same last IDs, fences and tokens. Only
// XADD and XFENCE take part, because a Player sends no other command that changes these before a condition.
func (m *Model) lostCondition(commands [][]string) *resp.Value {
	if !slices.ContainsFunc(commands, hasCondition) {
		return nil
	}
	trial := &Model{NowMS: m.NowMS, PeakMS: m.PeakMS, streams: map[string]*stream{}}
	for name, s := range m.streams {
		trial.streams[name] = &stream{name: name, last: s.last, fence: s.fence, tokens: maps.Clone(s.tokens)}
	}
	for _, words := range commands {
		if words[0] != "XADD" && words[0] != "XFENCE" {
			continue
		}
		v, _ := trial.Do(words) // the real run reports the error
		if v.IsErr() && hasCondition(words) {
			return &v
		}
	}
	return nil
}
