// Package input reads sizes, durations, times and switches as people type them. Flags, the configuration file,
// CONFIG SET, commands and the console all use it, so that a value means the same everywhere.
// docs/reference/values.md lists the forms.
//
// Results depend on the arguments alone: the package sees no clock and no local time zone, and computes without
// floating point. An error quotes the beginning of the value, on one line.
package input

import (
	"errors"
	"fmt"
	"math/big"
	"strings"

	"millrace/internal/base/pinned"
)

// maxBytes bounds the length of a value.
const maxBytes = 128

// ErrUnit is matched by the error for a number whose unit is unknown, ambiguous, or too fine for its use.
var ErrUnit = errors.New("the unit cannot be used")

type unitError string

func (e unitError) Error() string { return string(e) }
func (unitError) Unwrap() error   { return ErrUnit }

// badUnit returns an ErrUnit that quotes s and goes on with why.
func badUnit(s, why string) error { return unitError(pinned.Escape(fmt.Sprintf("%.40q %s", s, why))) }

// term is a number with its unit, which may be empty.
type term struct {
	number *big.Rat
	digits string // the number as it was written
	unit   string
}

// terms splits a value such as "1h 30.5 min". It returns nil if s has another form.
func terms(s string) (all []term) {
	if len(s) > maxBytes {
		return nil
	}
	for s = strings.TrimPrefix(strings.TrimSpace(s), "+"); s != ""; {
		rest := strings.TrimLeft(s, "0123456789.")
		digits := s[:len(s)-len(rest)]
		number, ok := new(big.Rat).SetString(digits)
		if !ok {
			return nil
		}
		s = strings.TrimSpace(rest)
		rest = strings.TrimLeftFunc(s, pinned.IsLetter)
		all = append(all, term{number, digits, s[:len(s)-len(rest)]})
		s = strings.TrimSpace(rest)
	}
	return all
}

// times returns the number of t multiplied by n.
func (t term) times(n int64) *big.Rat { return new(big.Rat).Mul(t.number, big.NewRat(n, 1)) }

// floor returns the whole part of r, and whether an int64 holds it.
func floor(r *big.Rat) (int64, bool) {
	n := new(big.Int).Quo(r.Num(), r.Denom())
	return n.Int64(), n.IsInt64()
}

// Bool reads a switch in upper or lower case: yes, true, on, y, t or 1, and no, false, off, n, f or 0.
func Bool(s string) (bool, error) {
	switch strings.ToLower(strings.TrimSpace(s)) {
	case "yes", "true", "on", "y", "t", "1":
		return true, nil
	case "no", "false", "off", "n", "f", "0":
		return false, nil
	}
	return false, fmt.Errorf("%.40q is not yes, no, true, false, on or off", s)
}
