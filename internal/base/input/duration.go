package input

import (
	"fmt"
	"math/big"
	"strings"
	"time"
)

const (
	day  = 24 * time.Hour
	week = 7 * day
)

// durationUnits holds the units in lower case.
var durationUnits = map[string]time.Duration{
	"ns": time.Nanosecond,
	"us": time.Microsecond, "\u00b5s": time.Microsecond, "\u03bcs": time.Microsecond,
	"ms": time.Millisecond,
	"s":  time.Second, "sec": time.Second, "secs": time.Second, "second": time.Second, "seconds": time.Second,
	"m": time.Minute, "min": time.Minute, "mins": time.Minute, "minute": time.Minute, "minutes": time.Minute,
	"h": time.Hour, "hr": time.Hour, "hrs": time.Hour, "hour": time.Hour, "hours": time.Hour,
	"d": day, "day": day, "days": day,
	"w": week, "week": week, "weeks": week,
}

// calendarDays holds the units that have no fixed length, with the days that an error suggests for them.
var calendarDays = map[string]int64{"mo": 30, "month": 30, "months": 30, "y": 365, "yr": 365, "year": 365, "years": 365}

const durationForm = "is not a duration such as 90s, 1h30m or 7d"

// Duration reads a duration such as 1h30m, 1.5h, 7d or 1w. The case of a unit does not matter, but 6M is refused, because it
// may mean minutes or months. So are a negative duration, and a number without a unit other than 0.
func Duration(s string) (time.Duration, error) {
	nanos, err := nanoseconds(s, 0)
	if err != nil {
		return 0, err
	}
	n, fits := floor(nanos)
	if !fits {
		return 0, fmt.Errorf("%.40q is too long a duration", s)
	}
	return time.Duration(n), nil
}

// Count reads a duration like [Duration], and returns it as a number of units. A bare integer is that number. A duration that
// is no whole number of units is refused, because 500ms must not become 0 seconds.
func Count(s string, unit time.Duration) (int64, error) {
	nanos, err := nanoseconds(s, unit)
	if err != nil {
		return 0, err
	}
	units := nanos.Quo(nanos, big.NewRat(int64(unit), 1))
	n, fits := floor(units)
	switch {
	case !fits:
		return 0, fmt.Errorf("%.40q is too long a duration", s)
	case !units.IsInt():
		return 0, badUnit(s, "is not a multiple of "+unit.String())
	}
	return n, nil
}

// Millis is [Count] in milliseconds, the unit of commands.
func Millis(s string) (int64, error) { return Count(s, time.Millisecond) }

// Seconds is [Count] in seconds.
func Seconds(s string) (int64, error) { return Count(s, time.Second) }

// nanoseconds returns the exact length of a duration. bare is the unit of an integer that stands alone; zero: it needs a unit.
func nanoseconds(s string, bare time.Duration) (*big.Rat, error) {
	all := terms(s)
	if len(all) == 0 {
		return nil, fmt.Errorf("%.40q %s", s, durationForm)
	}
	if t := all[0]; len(all) == 1 && t.unit == "" {
		if t.number.Sign() != 0 && (bare == 0 || strings.Contains(t.digits, ".")) {
			return nil, fmt.Errorf("%.40q needs a unit, such as %[2]sms, %[2]ss, %[2]sm or %[2]sh", s, t.digits)
		}
		return t.times(int64(bare)), nil
	}
	sum := new(big.Rat)
	for _, t := range all {
		name := strings.ToLower(t.unit)
		switch unit := durationUnits[name]; {
		case t.unit == "M":
			return nil, badUnit(s, fmt.Sprintf("is ambiguous: write %sm for minutes, or %sd for months", t.digits, t.times(30).FloatString(0)))
		case calendarDays[name] != 0:
			return nil, badUnit(s, fmt.Sprintf("has no fixed length: write days, such as %sd", t.times(calendarDays[name]).FloatString(0)))
		case unit == 0:
			return nil, badUnit(s, durationForm)
		default:
			sum.Add(sum, t.times(int64(unit)))
		}
	}
	return sum, nil
}

// FormatDuration returns d without the parts that are zero, such as 7d, 1h30m or 250ms. [Duration] reads it back
// unless d is negative.
func FormatDuration(d time.Duration) string {
	if d < time.Minute {
		return d.String()
	}
	var b strings.Builder
	for _, name := range [...]string{"d", "h", "m"} {
		if unit := durationUnits[name]; d >= unit {
			fmt.Fprintf(&b, "%d%s", d/unit, name)
			d %= unit
		}
	}
	if d > 0 {
		b.WriteString(d.String())
	}
	return b.String()
}
