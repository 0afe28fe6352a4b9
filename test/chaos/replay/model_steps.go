package replay

import (
	"slices"

	"millrace/resp"
)

// After a step of its clock, a server trims by age later, and for a day it keeps a repeating entry somewhat beyond its UNTIL. The
// log of an era does not show the steps of earlier eras. So the model allows both, and does not know when they end.

// minStepMS is the least time between two records that a server may take for a step.
const minStepMS = 10_000

// repeating is the name of the only repeating entry.
const repeating = "beat"

// advance sets the clock to that of the next record.
func (m *Model) advance(nowMS int64) {
	if nowMS-m.NowMS >= minStepMS {
		m.StepMS = nowMS
	}
	m.NowMS = max(m.NowMS, nowMS)
}

// mayShowEnded reports whether the reply to a command depends on a repeating entry that has ended.
func (m *Model) mayShowEnded(words []string) bool {
	return words[0] == "XSCHED" && m.streams[words[2]] != nil && m.streams[words[2]].ended
}

// blanked returns the reply to a transaction with null at some indexes.
func blanked(reply resp.Value, indexes []int) resp.Value {
	reply.Elems = slices.Clone(reply.Elems)
	for _, i := range indexes {
		if i < len(reply.Elems) {
			reply.Elems[i] = resp.Null()
		}
	}
	return reply
}
