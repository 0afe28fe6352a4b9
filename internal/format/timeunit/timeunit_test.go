package timeunit

import (
	"strings"
	"testing"
)

func TestCheck(t *testing.T) {
	const plausible = ""
	for _, tc := range []struct{ options, values, meant string }{
		{"DELAY PX BACKOFF", "0 10 50 100 250 300 600 900 1234 1800 86399998 2591999998", plausible},
		{"DELAY PX BACKOFF ack-timeout EVERY TRIM-MAXAGE LOCAL-MAXAGE",
			"OFF 3600ms 30s 500 1500 3000 30000 90000 3600000 86400000 2592000000 31536000000 157680000000", plausible},
		{"DELAY PX BACKOFF ack-timeout EVERY TRIM-MAXAGE LOCAL-MAXAGE", "120 3600 86400 604800 2592000", seconds},
		{"DELAY PX BACKOFF EVERY TRIM-MAXAGE", "100000000 500000000 1000000000 30000000000 54000000000 59999871234 29999876543 4999876543", nanoseconds},
		{"ACK-TIMEOUT EVERY TRIM-MAXAGE", "300 600 900 1800 31536000", seconds},
		{"BACKOFF", "1,2,4 1s,30", seconds},
		{"PX", "1798996938123", unixTime},
		{"EX", "1 60 1000 3600 86400 2592000 31536000 3153600000", plausible},
		{"EX", "60000 3600000 86400000", milliseconds},
		{"EX", "30000000000", nanoseconds},
		{"EX", "1798996938", unixTime},
		{"AT UNTIL PXAT", "0 1 1798996938123 253402300799000 9223372036854775807", plausible},
		{"AT UNTIL PXAT", "1798996938", seconds},
		{"AT UNTIL PXAT EXAT", "1798996938123456", finerUnit},
		{"AT PXAT EXAT", "30000", duration},
		{"EXAT", "1798996938", plausible},
		{"EXAT", "1798996938123", milliseconds},
		{"IDMP-DURATION TRIM-MAXLEN", "3600 1000000000", plausible},
	} {
		for name := range strings.FieldsSeq(tc.options) {
			for value := range strings.FieldsSeq(tc.values) {
				if m, _ := Check([]byte(name), []byte(value)); m.Meant != tc.meant {
					t.Errorf("%s %s looks like %q, want %q", name, value, m.Meant, tc.meant)
				}
			}
		}
	}
}
