// Package timeunit finds durations and times that a program has most likely given in the wrong unit.
//
// For example, go-redis sends 30*time.Second as 30000000000, which DELAY reads as 347 days. Such a number is round in the unit
// that was meant, and odd in the unit that counts. That is only a guess, so no reply and no stored byte may depend on it.
package timeunit

import (
	"bytes"
	"slices"
	"time"

	"millrace/command"
	"millrace/internal/base/input"
)

// Lengths of time in milliseconds.
const (
	second = 1000
	minute = 60 * second
	day    = 24 * 60 * minute
)

const secondsInDay = day / second

// What a number may have been meant as.
const (
	seconds      = "seconds"
	milliseconds = "milliseconds"
	nanoseconds  = "nanoseconds"
	finerUnit    = "microseconds or nanoseconds"
	duration     = "a duration"
	unixTime     = "a Unix time"
)

// Mistake is a bare number that is most likely in the wrong unit.
type Mistake struct {
	option *option
	Number int64
	Meant  string // what the number looks like, such as "seconds"
}

// option is an option of Millrace's own that takes a duration or a time.
type option struct {
	name   string
	unit   time.Duration
	isTime bool
	// guess returns what a positive number was most likely meant as, or "" if it is plausible as it is.
	guess func(n int64) string
}

var options = []option{
	{name: "DELAY", unit: time.Millisecond, guess: guessDelay},
	{name: "PX", unit: time.Millisecond, guess: guessDelay},
	{name: "EX", unit: time.Second, guess: guessSeconds},
	{name: "BACKOFF", unit: time.Millisecond, guess: guessBackoff},
	{name: "ACK-TIMEOUT", unit: time.Millisecond, guess: guessSetting},
	{name: "EVERY", unit: time.Millisecond, guess: guessSetting},
	{name: "TRIM-MAXAGE", unit: time.Millisecond, guess: guessSetting},
	{name: "LOCAL-MAXAGE", unit: time.Millisecond, guess: guessSetting},
	{name: "AT", unit: time.Millisecond, isTime: true, guess: guessUnixMillis},
	{name: "UNTIL", unit: time.Millisecond, isTime: true, guess: guessUnixMillis},
	{name: "PXAT", unit: time.Millisecond, isTime: true, guess: guessUnixMillis},
	{name: "EXAT", unit: time.Second, isTime: true, guess: guessUnixSeconds},
}

func optionNamed(name []byte) *option {
	for i := range options {
		if command.IsWord(name, options[i].name) {
			return &options[i]
		}
	}
	return nil
}

// Check returns the mistake in the value of an option, if there is one. A value with a unit never has one.
func Check(name, value []byte) (Mistake, bool) {
	o := optionNamed(name)
	if o == nil {
		return Mistake{}, false
	}
	for item := range bytes.SplitSeq(value, []byte(",")) { // BACKOFF takes a list
		n, bare := command.ParseInt(item)
		if !bare || n <= 0 {
			continue
		}
		if meant := o.guess(n); meant != "" {
			return Mistake{o, n, meant}, true
		}
	}
	return Mistake{}, false
}

// Option returns the name of the option, in capitals.
func (m Mistake) Option() string { return m.option.name }

// ReadAs returns the duration or the time that the server has understood.
func (m Mistake) ReadAs() string {
	const farthest = 250 * 365 * 24 * time.Hour // a time.Duration holds little more
	tooFar := m.Number > int64(farthest/m.option.unit)
	d := time.Duration(m.Number) * m.option.unit
	switch {
	case tooFar:
		return "centuries from now"
	case m.option.isTime:
		return input.FormatTime(time.Unix(0, 0).Add(d))
	}
	return input.FormatDuration(d)
}

// guessLong judges whether a number of milliseconds is too long. 2592000000 is 30 days, but 2000000000 is 2 s.
func guessLong(ms int64) string {
	roundAsNanos := ms%int64(50*time.Millisecond) == 0 && ms%day != 0
	longAndOdd := ms > 31*day && ms%second != 0
	switch {
	case ms%int64(time.Second) == 0, roundAsNanos:
		return nanoseconds
	case ms > 1e12 && ms < 1e13 && ms%day != 0:
		return unixTime
	case longAndOdd:
		return nanoseconds
	}
	return ""
}

// customarySeconds are durations that people write in seconds, and hardly ever in milliseconds.
var customarySeconds = []int64{5, 30, 60, 120, 3600, 7200, 21_600, 43_200, secondsInDay, 7 * secondsInDay, 30 * secondsInDay}

// guessDelay judges the milliseconds of one entry. Programs compute these, so a short one is not suspect for being odd.
func guessDelay(ms int64) string {
	if slices.Contains(customarySeconds, ms) {
		return seconds
	}
	return guessLong(ms)
}

// guessBackoff is guessDelay for a pause that a person has chosen, as in 1,2,4,8.
func guessBackoff(ms int64) string {
	if ms < 10 {
		return seconds
	}
	return guessDelay(ms)
}

// guessSetting judges milliseconds that a person has chosen. 1500 and 30000 are round as they are, but 300, 3600 and 2592000 are not.
func guessSetting(ms int64) string {
	minutesAsSeconds := ms%60 == 0 && ms%(second/2) != 0
	daysAsSeconds := ms%secondsInDay == 0 && ms%minute != 0
	if minutesAsSeconds || daysAsSeconds {
		return seconds
	}
	return guessLong(ms)
}

// guessSeconds judges a duration in seconds.
func guessSeconds(s int64) string {
	wholeDays := s%secondsInDay == 0
	minutesAsMillis := s%minute == 0 && s%3600 != 0
	hoursAsMillis := s%(60*minute) == 0 && s <= 30*day // a century in seconds has that form too
	switch {
	case s%int64(50*time.Millisecond) == 0:
		return nanoseconds
	case minutesAsMillis, hoursAsMillis:
		return milliseconds
	case isUnixSeconds(s) && !wholeDays:
		return unixTime
	}
	return ""
}

// isUnixSeconds reports whether n, as a Unix time in seconds, lies in the years 2001 to 2286.
func isUnixSeconds(n int64) bool { return n > 1e9 && n < 1e10 }

// guessUnixMillis judges a Unix time in milliseconds.
func guessUnixMillis(ms int64) string {
	switch {
	case ms == 1: // the usual way to say "at once"
		return ""
	case isUnixSeconds(ms):
		return seconds
	case ms < 1e11: // before 1974
		return duration
	case ms >= 1e15 && ms < 9e18: // the greatest integer stands for "never"
		return finerUnit
	}
	return ""
}

// guessUnixSeconds judges a Unix time in seconds.
func guessUnixSeconds(s int64) string {
	switch {
	case s > 1 && s < 1e8:
		return duration
	case isUnixSeconds(s / 1e3):
		return milliseconds
	case isUnixSeconds(s / 1e6):
		return finerUnit
	}
	return ""
}
