package backup

import (
	"context"
	"errors"
	"slices"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/kv"
	"millrace/node/placement"
	"millrace/state"
)

// After clocks were set back, the moments of backups follow the shard that is furthest ahead, and rise by a millisecond each:
//
//	clocks    12:00:00   12:00:10       12:00:20       12:00:30
//	moment    12:00:00   13:00:00.000   13:00:00.001   13:00:00.002
//
// People choose a moment by the clocks, so such a segment also has their time, in Segment.Taken.

const (
	// minAhead is how far a moment must be ahead of the clocks for that.
	minAhead = 10 * time.Second
	// minLeap is more than the time between two segments, unless the clocks have leapt or a segment has failed.
	minLeap = time.Minute
)

// A slip is a period in which the moments of an archive were ahead of the clocks. The times in it are no guide to the records: in the
// example, 13:00:00 is the stamp of writes at 12:00, and the time of other writes an hour later. So only Segment.Taken counts there.
type slip struct {
	Since time.Time `json:"since"` // the moment before the leap of the clocks, or else the first Segment.Taken
	Until time.Time `json:"until"` // the last moment that was ahead, and a margin for those that were nearly so
}

// slips are those of an archive, the oldest first.
type slips []slip

// maxSlips bounds them. A further one extends the last.
const maxSlips = 16

// with returns the slips after the next segment.
func (all slips) with(s *Segment) slips {
	if s.Taken.IsZero() {
		return all
	}
	next, n := slip{s.Taken, s.Time.Add(time.Second)}, len(all)
	if n == maxSlips || n > 0 && !s.Taken.After(all[n-1].Until) {
		n--
		next.Since = all[n].Since
	}
	return append(slices.Clone(all[:n]), next)
}

// slipsOf returns the slips that some backups and their archives name. An earlier archive needs them, because it may have ended
// while the clocks were still wrong.
func (r *Repository) slipsOf(ctx context.Context, backups []*Manifest) (all slips, err error) {
	for _, m := range backups {
		last, err := r.lastSegment(ctx, m)
		if err != nil && !errors.Is(err, ErrDamaged) { // damage in a later archive must not prevent a restore
			return nil, err
		}
		all = slices.Concat(all, last.Slips, slips(nil).with(&m.Segment))
	}
	return all, nil
}

// moveInSlip is moveToClocks for a time in a slip. Two segments that follow each other must have been taken before and after that time.
// Otherwise the clocks were wrong then, or had nearly caught up, and p moves to the last moment before it that is known.
func (r *Repository) moveInSlip(ctx context.Context, p *Point, in slip, until time.Time) (reached bool, err error) {
	at, segments := p.Time, p.segments
	n := max(slices.IndexFunc(segments, func(s Segment) bool { return s.Time.After(in.Since) }), 1)
	p.Time, p.segments = segments[n-1].Time, segments[:n]
	for segments = p.segments; ; {
		s := segments[len(segments)-1]
		switch {
		case s.Taken.After(at):
			followsTaken := len(segments) == len(p.segments)+1 && !segments[len(segments)-2].Taken.IsZero()
			return followsTaken, nil
		case !s.Taken.IsZero():
			p.Time, p.segments = s.Time, segments
		}
		if s.Taken.Equal(at) || s.Time.Equal(until) || s.Time.After(in.Until) {
			return s.Taken.Equal(at), nil
		}
		next, err := r.segment(ctx, p.Backup, len(segments))
		if err != nil {
			return false, err
		}
		segments = append(segments, next)
	}
}

// taken returns Segment.Taken for a segment whose records have just been copied, so that it has no write from after that time.
// Two clocks must agree that the moment lies ahead, because either may be wrong.
func (o overview) taken(moment time.Time) time.Time {
	clock := time.UnixMilli(o.clockMS + time.Since(o.received).Milliseconds()).UTC()
	if o.Level < level.BackupsFollowCutTimes || min(moment.Sub(clock), time.Until(moment)) < minAhead {
		return time.Time{}
	}
	return clock
}

// byClocks returns the time of the clocks at the moment of s.
func (s *Segment) byClocks() time.Time {
	if s.Taken.IsZero() {
		return s.Time
	}
	return s.Taken
}

// ByClocks returns the time of the clocks at p, by which keys expire. It is before p.Time only while a shard's time was ahead.
func (p *Point) ByClocks() time.Time {
	if n := len(p.segments); n > 0 && p.segments[n-1].byClocks().Before(p.Time) {
		return p.segments[n-1].byClocks()
	}
	return p.Time
}

// ArchivedByClocks is ArchivedUntil as a time of the clocks.
func (r *Repository) ArchivedByClocks(ctx context.Context, m *Manifest) (time.Time, error) {
	last, err := r.lastSegment(ctx, m)
	return last.byClocks(), err
}

// moveToClocks takes p.Time for a time of the clocks, and moves p to the last segment that was taken by then. The moment of the backup,
// and that of the last segment of its archive, stand for themselves. reached is false if the archive lacks that time.
// later are the backups after that of p.
func (r *Repository) moveToClocks(ctx context.Context, p *Point, last *Segment, later []*Manifest) (reached bool, err error) {
	at, until, segments, moved := p.Time, last.Time, p.segments, false
	if at.Equal(until) || at.Equal(p.Backup.Time) {
		return true, nil
	}
	laterSlips, err := r.slipsOf(ctx, later)
	if err != nil {
		return false, err
	}
	for _, in := range slices.Concat(last.Slips, laterSlips) {
		if segments[len(segments)-1].Time.After(in.Since) && !at.After(in.Until) {
			return r.moveInSlip(ctx, p, in, until)
		}
	}
	if n := len(segments) - 1; n > 0 && segments[n].Leapt && at.Before(segments[n].Time) { // the clocks have skipped that time
		p.Time, p.segments = segments[n-1].Time, segments[:n]
		return false, nil
	}
	// The archives of version 1.1 name no slips.
	// left is how much time may still pass in the archive before its segments are certainly past the wanted time, with a margin.
	// Even wrong clocks measure the step to the next segment correctly, so each step counts against it, unless it may be a leap.
	left := at.Sub(segments[max(len(segments)-2, 0)].byClocks()) + minLeap
	for {
		s := segments[len(segments)-1]
		switch ahead := !s.Taken.IsZero(); {
		case ahead && !s.Taken.After(at):
			p.Time, p.segments, moved = s.Time, segments, true
		case ahead, moved, s.Time.Sub(at) < minLeap, left < 0:
			return true, nil
		} // otherwise s may be from the time when the clocks were still wrong
		if s.Time.Equal(until) {
			return !moved || s.Taken.Equal(at), nil
		}
		next, err := r.segment(ctx, p.Backup, len(segments))
		if !moved && errors.Is(err, ErrDamaged) { // p does not need it
			return true, nil
		} else if err != nil {
			return false, err
		}
		if step := next.Time.Sub(s.Time); step < minLeap {
			left -= step
		}
		segments = append(segments, next)
	}
}

// keepAhead gives a rebuilt shard the cut time of a moment that lies ahead. Otherwise its cold segments could die before that
// moment, so that the holds of the backup would not cover them.
func keepAhead(write writer, s placement.Shard, p *Point) error {
	if p.ByClocks().Equal(p.Time) {
		return nil
	}
	return write(func(b kv.Batch) error { return state.New(s.First, s.Last).RaiseCutTime(b, p.Time.UnixMilli()) })
}
