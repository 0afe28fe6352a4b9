// Package cron finds the times of a cron expression, in two halves.
//
// [Compile] needs a parser and a table of time zones, which differ between versions and machines. One node runs it, and
// writes the result into a record. [Times] computes from these bytes alone, so that all replicas agree. Neither reads a clock.
//
// Countries change their rules. So Times may name its zone and the version of the rules (rules.go), and a due time can be moved
// from old rules to new ones (move.go).
package cron

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"sort"
	"strings"
	"time"
	_ "time/tzdata" // for machines without zone files

	parser "github.com/netresearch/go-cron"
)

// Times are the times of a cron expression in a time zone.
//
//	+--------+--------------------------------------------------+------------------------------------------+
//	| u8 = 1 | minutes, hours, days, months, weekdays: varints  | of each period: start, offset: varints   |
//	+--------+--------------------------------------------------+------------------------------------------+
//
// The start of a period is counted from that of the period before. If the times name their zone, this comes first:
//
//	+--------+-------------------------------+
//	| u8 = 2 | Zone, Rules: length u8, bytes |
//	+--------+-------------------------------+
type Times struct {
	Zone  string // an IANA name; empty: UTC, or not known
	Rules string // the version of the rules that the offsets are from, such as "2026b"; empty: not known

	minutes, hours, days, months, weekdays uint64 // a bit for each number that matches, and anyDay
	periods                                []period
}

// period is a time in which a zone has one offset. All numbers in this file are minutes, unless their names say otherwise.
type period struct {
	start  int64 // since the Unix epoch; the first period starts at zero
	offset int64 // of local time
}

const (
	version      = 1
	versionNamed = 2
	// anyDay is set in days and in weekdays if the field is a star. If neither has it, one of the two has to match, as in a crontab.
	// A star with a step, such as */2, is no star here. Vixie cron takes it for one.
	anyDay    = 1 << 63
	everyHour = 1<<24 - 1

	minuteMS = 60_000
	day      = 24 * 60
	// horizon is how far Next looks. Eight years may pass without a 29 February.
	horizon = 9 * 366 * day

	maxText    = 256
	maxPeriods = 512
	// Offsets are recorded between these years. After that, the last one stays.
	firstYear, lastYear = 2025, 2100
)

// Compile returns the encoded Times of an expression with five fields, such as "0 2 * * MON-FRI", or of a word such as
// "@daily". zone is an IANA name; empty means UTC. The text of an error is meant for the user.
func Compile(expression, zone string) ([]byte, error) {
	t, err := compile(expression, zone)
	if err != nil {
		return nil, err
	}
	return t.Encode(), nil
}

// CompileNamed is Compile, and the result also names the zone and the version of its rules. Release 1.2 cannot read that.
func CompileNamed(expression, zone string) ([]byte, error) {
	rules := rulesOf(zone) // first, so that an update of the files cannot give old offsets the new version
	t, err := compile(expression, zone)
	if err != nil {
		return nil, err
	}
	t.Zone, t.Rules = zone, rules
	return t.Encode(), nil
}

func compile(expression, zone string) (*Times, error) {
	if len(expression) > maxText || strings.Contains(expression, "=") {
		return nil, errors.New("CRON: expected five fields of at most 256 bytes; TZ names the time zone")
	}
	parsed, err := parser.ParseStandard(unwrap(expression))
	if err != nil && strings.Contains(err.Error(), "to be enabled") { // it names an option of the parser
		return nil, errors.New("CRON: L, W, H and # are not supported")
	} else if err != nil {
		return nil, fmt.Errorf("CRON: %w", err)
	}
	s, ok := parsed.(*parser.SpecSchedule)
	if !ok {
		return nil, errors.New("CRON: expected five fields; EVERY names a period")
	}
	place, err := time.LoadLocation(zone)
	if err != nil || place == time.Local || len(zone) > math.MaxUint8 {
		return nil, fmt.Errorf("unknown time zone '%.64s'", zone)
	}
	return &Times{minutes: s.Minute &^ anyDay, hours: s.Hour &^ anyDay, days: s.Dom, months: s.Month &^ anyDay, weekdays: s.Dow, periods: periodsOf(place)}, nil
}

func periodsOf(place *time.Location) (periods []period) {
	for t := time.Date(firstYear, 1, 1, 0, 0, 0, 0, place); t.Year() < lastYear; {
		_, seconds := t.Zone()
		switch offset := int64(seconds / 60); {
		case len(periods) == 0:
			periods = []period{{0, offset}}
		case offset != periods[len(periods)-1].offset:
			periods = append(periods, period{t.Unix() / 60, offset})
		}
		switch _, end := t.ZoneBounds(); {
		case end.IsZero():
			return periods
		case end.After(t):
			t = end
		default: // ZoneBounds ends a leap year a day early
			t = t.Add(24 * time.Hour)
		}
	}
	return periods
}

// Encode is the reverse of Decode.
func (t *Times) Encode() (b []byte) {
	if t.Zone != "" {
		b = append(b, versionNamed)
		for _, name := range []string{t.Zone, t.Rules} {
			b = append(append(b, byte(len(name))), name...)
		}
	}
	b = append(b, version)
	for _, field := range t.fields() {
		b = binary.AppendVarint(b, int64(field))
	}
	lastStart := int64(0)
	for _, p := range t.periods {
		b = binary.AppendVarint(binary.AppendVarint(b, p.start-lastStart), p.offset)
		lastStart = p.start
	}
	return b
}

