package timeunit

import (
	"strings"
	"testing"
)

const nowMS = 1_798_996_938_123

func TestCheck(t *testing.T) {
	const plausible = ""
	for _, tc := range []struct{ options, values, meant string }{
		{"DELAY", "0 1 5 30 60 120 3600 86400 604800 2592000 86399998 2591999998", plausible},
		{"BACKOFF", "0 10 50 100 250 300 600 900 1234 1800 0,100,1s", plausible},
		{"DELAY BACKOFF ack-timeout EVERY TRIM-MAXAGE LOCAL-MAXAGE DELETE-EMPTY",
			"OFF 3600ms 30s 1000 1500 3000 30000 90000 3600000 86400000 2592000000 31536000000 157680000000", plausible},
		{"BACKOFF ack-timeout EVERY TRIM-MAXAGE LOCAL-MAXAGE DELETE-EMPTY", "120 3600 86400 604800", "seconds"},
		{"DELAY BACKOFF EVERY TRIM-MAXAGE", "100000000 500000000 1000000000 30000000000 54000000000 59999871234 4999876543", "nanoseconds"},
		{"ACK-TIMEOUT EVERY TRIM-MAXAGE", "300 600 900 1800 2592000 31536000", "seconds"},
		{"ACK-TIMEOUT", "100 500", plausible},
		{"ACK-TIMEOUT EVERY TRIM-MAXAGE LOCAL-MAXAGE DELETE-EMPTY", "1 7 99", "seconds"},
		{"BACKOFF", "1,2,4 1s,30", "seconds"},
		{"AT UNTIL PXAT", "0 1 1798996938123 1600000000000 253402300799000 9223372036854775807", plausible},
		{"AT UNTIL PXAT", "1798996938", "seconds"},
		{"AT UNTIL", "1798996938123456 1798996938123456789", "microseconds"},
		{"AT PXAT", "30000", "a duration"},
		{"EX PX BLOCK IDMP-DURATION TRIM-MAXLEN", "60 3600 60000 1000000000", plausible},
	} {
		for name := range strings.FieldsSeq(tc.options) {
			for value := range strings.FieldsSeq(tc.values) {
				err := Check([]byte(name), []byte(value), nowMS)
				if (err == nil) != (tc.meant == plausible) || err != nil && !strings.Contains(err.Error(), "looks like "+tc.meant) {
					t.Errorf("%s %s: %v, want %q", name, value, err, tc.meant)
				}
				if err := Check([]byte(name), []byte(Explicit(name, value)), nowMS); err != nil {
					t.Errorf("the explicit form of %s %s: %v", name, value, err)
				}
			}
		}
	}
}

func TestSpellings(t *testing.T) {
	for line, want := range map[string]string{
		"trim-maxage 3600":          "TRIM-MAXAGE 3600 looks like seconds: write 3600s, or 3600ms for milliseconds",
		"BACKOFF 1,2,1m":            "write 1s,2s,1m, or 1ms,2ms,1m for",
		"DELAY 30000000000":         "write 30s, or 30000000000ms for",
		"DELAY 29999876543":         "write 29999ms, or",
		"DELAY 3456000123":          "or 3456000123ms for 40 days; AT takes a date",
		"AT 1798996938":             "write @1798996938, or 1798996938000 in",
		"AT 30":                     "write DELAY 30s or DELAY 30ms",
		"UNTIL 1798996938123456789": "write 1798996938123 in",
		"PXAT 1798996938":           "write EXAT 1798996938, or PXAT 1798996938000",
		"EXAT 60":                   "write EX 60",
	} {
		name, value, _ := strings.Cut(line, " ")
		if err := Check([]byte(name), []byte(value), nowMS); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", line, err, want)
		}
	}
}

func TestExplicit(t *testing.T) {
	for line, want := range map[string]string{
		"backoff 1,2,1m": "1ms,2ms,1m", "trim-maxage OFF": "OFF", "trim-maxlen 3600": "3600", "PXAT 1798996938123": "1798996938123",
		"PXAT 1798996938": "1", "UNTIL 1798996938123456": "9223372036854775807",
	} {
		name, value, _ := strings.Cut(line, " ")
		if got := Explicit(name, value); got != want {
			t.Errorf("%s becomes %s, want %s", line, got, want)
		}
	}
}
