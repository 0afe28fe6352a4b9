// Package timeunit recognizes durations and times that a program has given in the wrong unit.
//
// For example, go-redis sends 30*time.Second as 30000000000, which DELAY would read as 347 days. Such a number is round in the
// unit that was meant, and odd in the unit that counts. A program that does mean it writes the unit: 30000000000ms.
//
// Replicas refuse commands by [Check], and scripts can store its text. So its rules and its words change only with a feature level.
package timeunit

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"millrace/internal/protocol/command"
)

// Lengths of time in milliseconds.
const (
	second = 1000
	minute = 60 * second
	day    = 24 * 60 * minute
)

const (
	secondsInDay = day / second
	nanosInMilli = 1_000_000
)

// Unix times in milliseconds.
const (
	year1973  = 1e11
	year2001  = 1e12
	year33658 = 1e15
)

// durations has the options that take a duration, each with the test of whether a number of milliseconds was meant as seconds.
// EX and PX are missing, because they are integers as in Redis, and so could not be given a unit.
var durations = map[string]func(ms int64) bool{
	"DELAY":        func(int64) bool { return false }, // programs compute delays, so any short one may be meant
	"BACKOFF":      isPauseInSeconds,
	"ACK-TIMEOUT":  isSettingInSeconds,
	"EVERY":        isSettingInSeconds,
	"TRIM-MAXAGE":  isSettingInSeconds,
	"LOCAL-MAXAGE": isSettingInSeconds,
	"DELETE-EMPTY": isSettingInSeconds,
}

// leastMS has the shortest values that the commands take. A smaller number cannot have been meant as milliseconds.
var leastMS = map[string]int64{"ACK-TIMEOUT": 100, "EVERY": second, "TRIM-MAXAGE": second, "LOCAL-MAXAGE": second, "DELETE-EMPTY": second}

// Check returns an error that shows the right spelling, if the value of an option is a bare number in the wrong unit. The name
// of the option may have any case. A time is judged against nowMS.
func Check(option, value []byte, nowMS int64) error {
	name := strings.ToUpper(string(option))
	if inSeconds := durations[name]; inSeconds != nil {
		return checkDuration(name, value, inSeconds)
	}
	if n, bare := command.ParseInt(value); bare {
		return checkTime(name, n, nowMS)
	}
	return nil
}

// Explicit returns a spelling of a stored value that has the same effect, and that Check does not refuse. For example, the
// BACKOFF 1,2 becomes 1ms,2ms. The values of other options come back unchanged.
func Explicit(option, value string) string {
	name := strings.ToUpper(option)
	if durations[name] != nil {
		return withUnit(value, "ms")
	}
	n, bare := command.ParseInt([]byte(value))
	switch {
	case !bare || checkTime(name, n, year2001) == nil:
		return value
	case n < year1973:
		return "1" // at once
	}
	return strconv.FormatInt(math.MaxInt64, 10) // never
}

// withUnit appends a unit to the bare numbers of a list.
func withUnit(list, unit string) string {
	items := strings.Split(list, ",")
	for i, item := range items {
		if _, bare := command.ParseInt([]byte(item)); bare {
			items[i] += unit
		}
	}
	return strings.Join(items, ",")
}

// maxListBytes is the length of the longest list of BACKOFF. A longer value is no duration, and its command refuses it.
const maxListBytes = 32 * len("604800000ms,")

