package backup

import (
	"context"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/state"
	"millrace/kv/pebblekv"
	"millrace/placement"
)

// After clocks were set back, the moments of backups follow the shard that is furthest ahead, and rise by a millisecond each:
//
//	clocks    12:00:00   12:00:10       12:00:20       12:00:30
//	moment    12:00:00   13:00:00.000   13:00:00.001   13:00:00.002
//
// People choose a moment by the clocks, so such a segment also has their time, in Segment.Taken.

// minAhead is how far a moment must be ahead of the clocks for that.
const minAhead = 10 * time.Second

// taken returns Segment.Taken for a segment that begins now. Two clocks must agree, because either may be wrong.
func (o overview) taken() time.Time {
	if o.clockMS == 0 || time.UnixMilli(o.nowMS).Sub(time.UnixMilli(max(o.clockMS, time.Now().UnixMilli()))) < minAhead {
		return time.Time{}
	}
	return time.UnixMilli(o.clockMS).UTC()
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

// moveToClocks takes p.Time for a time of the clocks, and moves p to the last segment that was taken by then. until is the last moment
// of the archive, which stands for itself. reached is false if the archive has ended before that time.
func (r *Repository) moveToClocks(ctx context.Context, p *Point, until time.Time) (reached bool, err error) {
	at := p.Time
	if !p.ByClocks().Before(at) || at.Equal(until) {
		return true, nil
	}
	for {
		if p.Time = p.segments[len(p.segments)-1].Time; p.Time.Equal(until) {
			return p.ByClocks().Equal(at), nil
		}
		next, err := r.segment(ctx, p.Backup, len(p.segments))
		if err != nil || next.byClocks().After(at) {
			return true, err
		}
		p.segments = append(p.segments, next)
	}
}

// keepAhead gives a rebuilt shard the cut time of a moment that lies ahead. Otherwise its cold segments could die before that
// moment, so that the holds of the backup would not cover them.
func keepAhead(db *pebble.DB, s placement.Shard, p *Point) error {
	if p.ByClocks().Equal(p.Time) {
		return nil
	}
	b := db.NewIndexedBatch()
	defer b.Close()
	if err := state.New(s.First, s.Last).RaiseCutTime(pebblekv.NewBatch(b), p.Time.UnixMilli()); err != nil {
		return err
	}
	return b.Commit(pebble.NoSync)
}
