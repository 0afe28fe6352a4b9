package protocol

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"millrace/internal/base/input"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// A client may write the value of one of Millrace's own options in any form of package input. A record has only *plain* values,
// which every release reads alike: an integer with at most one simple unit, or YES and NO. The router rewrites the others through
// Command.Resolve, and refuses an unclear unit through Command.Check:
//
//	the client sends        the record has
//	TRIM-MAXAGE 30d         TRIM-MAXAGE 30d
//	TRIM-MAXAGE 1h30m       TRIM-MAXAGE 90m
//	FULL-BYTES "1.5 GiB"    FULL-BYTES 1536mb
//	PAUSED true             PAUSED YES
//	TRIM-MAXAGE 6M          nothing: it is refused
//
// So no form depends on the feature level, and a 6M in an old log or in stored stream-policies still means six minutes.

// plainForms holds the options by their names in capitals, each with the function that returns the plain form of its value.
var plainForms = map[string]func(value string) (string, error){
	"ACK-TIMEOUT": plainDuration, "DELAY": plainDuration, "EVERY": plainDuration, "TRIM-MAXAGE": plainDuration, "BACKOFF": plainDurations,
	"FULL-BYTES": PlainSize, "TRIM-MAXBYTES": PlainSize,
	"LOCAL-MAXBYTES": PlainSize, "LOCAL-MAXAGE": plainDuration, "DELETE-EMPTY": plainDuration,
	"AT": plainTime, "UNTIL": plainTime,
	"PAUSED": plainSwitch, "RATE": plainRate,
}

// plainUnit is a unit of a plain value, with its worth in milliseconds or bytes.
type plainUnit struct {
	name  string
	worth int64
}

// The units of plain values, the greatest first. They are part of the format of records, so they never change.
var (
	durationUnits = []plainUnit{{"d", 86_400_000}, {"h", 3_600_000}, {"m", 60_000}, {"s", 1000}, {"ms", 1}, {"", 1}}
	sizeUnits     = []plainUnit{{"gb", 1 << 30}, {"g", 1e9}, {"mb", 1 << 20}, {"m", 1e6}, {"kb", 1 << 10}, {"k", 1e3}, {"", 1}}
)

// ParseDuration reads a plain duration: a number of milliseconds, or a number with one of durationUnits.
func ParseDuration(b []byte) (ms int64, ok bool) {
	unit := bytes.TrimLeft(b, "0123456789")
	for _, u := range durationUnits {
		if command.IsWord(unit, u.name) {
			n, ok := command.ParseInt(b[:len(b)-len(unit)])
			return n * u.worth, ok && n <= math.MaxInt64/u.worth
		}
	}
	return 0, false
}

// inUnits writes n in the greatest of the units that divides it.
func inUnits(n int64, units []plainUnit) string {
	u := units[slices.IndexFunc(units, func(u plainUnit) bool { return n%u.worth == 0 })]
	return strconv.FormatInt(n/u.worth, 10) + u.name
}

func plainDuration(value string) (string, error) {
	if _, ok := ParseDuration([]byte(value)); ok && !strings.HasSuffix(value, "M") {
		return value, nil
	}
	ms, err := input.Millis(value)
	return inUnits(ms, durationUnits), err
}

func plainDurations(value string) (_ string, err error) {
	list := strings.SplitN(value, ",", MaxBackoffs+1)
	for i := 0; i < len(list) && err == nil; i++ {
		list[i], err = plainDuration(list[i])
	}
	return strings.Join(list, ","), err
}

// PlainSize returns the plain form of a size: "1.5 GiB" becomes "1536mb". A plain size comes back unchanged.
func PlainSize(value string) (string, error) {
	if _, ok := command.ParseMemory([]byte(value)); ok {
		return value, nil
	}
	n, err := input.Size(value)
	return inUnits(n, sizeUnits), err
}

// plainTime returns milliseconds since the Unix epoch. A bare number has that unit already, whatever its length.
func plainTime(value string) (string, error) {
	if strings.Trim(value, "0123456789") == "" {
		return value, nil
	}
	t, err := input.Date(value)
	return strconv.FormatInt(t.UnixMilli(), 10), err
}

func plainSwitch(value string) (string, error) {
	on, err := input.Bool(value)
	return string(YesOrNo(on).Str), err
}

// PlainValue returns the plain form of the value of an option. The error is about its unit. Any other word that is no such
// value, such as OFF, comes back unchanged, and the command judges it.
func PlainValue(option, value string) (string, error) {
	option = strings.ToUpper(option)
	form := plainForms[option]
	if form == nil {
		return value, nil
	}
	switch plain, err := form(value); {
	case err == nil:
		return plain, nil
	case errors.Is(err, input.ErrUnit):
		return value, fmt.Errorf("%s: %w", option, err)
	}
	return value, nil
}

// YesOrNo returns the plain value of a switch as a reply.
func YesOrNo(yes bool) resp.Value {
	if yes {
		return resp.BulkString("YES")
	}
	return resp.BulkString("NO")
}

// CountValue returns n as an integer reply. A greater number than the reply can hold becomes the greatest.
func CountValue(n uint64) resp.Value { return resp.Int(int64(min(n, math.MaxInt64))) }

// NumberOrNull returns n as an integer reply, or null if n is zero.
func NumberOrNull(n uint64) resp.Value {
	if n == 0 {
		return resp.Null()
	}
	return resp.Int(int64(n))
}

// TextOrNull returns s as a bulk reply, or null if s is empty.
func TextOrNull(s string) resp.Value {
	if s == "" {
		return resp.Null()
	}
	return resp.BulkString(s)
}

// PlainOptions returns argv with plain values in argv[from:to], which holds options and their values in turn. It does not change argv.
func PlainOptions(argv [][]byte, from, to int) ([][]byte, *resp.Value) {
	out, copied := argv, false
	for i := from; i+1 < to; i += 2 {
		plain, err := PlainValue(string(argv[i]), string(argv[i+1]))
		if err != nil {
			return argv, new(resp.Err("ERR " + err.Error()))
		}
		if plain == string(argv[i+1]) {
			continue
		}
		if !copied {
			out, copied = slices.Clone(argv), true
		}
		out[i+1] = []byte(plain)
	}
	return out, nil
}

// Resolver returns the words for the record of a command. With a refusal it returns words that it would refuse again.
type Resolver func(argv [][]byte) ([][]byte, *resp.Value)

// Resolve serves as Command.Resolve.
func (r Resolver) Resolve(argv [][]byte) [][]byte {
	argv, _ = r(argv)
	return argv
}

// Check serves as Command.Check.
func (r Resolver) Check(argv [][]byte) *resp.Value {
	_, refusal := r(argv)
	return refusal
}
