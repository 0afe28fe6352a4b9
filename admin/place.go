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

// IsTime reports whether s, which [Place] accepts, is a time or an age.
func IsTime(s string) bool {
	s = strings.TrimSpace(s)
	return s != "start" && !IsID(s)
}

// noSuchKey begins the refusal of XINFO for a missing stream.
const noSuchKey = "ERR no such key"

// maxIDLead is how far an ID may be ahead of this machine's clock, and still count as a time.
const maxIDLead = 24 * time.Hour

// PlaceIn is [Place] for the stream at key. It refuses a time if the last ID of the stream is no time, because all entries would
// be on one side of it. In a stream that has never had an entry, a time means the start, because any IDs may come.
func (c *Conn) PlaceIn(key, s string, now time.Time) (string, error) {
	id, err := Place(s, now)
	if err != nil || !IsTime(s) {
		return id, err
	}
	stream, err := c.Stream(key)
	lastMS := idMS(stream.LastID)
	switch {
	case Refused(err, "NOPERM"): // a reader needs no right to XINFO
		return id, nil
	case Refused(err, noSuchKey), stream.LastID == "0-0":
		return "0-0", nil
	case err != nil:
		return "", err
	case lastMS < firstTimeMS, lastMS > uint64(now.Add(maxIDLead).UnixMilli()):
		return "", fmt.Errorf("the IDs of %v are no times in milliseconds (the last one is %s), so a time or an age names no place in it: name an ID", Text(key), stream.LastID)
	}
	return id, nil
}
