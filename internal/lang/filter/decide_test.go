package filter

import (
	"strings"
	"testing"
)

func TestDecideWeighsMissingFieldsAgainstBadValues(t *testing.T) {
	parts := strings.NewReplacer("MISSING", `f.none == "x"`, "BAD", "int(f.amount) > 1", "YES", `f.kind == "paid"`, "NO", `f.kind == "new"`)
	for text, want := range map[string]error{
		"MISSING":                               ErrNoField,
		"BAD":                                   ErrNoVerdict,
		"BAD && NO":                             nil,
		"MISSING || BAD || YES":                 nil,
		"MISSING && BAD":                        ErrNoField,
		"BAD && MISSING":                        ErrNoField,
		"YES && BAD && YES && MISSING":          ErrNoField,
		"MISSING || BAD":                        ErrNoVerdict,
		"BAD || MISSING":                        ErrNoVerdict,
		"NO || MISSING || NO || BAD":            ErrNoVerdict,
		"MISSING || NO && BAD":                  ErrNoField,
		"!(MISSING && BAD)":                     ErrNoVerdict,
		"!(MISSING || BAD)":                     ErrNoField,
		"MISSING ? BAD : YES":                   ErrNoField,
		"BAD ? MISSING : YES":                   ErrNoVerdict,
		"BAD ? MISSING : NO":                    ErrNoField,
		"!has(f.none) && BAD":                   ErrNoVerdict,
		`!("none" in f) && BAD`:                 ErrNoVerdict,
		"int(f.amount) + int(f.none) > 1":       ErrNoField,
		`BAD && f["none"].startsWith("x")`:      ErrNoField,
		"(MISSING || BAD ? 1 : 0) == 1":         ErrNoVerdict,
		"(MISSING ? 1 : 0) < int(f.amount)":     ErrNoField,
		"int(has(f.none) ? f.none : f.bad) > 1": ErrNoVerdict,
	} {
		f, err := Compile(parts.Replace(text))
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if _, _, got := f.Decide(1000, entry); got != want { //nolint:errorlint // ErrNoField wraps the other error
			t.Errorf("%s: got %v, want %v", text, got, want)
		}
	}
}
