package admin

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"millrace/internal/base/input"
	"millrace/internal/lang/cron"
)

// When says when an entry is added, as a person types it. Exactly one of In, At, Every and Cron is set.
// An OptionError names a field in lower case, and Zone as tz.
type When struct {
	In, At      string // once: after a duration, or at a time
	Every, Cron string // again and again: with a period, or at the times of an expression
	Name        string // of a repeating entry
	Zone        string // of Cron, such as Europe/Berlin; empty: UTC
	Until       string // the time at which it stops to repeat
	TTL         string // how long an entry lives after it is added
}

// The bounds of XADD DELAY and XSCHED SET.
const (
	maxDelay        = 5 * year
	maxScheduleName = 256
)

// Check returns an OptionError, or ErrNoOption, if the fields of w do not go together.
func (w *When) Check() error {
	given := strings.Fields(joined(" ", textIf(w.In != "", "in"), textIf(w.At != "", "at"), textIf(w.Every != "", "every"), textIf(w.Cron != "", "cron")))
	switch repeats := w.Every+w.Cron != ""; {
	case len(given) == 0:
		return ErrNoOption
	case len(given) > 1:
		return &OptionError{given[1], fmt.Errorf("it excludes %q: choose one of them", given[0])}
	case repeats && w.Name == "":
		return &OptionError{"name", errors.New("a repeating entry needs a name")}
	case strings.HasPrefix(w.Name, "@") || len(w.Name) > maxScheduleName:
		return &OptionError{"name", fmt.Errorf("a name has at most %d bytes, and does not begin with @", maxScheduleName)}
	case !repeats && w.Name != "":
		return &OptionError{"name", errors.New("only a repeating entry has a name; a delayed one gets a ticket")}
	case !repeats && w.Until != "":
		return &OptionError{"until", errors.New("only a repeating entry has an end")}
	case w.Cron == "" && w.Zone != "":
		return &OptionError{"tz", errors.New("only a cron expression has a zone; a time carries its own, as in 2030-05-01T09:00+02:00")}
	}
	return nil
}

// PlanSchedule plans to add an entry later, once or again and again. fields holds names and values in turn.
func (c *Conn) PlanSchedule(key string, w When, fields []string, now time.Time) (p Plan, err error) {
	if err := w.Check(); err != nil {
		return Plan{}, err
	}
	if w.Name == "" {
		p, err = w.planDelayed(key, now)
	} else {
		p, err = w.planRepeating(key, now)
	}
	if err != nil {
		return Plan{}, err
	}
	if w.TTL != "" {
		ttl, err := readDuration(w.TTL, time.Millisecond, 3650*day)
		if err != nil {
			return Plan{}, &OptionError{"ttl", err}
		}
		p.Words = append(p.Words, "PX", strconv.FormatInt(ttl.Milliseconds(), 10))
		p.Effect += " An entry expires " + input.FormatDuration(ttl) + " after it is added."
	}
	if w.Name != "" {
		if c.Partitioned(key) {
			return Plan{}, fmt.Errorf("%v is partitioned, so it takes delayed entries but no repeating ones", Text(key))
		}
		if old, found, _ := c.Schedule(key, w.Name); found { // a user who may only write gets no such sentence
			p.Effect += fmt.Sprintf(" It replaces the one with this name (%s), whose next time stays if the times are the same.", old.Repeats())
		}
	}
	p.Words = slices.Concat(p.Words, []string{"*"}, fields)
	return p, nil
}

func (w *When) planDelayed(key string, now time.Time) (Plan, error) {
	if w.In != "" {
		d, err := readDuration(w.In, time.Millisecond, maxDelay)
		if err != nil {
			return Plan{}, &OptionError{"in", err}
		}
		at := input.FormatTime(now.Add(d).Round(time.Second))
		return Plan{[]string{"XADD", key, "DELAY", durationWord(d)}, fmt.Sprintf("Adds one entry in %s, at about %s.", input.FormatDuration(d), at)}, nil
	}
	at, err := futureTime(w.At, now)
	if err == nil && at.Sub(now) > maxDelay {
		err = fmt.Errorf("%s is more than five years ahead", input.FormatTime(at))
	}
	if err != nil {
		return Plan{}, &OptionError{"at", err}
	}
	return Plan{[]string{"XADD", key, "AT", strconv.FormatInt(at.UnixMilli(), 10)}, "Adds one entry at " + input.FormatTime(at) + "."}, nil
}

func (w *When) planRepeating(key string, now time.Time) (Plan, error) {
	words, phrase, first, err := w.times(now)
	if err != nil {
		return Plan{}, err
	}
	if w.Until != "" {
		until, err := futureTime(w.Until, now)
		if err == nil && until.Before(first) {
			err = fmt.Errorf("%s is before the first time, %s", input.FormatTime(until), input.FormatTime(first))
		}
		if err != nil {
			return Plan{}, &OptionError{"until", err}
		}
		words, phrase = append(words, "UNTIL", strconv.FormatInt(until.UnixMilli(), 10)), phrase+" until "+input.FormatTime(until)
	}
	effect := fmt.Sprintf("Adds an entry %s, first at %s.", phrase, input.FormatTime(first))
	if w.Zone != "" {
		effect += " That is by the zone's rules on this machine; the list of schedules shows the time that the cluster has set."
	}
	return Plan{slices.Concat([]string{"XSCHED", "SET", key, w.Name}, words), effect}, nil
}

// times returns the words of XSCHED SET for the times of a repeating entry, a phrase for them, and the first of them.
func (w *When) times(now time.Time) (words []string, phrase string, first time.Time, err error) {
	if w.Every != "" {
		d, err := readDuration(w.Every, time.Second, year)
		if err != nil {
			return nil, "", first, &OptionError{"every", err}
		}
		return []string{"EVERY", durationWord(d)}, "every " + input.FormatDuration(d), now.Add(d).Round(time.Second), nil
	}
	if _, err := cron.Compile("@daily", w.Zone); err != nil {
		return nil, "", first, &OptionError{"tz", fmt.Errorf("%.64q is not the name of a time zone, such as Europe/Berlin", w.Zone)}
	}
	compiled, err := cron.Compile(w.Cron, w.Zone)
	if err != nil {
		return nil, "", first, &OptionError{"cron", errors.New(strings.TrimPrefix(err.Error(), "CRON: "))}
	}
	times, err := cron.Decode(compiled)
	if err != nil || times.Next(now.UnixMilli()) == 0 {
		return nil, "", first, &OptionError{"cron", cmp.Or(err, fmt.Errorf("%q names a day that never comes", w.Cron))}
	}
	if words = []string{"CRON", w.Cron}; w.Zone != "" {
		words = append(words, "TZ", w.Zone)
	}
	return words, fmt.Sprintf("at the times of %q in %s", w.Cron, cmp.Or(w.Zone, "UTC")), time.UnixMilli(times.Next(now.UnixMilli())), nil
}

// futureTime reads a time after now, in whole milliseconds. It takes no age, because an age lies in the past.
func futureTime(s string, now time.Time) (time.Time, error) {
	t, err := input.Date(s)
	if _, notDuration := input.Duration(s); err != nil && notDuration == nil {
		return t, fmt.Errorf("%q is a duration, and not a time such as 2030-05-01T09:00+02:00", s)
	}
	if err == nil && !t.After(now) {
		err = fmt.Errorf("%s is in the past; a time without a zone is in UTC", input.FormatTime(t))
	}
	return t.Truncate(time.Millisecond), err
}
