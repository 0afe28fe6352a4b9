package router

import (
	"sync/atomic"
	"time"

	"millrace/command"
)

// roundTime is the time after a look in which a poller's takes are served although taking has stopped.
const roundTime = time.Second

// A poller recognizes a worker that looks before it takes, as Symfony's does with ZCOUNT before ZPOPMIN and XREADGROUP. Such a
// worker never waits in a command, and may exit if one gets no reply. So its connection closes with the reply to the next look,
// when it has no job, and not in place of the take. The zero poller has seen no look.
type poller struct {
	look     atomic.Pointer[command.Command] // the last read that came right before a take
	hasJob   atomic.Bool                     // it has got a job, and has written nothing since
	lookedAt int64                           // now() of the last look; only the reader uses it
}

// note takes a command that is about to run, and the one before it, which may be nil.
func (p *poller) note(before, cmd *command.Command, now int64) {
	switch {
	case handsOutJobs(cmd):
		isRead := before != nil && before.Is(command.ReadOnly)
		if isRead && p.look.Swap(before) != before {
			p.lookedAt = now
		}
	case cmd == p.look.Load():
		p.lookedAt = now
	case p.hasJob.Load() && (mayWrite(cmd) || cmd.Name == "exec"):
		p.hasJob.Store(false)
	}
}

func (p *poller) polls() bool { return p.look.Load() != nil }

// beginsRound reports whether cmd is a look, and the last job has been kept.
func (p *poller) beginsRound(cmd *command.Command) bool {
	return cmd == p.look.Load() && !p.hasJob.Load()
}

// hasJustLooked reports whether the worker is in a round that it may finish.
func (p *poller) hasJustLooked(now int64) bool { return p.polls() && now-p.lookedAt < int64(roundTime) }
