package cron

import (
	"bytes"
	"testing"
	"time"
)

func TestExpression(t *testing.T) {
	for given, want := range map[string]string{
		"* * * * *": "* * * * *", "0 6 * * 1-5": "0 6 * * MON-FRI", "@daily": "0 0 * * *", "*/15 9-17 * * *": "*/15 9-17 * * *",
		"0 0 */2 * MON": "0 0 */2 * MON", "0 0 1-31 * MON": "0 0 1-31 * MON", "0 0 13 * 0-6": "0 0 13 * SUN-SAT", "0 0 * * 7": "0 0 * * SUN",
		"5/20 0,12 1,15 */3 *": "5,25,45 0,12 1,15 JAN,APR,JUL,OCT *",
	} {
		b, err := Compile(given, "")
		if err != nil {
			t.Fatal(err)
		}
		times, _ := Decode(b)
		if again, _ := Compile(times.Expression(), ""); times.Expression() != want || !bytes.Equal(again, b) {
			t.Errorf("%q comes back as %q, which has the same times: %v", given, times.Expression(), bytes.Equal(again, b))
		}
	}
}

func TestOffsetAt(t *testing.T) {
	b, _ := Compile("@daily", "Europe/Berlin")
	times, _ := Decode(b)
	for month, want := range map[time.Month]int64{time.January: 60, time.July: 120} {
		if got := times.OffsetAt(time.Date(2027, month, 1, 0, 0, 0, 0, time.UTC).UnixMilli()); got != want {
			t.Errorf("%v: %d minutes, not %d", month, got, want)
		}
	}
}
