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
)

// Fact is a line of a description for people, such as "max age" and "30d". Both texts are safe to show.
type Fact struct{ Label, Value string }

// facts collects the facts of a description.
type facts []Fact

// add appends a fact if it applies.
func (f *facts) add(applies bool, label, value string) {
	if applies {
		*f = append(*f, Fact{label, value})
	}
}

// Option is a setting of a policy. The command line makes a flag of it, and the console an input.
type Option struct {
	Name, Label, Help string
	Kind              string // the word in Help that stands for the value, such as "duration"

	word  string // in the command
	unset string // the word that takes it back
	// read turns a typed value into the word for the command. That word has a form that every release reads.
	read func(string) (string, error)
}

// Values holds values of options by Option.Name, as a person types them. An option that is missing stays as it is, and
// an empty value takes it back.
type Values map[string]string

// OptionError says why the value of an option is refused.
type OptionError struct {
	Option string // its Name
	Err    error
}

func (e *OptionError) Error() string { return e.Option + ": " + e.Err.Error() }

func (e *OptionError) Unwrap() error { return e.Err }

// ErrNoOption is the error of a plan for Values without an option.
var ErrNoOption = errors.New("no option is given")

// The words that take an option back. After DEFAULT a rule of stream-policies applies, after OFF it does not.
const (
	off       = "OFF"
	byDefault = "DEFAULT"
)

// optionWords returns the names and values for a command, in the order of options.
func optionWords(options []Option, v Values) (words []string, err error) {
	for _, o := range options {
		typed, given := v[o.Name]
		if !given {
			continue
		}
		word := o.unset
		if typed = strings.TrimSpace(typed); typed != "" {
			if word, err = o.read(typed); err != nil {
				return nil, &OptionError{o.Name, err}
			}
		}
		words = append(words, o.word, word)
	}
	if words == nil {
		return nil, ErrNoOption
	}
	return words, nil
}

// orWords returns a reader that takes some words in any letter case, and leaves other values to read.
func orWords(read func(string) (string, error), words ...string) func(string) (string, error) {
	return func(s string) (string, error) {
		if word := strings.ToUpper(s); slices.Contains(words, word) {
			return word, nil
		}
		return read(s)
	}
}

const (
	day  = 24 * time.Hour
	year = 366 * day
)

// readDuration reads a duration of whole milliseconds from least to most.
func readDuration(s string, least, most time.Duration) (time.Duration, error) {
	d, err := input.Duration(s)
	switch {
	case err != nil:
		return 0, err
	case d < least || d > most:
		return 0, fmt.Errorf("%.40q is not between %s and %s", s, input.FormatDuration(least), input.FormatDuration(most))
	case d%time.Millisecond != 0:
		return 0, fmt.Errorf("%.40q is not a whole number of milliseconds", s)
	}
	return d, nil
}

// durationWord returns d in the largest unit that divides it, such as 90m.
func durationWord(d time.Duration) string {
	for i, unit := range []time.Duration{day, time.Hour, time.Minute, time.Second} {
		if d != 0 && d%unit == 0 {
			return fmt.Sprintf("%d%c", d/unit, "dhms"[i])
		}
	}
	return fmt.Sprintf("%dms", d.Milliseconds())
}

func durationReader(least, most time.Duration) func(string) (string, error) {
	return func(s string) (string, error) {
		d, err := readDuration(s, least, most)
		return durationWord(d), err
	}
}

// sizeWord reads a limit in bytes, and returns it in the largest unit that divides it, such as 256mb.
func sizeWord(s string) (string, error) {
	n, err := input.Size(s)
	if err != nil || n < 1<<10 {
		return "", cmp.Or(err, fmt.Errorf("%.40q is less than 1KiB, which is 1,024 bytes", s))
	}
	for i, unit := range []int64{1 << 30, 1 << 20, 1 << 10} {
		if n%unit == 0 {
			return fmt.Sprintf("%d%cb", n/unit, "gmk"[i]), nil
		}
	}
	return strconv.FormatInt(n, 10), nil
}

// countReader returns a reader of whole numbers. It takes commas only where Number puts them, because 1,5 may be a fraction.
func countReader(least, most int64) func(string) (string, error) {
	return func(s string) (string, error) {
		n, err := strconv.ParseInt(strings.ReplaceAll(s, ",", ""), 10, 64)
		switch {
		case err != nil && !errors.Is(err, strconv.ErrRange), strings.Contains(s, ",") && s != Number(n):
			return "", fmt.Errorf("%.40q is not a whole number", s)
		case n < least:
			return "", fmt.Errorf("%.40q is less than %s", s, Number(least))
		case n > most:
			return "", fmt.Errorf("%.40q is more than %s", s, Number(most))
		}
		return strconv.FormatInt(n, 10), nil
	}
}

// nameWord reads the name of a stream or of a field, as tables show it.
func nameWord(s string) (string, error) {
	name := ParseText(s)
	if name == "" {
		return "", errors.New("the name is empty")
	}
	return name, nil
}

// millis returns milliseconds for people to read, such as 1h30m.
func millis(ms int64) string { return input.FormatDuration(time.Duration(ms) * time.Millisecond) }

// moment returns a time in milliseconds since the Unix epoch for people to read, with its zone.
func moment(ms int64) string { return input.FormatTime(time.UnixMilli(ms)) }

// textIf returns s if it applies, and otherwise "".
func textIf(applies bool, s string) string {
	if applies {
		return s
	}
	return ""
}

// joined returns the parts that are not empty, with sep between them.
func joined(sep string, parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), sep)
}
