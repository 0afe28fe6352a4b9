package input

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"millrace/internal/base/pinned"
)

// wholeNumber has commas only between thousands, because 1,5 may be a fraction.
var wholeNumber = regexp.MustCompile(`^\+?(\d+|[1-9]\d{0,2}(,\d{3})+)$`)

// Whole reads a whole number that is not negative, such as 1000 or 1,000.
func Whole(s string) (int64, error) {
	s = strings.TrimSpace(s)
	n, err := strconv.ParseInt(strings.ReplaceAll(s, ",", ""), 10, 64)
	if err != nil || !wholeNumber.MatchString(s) {
		return 0, fmt.Errorf("%.40q is not a whole number such as 100", s)
	}
	return n, nil
}

// Frequency reads a number of events in a time, such as 100/1s, 100/s or 1,000 / 5 min. The time is a whole number of
// milliseconds. It needs a unit, because 100/3600 may count seconds or milliseconds.
func Frequency(s string) (n, periodMS int64, err error) {
	count, period, _ := strings.Cut(s, "/")
	period = strings.TrimSpace(period)
	n, err = Whole(count)
	switch {
	case err != nil || period == "":
		return 0, 0, fmt.Errorf("%.40q is not a rate like 100/1s", s)
	case !strings.ContainsFunc(period, pinned.IsLetter):
		return 0, 0, badUnit(s, "needs a unit of time, as in 100/1s or 100/1h")
	case strings.IndexFunc(period, pinned.IsLetter) == 0:
		period = "1" + period
	}
	periodMS, err = Millis(period)
	return n, periodMS, err
}
