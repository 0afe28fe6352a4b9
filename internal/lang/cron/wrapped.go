package cron

import (
	"slices"
	"strconv"
	"strings"
)

// span holds the numbers that a field of an expression takes, and their names.
type span struct {
	first, last int
	names       []string
}

var fieldSpans = []span{{0, 59, nil}, {0, 23, nil}, {1, 31, nil}, {1, 12, monthNames}, {0, 7, weekdayNames}}

// unwrap replaces the ranges that wrap around with lists: the hours 22-1 become 0,1,22,23.
//
// A program sends its expression at each start, so that must keep the times which it has in release 1.2. But the parser has changed
// since. It refuses the hours 24-2, and it leaves Monday out of FRI-MON/2, because it no longer counts Sunday both as 7 and as 0.
func unwrap(expression string) string {
	fields := strings.Fields(expression)
	if len(fields) != len(fieldSpans) {
		return expression
	}
	for i, s := range fieldSpans {
		var terms []string
		for term := range strings.SplitSeq(fields[i], ",") {
			numbers, wraps := s.wrapped(term)
			if !wraps {
				terms = append(terms, term)
			}
			for _, n := range numbers {
				if text := strconv.Itoa(n); !slices.Contains(terms, text) { // the parser bounds the length
					terms = append(terms, text)
				}
			}
		}
		if len(terms) == 0 {
			terms = []string{","} // a list without numbers
		}
		fields[i] = strings.Join(terms, ",")
	}
	return strings.Join(fields, " ")
}

// wrapped returns the numbers of a term, if it is a valid range that begins after its end.
func (s span) wrapped(term string) (numbers []int, ok bool) {
	ends, stepText, hasStep := strings.Cut(term, "/")
	fromText, toText, hasEnd := strings.Cut(ends, "-")
	from, to, step := s.number(fromText), s.last, 1
	if hasEnd {
		to = s.number(toText)
	}
	if hasStep {
		step = span{}.number(stepText)
	}
	isRange := (hasEnd || hasStep) && to >= 0 && to <= s.last && step > 0
	if !isRange || from <= to {
		return nil, false
	}
	size := s.last - s.first + 1
	length := to + size - from + 1
	stepTooLong := step > 1 && length >= 0 && step >= length
	if stepTooLong {
		return nil, false
	}
	for n := from; n <= to+size; n += step {
		numbers = append(numbers, s.first+(n-s.first)%size)
	}
	return numbers, true
}

// number returns the value of digits or of a name, or -1 if text is neither.
func (s span) number(text string) int {
	if strings.Contains(text, "-") {
		return -1
	}
	if n, err := strconv.Atoi(text); err == nil {
		return n
	}
	return slices.IndexFunc(s.names, func(name string) bool { return strings.EqualFold(text, name) })
}
