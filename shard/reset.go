package shard

import (
	"context"
	"errors"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/kv"
	"millrace/shard/internal/format"
)

// After most clocks were ahead, a shard's time stands still until they have caught up. An operator can end that: the leader then
// proposes a record that sets the time back to its own clock.
//
//	record    stamp    the shard's time
//	calls     20:00    20:00              the clocks are wrong
//	calls     20:00    20:00              they show 12:00 again
//	reset     12:05    12:05
//	calls     12:06    12:06
//
// No record after the reset may have a stamp from before it. A record with calls cannot, because it is stamped when all earlier
// ones are applied. A record without calls does not wait for that, so it is never stamped ahead of the leader's own clock.
//
// The machine raises its cut time to the old time. So the moments of backups never go back; see backup/ahead.go.

// mostAheadMS is how far a shard's time may be ahead of its leader's clock while all clocks are sound. A reset leaves that alone.
const mostAheadMS = 2 * maxSkewMS

// resetTime sets the shard's time back to the clocks, and returns once it is no longer ahead of them. So it may be repeated.
func (a *admin) resetTime(ctx context.Context, term uint64) error {
	if !a.cfg.Machine.MayResetTime() {
		return errors.New("the time of this shard cannot be reset")
	}
	if active := a.cfg.Level(); active < level.TimeResets {
		return fmt.Errorf("a reset of the time needs feature level %d, and the leader has %d", level.TimeResets, active)
	}
	if _, err := a.begin(ctx, term, 0); err != nil {
		return err
	}
	defer a.finish()
	defer a.writes.wantReset(false)
	_, err := a.wait(ctx, term, func() bool {
		// The wish is repeated, because the machine may refuse for a moment. It waits while the last readings of the other
		// voters' clocks hold this one ahead, which they do for a second after the clocks were set right.
		a.writes.wantReset(a.clock.aheadMS() > mostAheadMS)
		return a.clock.last.Load() <= a.cfg.Clock()+mostAheadMS+maxSkewMS
	})
	return err
}

// wantReset says whether the next record is to reset the time.
func (p *proposer) wantReset(wanted bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reset = wanted
	p.idle = false
	p.wake.Send()
}

// resetTime sets the time of at back to toMS, if the machine agrees. The replica's clock follows when the batch is committed. It does
// so even if no record had a later time, because reads may have moved it ahead.
func (a *applier) resetTime(b kv.Batch, at *format.Position, toMS int64) error {
	if toMS < at.ClockMS {
		if !a.cfg.Machine.MayResetTime() {
			return fmt.Errorf("%w: it resets the time, which this machine cannot do", ErrRecord)
		}
		if done, err := a.cfg.Machine.ResetTime(b, at.ClockMS, toMS); err != nil || !done {
			return err
		}
	}
	at.ClockMS, a.reset = toMS, true
	return nil
}
