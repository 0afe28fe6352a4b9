package input

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Time reads a moment and returns it in UTC. s is a [Date], "now", or an age before now: 15m, or 2h ago.
func Time(s string, now time.Time) (time.Time, error) {
	t, notDate := Date(s)
	word := strings.TrimSpace(s)
	switch {
	case notDate == nil:
		return t, nil
	case strings.EqualFold(word, "now"):
		return now.UTC(), nil
	case dateStart.MatchString(word):
		return time.Time{}, notDate
	}
	age, err := Duration(strings.TrimSuffix(word, "ago"))
	switch {
	case err == nil && age > 0:
		return now.Add(-age).UTC(), nil
	case errors.Is(err, ErrUnit):
		return time.Time{}, err
	}
	return time.Time{}, fmt.Errorf("%.60q is not a time such as 2026-05-01 12:00:00, a Unix time, or an age such as 15m", s)
}

var (
	dateStart = regexp.MustCompile(`^\d{4}[-/]\d\d?[-/]`)
	// A Unix time has 10 digits of seconds, to which 3, 6 or 9 digits may add their fraction. Other lengths are not guessed at.
	unixForm = regexp.MustCompile(`^(?:@(\d{1,10})(?:\.(\d{1,9}))?|(\d{10})\.(\d{1,9})|@?(\d{10})((?:\d{3}){0,3})|(\d{10})(\d{3})-\d+)$`)
)

// layouts holds the forms of a date. Each one with seconds also takes their fraction.
var layouts = func() []string {
	all := []string{"20060102-150405", "20060102T150405Z0700", "20060102150405", "20060102", "Mon Jan _2 15:04:05 UTC 2006"}
	for _, date := range []string{"2006-1-2", "2006/1/2"} {
		for _, clock := range []string{"T15:04:05", " 15:04:05", "T15:04", " 15:04", ""} {
			for _, zone := range []string{"", "Z07:00", "Z0700", "Z07", " Z07:00", " Z0700", " Z07", " UTC", " GMT", " -0700 MST"} {
				if clock != "" || zone == "" || zone == " UTC" { // otherwise the hour in 2026-05-01-12 would pass for a zone
					all = append(all, date+clock+zone)
				}
			}
		}
	}
	return all
}()

// Date reads a moment that does not depend on the present, and returns it in UTC:
//
//	2026-05-01T14:00:00.5+02:00   RFC 3339
//	2026-05-01 12:00:00 UTC       the zone, the seconds or the whole time may be missing; without a zone it is UTC
//	20260501-120000.000           the ID of a backup
//	1777636800                    Unix time in seconds, or with 13, 16 or 19 digits in ms, µs or ns
//	@86400                        any Unix time in seconds
//	1777636800000-0               the ID of an entry
func Date(s string) (time.Time, error) {
	if word := strings.ToUpper(strings.TrimSpace(s)); len(word) <= maxBytes {
		if m := unixForm.FindStringSubmatch(word); m != nil {
			seconds, _ := strconv.ParseInt(m[1]+m[3]+m[5]+m[7], 10, 64) // one of them has matched, with at most 10 digits
			nanos, _ := strconv.ParseInt((m[2] + m[4] + m[6] + m[8] + "000000000")[:9], 10, 64)
			return time.Unix(seconds, nanos).UTC(), nil
		}
		for _, layout := range layouts {
			if t, err := time.ParseInLocation(layout, word, time.UTC); err == nil {
				return t.UTC(), nil
			}
		}
	}
	return time.Time{}, fmt.Errorf("%.60q is not a valid time such as 2026-05-01 12:00:00; its zone may be UTC or an offset such as +02:00", s)
}

// FormatTime returns t in UTC and says so, as in 2026-05-01 12:00:00.5 UTC. [Time] reads it back.
func FormatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05.999999999 UTC") }
