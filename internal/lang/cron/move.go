package cron

import "slices"

// WithZoneOf returns the expression of t with the zone, the rules and the offsets of other.
func (t *Times) WithZoneOf(other *Times) *Times {
	out := *t
	out.Zone, out.Rules, out.periods = other.Zone, other.Rules, other.periods
	return &out
}

// Continues reports whether t has the expression and the zone of old, perhaps under other rules or another name.
// If old names no zone, it counts as the same one if both began with the same offset, which later rules do not change.
func (t *Times) Continues(old *Times) bool {
	switch {
	case t.fields() != old.fields():
		return false
	case slices.Equal(t.periods, old.periods):
		return true
	case t.Zone == "":
		return false
	case old.Zone == "":
		return t.periods[0] == old.periods[0]
	}
	return t.Zone == old.Zone
}

// Move returns when the run that old has due at dueMS is due under t, which continues old.
//
// The run keeps its local date and time, so none is left out or repeated. For example, 9:00 was 17:00 UTC, and is 16:00 UTC under t.
// At 16:30 UTC the result lies in the past, and the run comes late. Next would answer tomorrow.
// An expression that matches every hour keeps its pace instead, as it does when the clocks change.
func (t *Times) Move(old *Times, dueMS, nowMS int64) int64 {
	if slices.Equal(t.periods, old.periods) {
		return dueMS
	}
	if t.hours == everyHour {
		if nextMS := t.Next(nowMS); dueMS > nowMS && nextMS != 0 {
			return nextMS
		}
		return dueMS
	}
	// A run in the minute in which the clocks go forward may stand for a time that they have left out.
	from := dueMS/minuteMS + min(old.OffsetAt(dueMS), old.OffsetAt(dueMS-minuteMS))
	local, ok := t.match(from, from+2*day)
	if !ok { // dueMS is no time of old
		return dueMS
	}
	return max(t.instant(local), 1) * minuteMS
}

// instant returns the first minute at which the clocks show a local time, or have passed it.
func (t *Times) instant(local int64) int64 {
	i := 0
	for i+1 < len(t.periods) && local-t.periods[i].offset >= t.periods[i+1].start {
		i++
	}
	return max(local-t.periods[i].offset, t.periods[i].start)
}
