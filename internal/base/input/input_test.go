package input

import (
	"errors"
	"math"
	"strings"
	"testing"
	"time"
)

// check reads each good value, and looks for the cause in the error of each bad one.
func check[T comparable](t *testing.T, read func(string) (T, error), good map[string]T, bad map[string]string) {
	t.Helper()
	for s, want := range good {
		if got, err := read(s); got != want || err != nil {
			t.Errorf("%q: %v, %v; want %v", s, got, err, want)
		}
	}
	for s, cause := range bad {
		if got, err := read(s); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%q: %v, %v; want an error with %q", s, got, err, cause)
		}
	}
}

func TestSize(t *testing.T) {
	check(t, Size, map[string]int64{
		"0": 0, "4096": 4096, "010": 10, "5B": 5, "1k": 1000, "4M": 4e6, "4m": 4e6, "1G": 1e9, "2T": 2e12, "1kb": 1024, "1KB": 1024, "1Ki": 1024,
		"4mb": 4 << 20, "4MiB": 4 << 20, "1gb": 1 << 30, " 1.5 GiB ": 3 << 29, ".5k": 500, "3.2 GiB": 3435973836, "1\u00a0GB": 1 << 30,
		"9223372036854775807": math.MaxInt64,
	}, map[string]string{
		"": "not a size", "-1": "not a size", "1,5G": "not a size", "4kx": "not a size", "G": "not a size", "1G 1M": "not a size", "1e3": "not a size",
		"1.2.3k": "not a size", "1.5": "needs a unit", "1.000": "needs a unit", "0.0001k": "less than a byte", "9223372036854775808": "too large",
		"9999999T": "too large", "4MiB/s": "not a size", strings.Repeat("0", maxBytes+1): "not a size",
	})
	check(t, Rate, map[string]int64{"4MiB/s": 4 << 20, "4M": 4e6}, map[string]string{"4MiB/h": "not a size"})
}

func TestDuration(t *testing.T) {
	check(t, Duration, map[string]time.Duration{
		"0": 0, "1h30m": 90 * time.Minute, "1.5h": 90 * time.Minute, "1h 30 min": 90 * time.Minute, "7d": week, "1w": week, "30D": 30 * day,
		"6m": 6 * time.Minute, "6MS": 6 * time.Millisecond, "6MIN": 6 * time.Minute, "2 days": 2 * day, "+5s": 5 * time.Second, "1.5 µs": 1500,
	}, map[string]string{
		"6M": "write 6m for minutes, or 180d for months", "1H30M": "ambiguous", "6 M": "ambiguous", "6mo": "such as 180d", "1y": "such as 365d",
		"30": "needs a unit, such as 30ms, 30s", "1h30": "not a duration", "": "not a duration", "-1s": "not a duration", "5x": "not a duration", "1,5h": "not a duration",
		"99999w": "too long",
	})
	check(t, Millis, map[string]int64{"1500": 1500, "1.5s": 1500, "1w": 604_800_000, "9223372036854775807": math.MaxInt64},
		map[string]string{"6M": "ambiguous", "1.5": "needs a unit", "1500us": "multiple of 1ms", "9223372036854775807s": "too long"})
	check(t, Seconds, map[string]int64{"90": 90, "1.5m": 90}, map[string]string{"500ms": "multiple of 1s"})
	for s, want := range map[string]bool{"6M": true, "1y": true, "5x": true, "1us": true, "x": false, "-1": false} {
		if _, err := Millis(s); errors.Is(err, ErrUnit) != want {
			t.Errorf("%q: %v", s, err)
		}
	}
}

var now = time.Date(2026, 12, 26, 22, 4, 17, 0, time.UTC)

