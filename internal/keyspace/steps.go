package keyspace

import (
	"fmt"
	"slices"
)

// If the clocks step a year ahead, all entries look a year older, and retention would delete them before anybody can set the time
// back. So a shard remembers the large steps of its clock, and ages leave them out for a while. For example, entries stay for an hour:
//
//	real time   clock    entries go if they are from before
//	12:00       12:00    11:00
//	12:00       20:00    11:00       the clock has stepped
//	12:30       20:30    11:30
//	13:00       21:00    20:00       all entries from before the step are really an hour old
//
// So retention goes on at its usual pace, and a stream does not grow. The time in which all replicas were down counts as a step too,
// because nothing has measured it. It was probably real, so no step is left out for longer than StepWaitMS.

// StepWaitMS is the time that an operator has to notice a wrong clock. It is measured without later steps.
const StepWaitMS = 24 * 3600 * 1000

// maxSteps bounds the steps that a shard remembers. Beyond it, the shard forgets the smallest.
const maxSteps = 8

type clockStep struct {
	atMS int64 // the shard's time after it
	ms   int64 // its size
}

// ClockSteps holds the recent steps of a shard's clock. It is empty below level.AgesOutlastSteps.
//
//	+-----------+------------------------------------------------+
//	| n uvarint | of each, the newest first: atMS, ms: uvarints  |
//	+-----------+------------------------------------------------+
type ClockSteps struct {
	n   int
	all [maxSteps]clockStep
}

func (s *ClockSteps) list() []clockStep { return s.all[:s.n] }

func (s *ClockSteps) set(steps []clockStep) {
	var next ClockSteps
	next.n = copy(next.all[:], steps)
	*s = next
}

// Add notes that the clock has stepped ahead by ms, to atMS. It forgets the steps that no age leaves out any more.
func (s *ClockSteps) Add(atMS, ms int64) {
	n, _, _ := s.recent(atMS-ms, StepWaitMS)
	steps := append([]clockStep{{atMS, ms}}, s.all[:n]...)
	if len(steps) > maxSteps {
		smallest := 0
		for i := range steps {
			if steps[i].ms <= steps[smallest].ms {
				smallest = i
			}
		}
		steps = slices.Delete(steps, smallest, smallest+1)
	}
	s.set(steps)
}

// Revert forgets the steps that a reset of the time to toMS takes back.
func (s *ClockSteps) Revert(toMS int64) {
	s.set(slices.DeleteFunc(s.list(), func(step clockStep) bool { return step.atMS > toMS }))
}

// Lag returns how much of the time before nowMS a period leaves out, and when that becomes less. Both are zero if it leaves out nothing.
func (s *ClockSteps) Lag(nowMS, periodMS int64) (lagMS, untilMS int64) {
	_, lagMS, untilMS = s.recent(nowMS, min(periodMS, StepWaitMS))
	return lagMS, untilMS
}

// recent returns the number and the sum of the steps after which less than waitMS have passed, and when the wait for the oldest ends.
func (s *ClockSteps) recent(nowMS, waitMS int64) (n int, sumMS, untilMS int64) {
	for _, step := range s.list() {
		endMS := step.atMS + waitMS + sumMS // a later step must not end the wait
		if endMS <= nowMS {
			break
		}
		n++
		sumMS += step.ms
		untilMS = endMS
	}
	return n, sumMS, untilMS
}

func (s *ClockSteps) append(b []byte) []byte {
	b = AppendUvarints(b, uint64(s.n))
	for _, step := range s.list() {
		b = AppendUvarints(b, uint64(step.atMS), uint64(step.ms))
	}
	return b
}

func readClockSteps(r *Reader) (s ClockSteps) {
	n := r.Uvarint()
	r.Require(n > 0 && n <= maxSteps)
	s.n = int(min(n, maxSteps))
	for i := range s.n {
		s.all[i] = clockStep{atMS: int64(r.Uvarint()), ms: int64(r.Uvarint())}
	}
	return s
}

func (s *ClockSteps) print() (text string) {
	for _, step := range s.list() {
		text += fmt.Sprintf(" step=[atMS=%d ms=%d]", step.atMS, step.ms)
	}
	return text
}