func (t *Times) fields() [5]uint64 {
	return [...]uint64{t.minutes, t.hours, t.days, t.months, t.weekdays}
}

// IsNamed reports whether encoded times name their zone.
func IsNamed(b []byte) bool { return len(b) > 0 && b[0] == versionNamed }

// cutName reads a length and so many bytes. If they are not there, rest is empty.
func cutName(b []byte) (name string, rest []byte) {
	if len(b) == 0 || len(b) <= int(b[0]) {
		return "", nil
	}
	end := 1 + int(b[0])
	return string(b[1:end]), b[end:]
}

// ErrFormat is the error of Decode.
var ErrFormat = errors.New("cron: the bytes are no times")

// Decode reads the result of Compile or CompileNamed. Any bytes that it accepts are safe to compute with.
func Decode(b []byte) (*Times, error) {
	var zone, rules string
	if IsNamed(b) {
		zone, b = cutName(b[1:])
		rules, b = cutName(b)
	}
	if len(b) == 0 || b[0] != version {
		return nil, ErrFormat
	}
	var n []int64
	for b = b[1:]; len(b) > 0; {
		v, size := binary.Varint(b)
		if size <= 0 || len(n) > 2*maxPeriods {
			return nil, ErrFormat
		}
		n, b = append(n, v), b[size:]
	}
	if len(n) < 7 || len(n)%2 == 0 || n[0] <= 0 || n[0] >= 1<<60 || n[1] <= 0 || n[1] > everyHour || n[5] != 0 {
		return nil, ErrFormat
	}
	t := &Times{Zone: zone, Rules: rules, minutes: uint64(n[0]), hours: uint64(n[1]), days: uint64(n[2]), months: uint64(n[3]), weekdays: uint64(n[4])}
	start := int64(0)
	for n = n[5:]; len(n) > 0; n = n[2:] {
		if n[0] < 0 || n[0] > math.MaxInt32 || n[1] < -day || n[1] > day {
			return nil, ErrFormat
		}
		start += n[0]
		t.periods = append(t.periods, period{start, n[1]})
	}
	return t, nil
}

// Next returns the first time after afterMS, or zero if none comes within nine years. Both are in ms since the Unix epoch.
//
// When clocks go from 2:00 to 3:00, a run at 2:30 happens at 3:00. When they go back, it happens at the first 2:30 only.
// An expression that matches every hour keeps its pace instead.
func (t *Times) Next(afterMS int64) int64 {
	from := max(afterMS, 0)/minuteMS + 1
	first := sort.Search(len(t.periods), func(i int) bool { return t.periods[i].start > from }) - 1
	for i := first; i < len(t.periods) && t.periods[i].start < from+horizon; i++ {
		p, end := t.periods[i], from+horizon
		if i+1 < len(t.periods) {
			end = min(end, t.periods[i+1].start)
		}
		local := p.start + p.offset
		if i > 0 && t.hours != everyHour {
			local = p.start + t.periods[i-1].offset // where the clocks were before the change
		}
		if from > p.start {
			local = max(local, from+p.offset)
		}
		if found, ok := t.match(local, end+p.offset); ok {
			return max(found-p.offset, p.start) * minuteMS
		}
	}
	return 0
}

// match returns the first local time in [from, to) that matches, and whether there is one.
func (t *Times) match(from, to int64) (int64, bool) {
	for from < to {
		now := time.Unix(from*60, 0).UTC()
		year, month, date := now.Date()
		hour, minute := int64(now.Hour()), int64(now.Minute())
		switch {
		case t.months>>month&1 == 0 || t.weekdays&anyDay != 0 && t.days&^anyDay>>date == 0:
			from = time.Date(year, month+1, 1, 0, 0, 0, 0, time.UTC).Unix() / 60
		case !t.hasDay(date, now.Weekday()) || t.hours>>hour == 0:
			from += day - 60*hour - minute
		case t.hours>>hour&1 == 0 || t.minutes>>minute == 0:
			from += 60 - minute
		default:
			from += int64(bits.TrailingZeros64(t.minutes >> minute))
			return from, from < to
		}
	}
	return 0, false
}

func (t *Times) hasDay(date int, weekday time.Weekday) bool {
	byDate, byWeekday := t.days>>date&1 != 0, t.weekdays>>weekday&1 != 0
	if (t.days|t.weekdays)&anyDay != 0 {
		return byDate && byWeekday
	}
	return byDate || byWeekday
}

// Last returns the last time after fromMS and up to toMS, or fromMS if there is none.
func (t *Times) Last(fromMS, toMS int64) int64 {
	none := func(minutes int) bool { // no time lies between so many minutes after fromMS and toMS
		next := t.Next(fromMS + int64(minutes)*minuteMS)
		return next == 0 || next > toMS
	}
	if fromMS >= toMS || none(0) {
		return fromMS
	}
	return t.Next(fromMS + int64(sort.Search(int((toMS-fromMS)/minuteMS)+1, none)-1)*minuteMS)
}