func checkDuration(name string, value []byte, inSeconds func(ms int64) bool) error {
	if len(value) > maxListBytes {
		return nil
	}
	for item := range bytes.SplitSeq(value, []byte(",")) { // BACKOFF takes a list
		n, bare := command.ParseInt(item)
		switch {
		case !bare || n <= 0:
		case name == "DELAY" && isLongAndOdd(n): // a program may well have computed it
			return fmt.Errorf("DELAY %d looks like nanoseconds: write %s, or %[1]dms for %[3]d days; AT takes a date", n, fromNanoseconds(n), n/day)
		case isNanoseconds(n):
			return fmt.Errorf("%s %d looks like nanoseconds: write %s, or %[2]dms for milliseconds", name, n, fromNanoseconds(n))
		case n < leastMS[name]:
			return fmt.Errorf("%s %d looks like seconds: write %[2]ds", name, n)
		case inSeconds(n):
			list := string(value)
			return fmt.Errorf("%s %s looks like seconds: write %s, or %s for milliseconds", name, list, withUnit(list, "s"), withUnit(list, "ms"))
		}
	}
	return nil
}

// isNanoseconds reports whether a number of milliseconds is one of Go's durations. 2592000000 is 30 days, but 2000000000 is 2 s.
func isNanoseconds(n int64) bool {
	wholeSeconds := n%(second*nanosInMilli) == 0
	roundFraction := n%(50*nanosInMilli) == 0 && n%day != 0
	return wholeSeconds || roundFraction || isLongAndOdd(n)
}

// isLongAndOdd reports whether a number of milliseconds looks like a result of Go's time.Until.
func isLongAndOdd(n int64) bool { return n > 31*day && n < year2001 && n%second != 0 }

// fromNanoseconds writes a duration in seconds, or else in whole milliseconds.
func fromNanoseconds(n int64) string {
	ms := n / nanosInMilli
	if ms%second == 0 {
		return fmt.Sprintf("%ds", ms/second)
	}
	return fmt.Sprintf("%dms", ms)
}

// customarySeconds are pauses that people write in seconds, and hardly ever in milliseconds.
var customarySeconds = []int64{30, 60, 120, 3600, 7200, 21_600, 43_200, secondsInDay, 7 * secondsInDay}

// isPauseInSeconds judges a pause between deliveries, as in 1,2,4,8.
func isPauseInSeconds(ms int64) bool { return ms < 10 || slices.Contains(customarySeconds, ms) }

// isSettingInSeconds judges a duration that a person has chosen. 1500 and 30000 are round as they are, but 300, 3600 and 2592000 are not.
func isSettingInSeconds(ms int64) bool {
	wholeMinutes := ms%60 == 0 && ms%(second/2) != 0
	wholeDays := ms%secondsInDay == 0 && ms%minute != 0
	return wholeMinutes || wholeDays
}

// checkTime judges a Unix time. The deadlines PXAT and EXAT are refused only if the entry would have expired decades ago.
func checkTime(name string, n, nowMS int64) error {
	longPast := n > 1 && n < year1973 && nowMS >= year2001 // 0 and 1 are the usual ways to say "at once"
	inSeconds := longPast && n > year2001/second && n < 10*year2001/second
	tooFine := n >= year33658 && n < 9e18 // the greatest integer stands for "never"
	takesDates := name == "AT" || name == "UNTIL"
	switch {
	case takesDates && inSeconds:
		return fmt.Errorf("%s %d looks like seconds: write @%[2]d, or %[2]d000 in milliseconds", name, n)
	case takesDates && tooFine:
		ms := n / 1000
		if ms >= year33658 {
			ms /= 1000
		}
		return fmt.Errorf("%s %d looks like microseconds or nanoseconds: write %d in milliseconds", name, n, ms)
	case name == "PXAT" && inSeconds:
		return fmt.Errorf("PXAT %d looks like seconds: write EXAT %[1]d, or PXAT %[1]d000", n)
	case name == "AT" && longPast:
		return fmt.Errorf("AT %d looks like a duration: write DELAY %[1]ds or DELAY %[1]dms", n)
	case name == "PXAT" && longPast:
		return fmt.Errorf("PXAT %d looks like a duration: write PX %[1]d", n)
	case name == "EXAT" && longPast && n < year1973/second:
		return fmt.Errorf("EXAT %d looks like a duration: write EX %[1]d", n)
	}
	return nil
}
