package shard

import "time"

// backlog decides how fast a shard does due work that takes many commands, such as a million delayed entries.
//
// A write waits for the command that is under way. So while a few clients write, the commands are short, with pauses between them.
// Without clients nobody would gain from that. With many, the work could fall behind what they add.
//
// The goroutine that has set due.busy owns it.
type backlog struct {
	steps   int     // commands in a row so far
	total   traffic // of the shard at the end of the last one
	sinceNS int64   // when the present second of counting began, on the stopwatch
	present traffic // in that second, without the calls of due work
	earlier traffic // in the second before
}

// traffic counts writes.
type traffic struct{ calls, bytes uint64 }

// heavy reports whether the writes of one second may add more work than short commands can do.
func (t traffic) heavy() bool { return t.calls >= 5000 || t.bytes >= 256<<10 }

const (
	// burstSteps is the number of commands in a row that are always whole, so that a few thousand things happen on time.
	burstSteps = 16
	// gentlePause comes before each short command.
	gentlePause = time.Millisecond
)

// done notes the end of a command. total is all traffic of the shard so far, with that command.
func (b *backlog) done(total traffic, nowNS int64) {
	if b.steps == 0 || nowNS-b.sinceNS >= int64(time.Second) {
		b.sinceNS, b.earlier, b.present = nowNS, b.present, traffic{}
	}
	if b.steps > 0 {
		b.present.calls += max(total.calls-b.total.calls, 1) - 1
		b.present.bytes += total.bytes - b.total.bytes
	}
	b.steps, b.total = b.steps+1, total
}

// gentle reports whether the next command is to be a short one, after a pause.
func (b *backlog) gentle() bool {
	return b.steps >= burstSteps && b.present.calls+b.earlier.calls > 0 && !b.present.heavy() && !b.earlier.heavy()
}
