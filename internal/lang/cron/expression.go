package cron

import (
	"slices"
	"strconv"
	"strings"
)

var (
	monthNames   = strings.Fields("- JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC")
	weekdayNames = strings.Fields("SUN MON TUE WED THU FRI SAT")
)

// Expression returns five fields with the times of t, such as "0 6 * * MON-FRI". Times does not keep the text that was
// compiled, so "@daily" comes back as "0 0 * * *".
func (t *Times) Expression() string {
	return strings.Join([]string{
		field(t.minutes, 0, 59, true, nil),
		field(t.hours, 0, 23, true, nil),
		field(t.days, 1, 31, t.days&anyDay != 0, nil),
		field(t.months, 1, 12, true, monthNames),
		field(t.weekdays, 0, 6, t.weekdays&anyDay != 0, weekdayNames),
	}, " ")
}

// OffsetAt returns the minutes by which the zone of t is ahead of UTC, at a time in ms since the Unix epoch.
func (t *Times) OffsetAt(atMS int64) (offset int64) {
	for _, p := range t.periods {
		if p.start > atMS/minuteMS {
			break
		}
		offset = p.offset
	}
	return offset
}

// field spells the numbers from first to last that are in set. star says whether "*" may stand for all of them.
func field(set uint64, first, last int, star bool, names []string) string {
	var numbers []int
	for n := first; n <= last; n++ {
		if set>>n&1 != 0 {
			numbers = append(numbers, n)
		}
	}
	if star && len(numbers) > last-first {
		return "*"
	}
	if len(numbers) > 2 && names == nil {
		if step := numbers[1] - numbers[0]; step > 1 && slices.Equal(numbers, stepped(first, last, step)) {
			return "*/" + strconv.Itoa(step)
		}
	}
	name := strconv.Itoa
	if names != nil {
		name = func(n int) string { return names[n] }
	}
	var parts []string
	for len(numbers) > 0 {
		run := 1
		for run < len(numbers) && numbers[run] == numbers[0]+run {
			run++
		}
		part := name(numbers[0])
		if run > 1 {
			part += "-" + name(numbers[run-1])
		}
		parts, numbers = append(parts, part), numbers[run:]
	}
	return strings.Join(parts, ",")
}

func stepped(first, last, step int) (numbers []int) {
	for n := first; n <= last; n += step {
		numbers = append(numbers, n)
	}
	return numbers
}
