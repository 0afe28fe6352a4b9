package cron

import (
	"bytes"
	"strings"
	"testing"
)

// The lists are the times that release 1.2 gives these expressions.
func TestRangesThatWrapKeepTheirTimes(t *testing.T) {
	for expression, want := range map[string]string{
		"0 22-1 * NOV-feb FRI-MON": "0 0,1,22,23 * 1,2,11,12 0,1,5,6",
		"0 0 * * FRI-MON/2":        "0 0 * * FRI,SUN,MON",
		"0 0 * * 6-2/2":            "0 0 * * SAT,SUN,TUE",
		"0 24-2 * * *":             "0 0,1,2 * * *",
		"0 0 29-0 * *":             "0 0 29,30,31 * *",
		"60/20 0 * * *":            "0,20,40 0 * * *",
		"1,70-5 0 * * *":           "1 0 * * *",

		strings.Repeat("2-1,", 50) + "1 * * * *": "* * * * *",
	} {
		got, err := Compile(expression, "")
		if list, _ := Compile(want, ""); err != nil || !bytes.Equal(got, list) {
			t.Errorf("%q is not %q: %v", expression, want, err)
		}
	}
	for _, expression := range []string{"0 22-24 * * *", "0 23-1/3 * * *", "0 23-1/0 * * *", "0 0 0-5 * *", "0 23-1-2 * * *"} {
		if _, err := Compile(expression, ""); err == nil {
			t.Errorf("%q is accepted", expression)
		}
	}
}
