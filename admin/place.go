package admin

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"millrace/internal/base/input"
)

// Place returns the ID after which a reader goes on. s is an ID, "start", a time such as 2026-05-01T12:00:00Z, or
// a duration such as 15m, which means so long before now. A time without a zone is in UTC. A bare number is an ID, which
// counts milliseconds; a Unix time in seconds is written as @1777636800.
func Place(s string, now time.Time) (string, error) {
	s = strings.TrimSpace(s)
	switch {
	case s == "start":
		return "0-0", nil
	case IsID(s) && strings.Contains(s, "-"):
		return s, nil
	case IsID(s):
		return s + "-0", nil
	}
	t, err := input.Time(s, now)
	switch {
	case errors.Is(err, input.ErrUnit):
		return "", err
	case err != nil:
		return "", fmt.Errorf("%.60q is not an ID, start, a time like 2026-05-01T12:00:00Z, or a duration like 15m", s)
	case t.After(now):
		return "", fmt.Errorf("%s is in the future; a time without a zone is in UTC", input.FormatTime(t))
	case t.UnixMilli() <= 0:
		return "0-0", nil
	}
	// A group shows this ID as its position, and many clients read both halves as signed numbers.
	return fmt.Sprint(t.UnixMilli()-1, "-", int64(math.MaxInt64)), nil
}
