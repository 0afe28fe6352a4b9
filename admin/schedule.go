package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"millrace/resp"
)

// Scheduled is a row of XSCHED LIST: an entry that waits outside of its stream. A cluster below feature level 3 tells only
// Ticket, Name, DueMS and Fields. Times count from the Unix epoch.
type Scheduled struct {
	Ticket  string `json:"ticket"`         // a repeating entry gets a new one each time
	Name    Text   `json:"name,omitempty"` // only a repeating entry has one
	DueMS   int64  `json:"due_ms"`
	EveryMS int64  `json:"every_ms,omitempty"`
	Cron    string `json:"cron,omitempty"` // has the times of the expression that was set, but may spell them differently
	// UTCOffsetMinutes is the offset of the zone of Cron at DueMS.
	UTCOffsetMinutes int64     `json:"utc_offset_minutes,omitempty"`
	Zone             string    `json:"tz,omitempty"`           // the name of that zone; empty for UTC, and if it was set below feature level 7
	ZoneRules        string    `json:"tz_rules,omitempty"`     // the version of the zone's rules, such as "2026b"; empty if it is not known
	UntilMS          int64     `json:"until_ms,omitempty"`     // when it stops to repeat
	TTLMS            int64     `json:"ttl_ms,omitempty"`       // how long an entry lives after it is added
	ExpireAtMS       int64     `json:"expire_at_ms,omitempty"` // or when it ends
	Fields           [][2]Text `json:"fields"`
	Cut              bool      `json:"-"` // as in Entry
}

func scheduledOf(v resp.Value) Scheduled {
	e, rule := entryOf(resp.Array(at(v, 0), at(v, 3))), at(v, 4)
	n := func(name string) int64 { return Field(rule, name).Int }
	return Scheduled{
		Ticket: e.ID, DueMS: at(v, 1).Int, Name: Text(at(v, 2).Str), Fields: e.Fields, Cut: e.Cut || at(v, 2).Int > 0,
		EveryMS: n("every-ms"), Cron: Plain(Field(rule, "cron")), UTCOffsetMinutes: n("utc-offset-minutes"),
		Zone: Plain(Field(rule, "tz")), ZoneRules: Plain(Field(rule, "tz-rules")),
		UntilMS: n("until-ms"), TTLMS: n("ttl-ms"), ExpireAtMS: n("expire-at-ms"),
	}
}

// Due returns the time at which the entry is added next, with its zone.
func (s *Scheduled) Due() string { return moment(s.DueMS) }

// Repeats returns "once", "every 1h" or "cron 0 6 * * MON-FRI (Europe/Berlin, UTC+01:00 by rules 2026b)".
func (s *Scheduled) Repeats() string {
	switch {
	case s.Name == "":
		return "once"
	case s.EveryMS > 0:
		return "every " + millis(s.EveryMS)
	case s.Cron == "":
		return "repeats"
	}
	offset := time.Time{}.In(time.FixedZone("", int(s.UTCOffsetMinutes)*60)).Format("-07:00")
	zone := "UTC" + textIf(s.UTCOffsetMinutes != 0, offset)
	if s.Zone != "" {
		zone = fmt.Sprintf("%v, %s", Text(s.Zone), zone)
	}
	if s.ZoneRules != "" {
		zone += fmt.Sprintf(" by rules %v", Text(s.ZoneRules))
	}
	return fmt.Sprintf("cron %v (%s)", Text(s.Cron), zone)
}

// Entry returns the entry that is added. The ticket stands in place of its ID.
func (s *Scheduled) Entry() Entry { return Entry{ID: s.Ticket, Fields: s.Fields, Cut: s.Cut} }

// Facts describes s line by line.
func (s *Scheduled) Facts() []Fact {
	var f facts
	e := s.Entry()
	f.add(s.Name != "", "name", s.Name.String())
	f = append(f, Fact{"ticket", s.Ticket}, Fact{"due", s.Due()}, Fact{"repeats", s.Repeats()})
	f.add(s.UntilMS > 0, "until", moment(s.UntilMS))
	f.add(s.TTLMS > 0, "expires after", millis(s.TTLMS))
	f.add(s.ExpireAtMS > 0, "expires at", moment(s.ExpireAtMS))
	return append(f, Fact{"fields", e.Summary()})
}

// Schedules returns up to count scheduled entries of a stream, the next one first. It begins after a ticket, unless that is "".
func (c *Conn) Schedules(key, afterTicket string, count int) ([]Scheduled, error) {
	rows := []Scheduled{}
	for len(rows) < count {
		page := min(count-len(rows), Page)
		words := []string{"XSCHED", "LIST", key, "COUNT", strconv.Itoa(page), "AFTER", cmp.Or(afterTicket, "@0-0")}
		v, err := c.glance(nil, append(words, "FULL")...)
		if belowLevel3(err) {
			v, err = c.glance(nil, words...)
		}
		if rows = append(rows, each(v, scheduledOf)...); err != nil || len(v.Elems) < page {
			return rows, err
		}
		afterTicket = rows[len(rows)-1].Ticket
	}
	return rows, nil
}

// belowLevel3 reports whether XSCHED LIST has refused FULL or ONLY.
func belowLevel3(err error) bool { return Refused(err, "ERR syntax error") }

// Schedule returns the scheduled entry with a ticket or a name, and whether there is one. In a cluster below feature level 3,
// it looks among the next 10,000.
func (c *Conn) Schedule(key, which string) (Scheduled, bool, error) {
	v, err := c.glance(nil, "XSCHED", "LIST", key, "ONLY", which, "FULL")
	if !belowLevel3(err) {
		return scheduledOf(at(v, 0)), len(v.Elems) > 0, err
	}
	rows, err := c.Schedules(key, "", maxSteps)
	if i := slices.IndexFunc(rows, func(s Scheduled) bool { return s.Ticket == which || s.Name != "" && s.Name == Text(which) }); i >= 0 {
		return rows[i], true, err
	}
	return Scheduled{}, false, err
}

// NoSchedule returns the error for a ticket or a name that Schedule has not found.
func NoSchedule(key, which string) error {
	return fmt.Errorf("the stream %v has no scheduled entry %v", Text(key), Text(which))
}

// PlanUnschedule plans to delete scheduled entries by their tickets or names. It fails if one of them is not there.
func (c *Conn) PlanUnschedule(key string, which ...string) (Plan, error) {
	var delayed, repeating int64
	for _, word := range slices.Compact(slices.Sorted(slices.Values(which))) {
		switch s, found, err := c.Schedule(key, word); {
		case !found:
			return Plan{}, cmp.Or(err, NoSchedule(key, word))
		case s.Name == "":
			delayed++
		default:
			repeating++
		}
	}
	what := joined(" and ", textIf(delayed > 0, Counted(delayed, "delayed entry")), textIf(repeating > 0, Counted(repeating, "repeating entry")))
	return Plan{slices.Concat([]string{"XSCHED", "CANCEL", key}, which), "Deletes " + what + ". Entries that were added already stay."}, nil
}