func TestTime(t *testing.T) {
	at := now.Add(-2 * time.Hour)
	fine := at.Add(771 * time.Millisecond)
	good := map[string]time.Time{"now": now, "2026-12-26": at.Truncate(day), "20261226": at.Truncate(day), "2026-12-26 20:04": at.Truncate(time.Minute), "@86400": time.Unix(86400, 0).UTC()}
	for _, s := range []string{
		"2026-12-26 20:04:17", "2026-12-26T20:04:17", "2026-12-26T20:04:17Z", "2026-12-26t20:04:17z", "2026-12-26 20:04:17 UTC", "2026/12/26 20:04:17",
		"2026-12-26T21:04:17+01:00", "2026-12-26 21:04:17 +0100", "2026-12-26 15:04:17-05", "2026-12-26 21:04:17 +0100 CET", at.String(),
		"20261226-200417", "20261226T200417Z", "Sat Dec 26 20:04:17 UTC 2026", "1798315457", "@1798315457", "2h", "2h ago", "2.0 h",
	} {
		good[s] = at
	}
	for _, s := range []string{
		"2026-12-26T20:04:17.771Z", "2026-12-26 20:04:17.771 UTC", "20261226-200417.771", "1798315457.771", "1798315457771", "1798315457771000",
		"1798315457771000000", "1798315457771-3",
	} {
		good[s] = fine
	}
	check(t, func(s string) (time.Time, error) { return Time(s, now) }, good, map[string]string{
		"": "not a time", "0": "not a time", "2026": "not a time", "202612262004": "not a time", "12/26/2026": "not a time", "20:04": "not a time", "-1s": "not a time",
		"6M": "ambiguous", "2026-02-30": "not a valid time", "2026-12-26-12": "not a valid time", "2026-12-26 20:04:17 CET": "an offset such as",
	})
}

func TestBool(t *testing.T) {
	check(t, Bool, map[string]bool{"yes": true, "TRUE": true, "On": true, "1": true, "t": true, "no": false, "False": false, "OFF": false, "0": false},
		map[string]string{"": "is not yes", "2": "is not yes", "maybe": "is not yes"})
}

func TestFormat(t *testing.T) {
	for _, c := range [][2]string{
		{FormatSize(0), "0"}, {FormatSize(5), "5B"}, {FormatSize(512 << 20), "512MiB"}, {FormatSize(2e9), "2G"},
		{FormatDuration(0), "0s"}, {FormatDuration(week), "7d"}, {FormatDuration(90 * time.Minute), "1h30m"}, {FormatDuration(time.Minute + time.Millisecond), "1m1ms"},
		{FormatTime(now.In(time.FixedZone("", 3600))), "2026-12-26 22:04:17 UTC"},
	} {
		if c[0] != c[1] {
			t.Errorf("%s, want %s", c[0], c[1])
		}
	}
}

// FuzzRead checks that a value reads back from its printed form, that Go's durations keep their meaning, and that an error fits a reply.
func FuzzRead(f *testing.F) {
	for _, s := range []string{"1.5 GiB", "1h30m", "6M", "2026-12-26 20:04:17", "1798315457771-0", "2h ago", "yes\r\n"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		n, notSize := Size(s)
		if again, err := Size(FormatSize(n)); n < 0 || again != n || err != nil {
			t.Errorf("the size %d comes back as %d, %v", n, again, err)
		}
		d, notDuration := Duration(s)
		if again, err := Duration(FormatDuration(d)); d < 0 || again != d || err != nil {
			t.Errorf("the duration %v comes back as %v, %v", d, again, err)
		}
		// Go drops the fraction of a nanosecond in each term.
		if want, err := time.ParseDuration(s); err == nil && s[0] != '-' && len(s) <= maxBytes && want < math.MaxInt64/2 && (notDuration != nil || (d-want).Abs() > maxBytes) {
			t.Errorf("%v, %v; Go reads %v", d, notDuration, want)
		}
		at, notTime := Time(s, now)
		if again, err := Time(FormatTime(at), now); at.Year() >= 0 && at.Year() <= 9999 && (!again.Equal(at) || err != nil) {
			t.Errorf("the time %v comes back as %v, %v", at, again, err)
		}
		_, notMillis := Millis(s)
		_, notBool := Bool(s)
		for _, err := range []error{notSize, notDuration, notTime, notMillis, notBool} {
			if err != nil && (strings.ContainsAny(err.Error(), "\r\n") || len(err.Error()) > 1024) {
				t.Errorf("the error is %q", err)
			}
		}
	})
}
