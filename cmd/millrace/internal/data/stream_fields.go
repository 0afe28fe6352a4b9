package data

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
)

// The bounds of a fieldSample.
const (
	sampleEntries = 100
	sampleFor     = time.Second
	sampleNames   = 20
)

// fieldSample says how many of the newest entries of a stream have a field. It finds a mistyped name before a change depends on it.
type fieldSample struct {
	field      admin.Text
	seen, with int64    // entries
	names      []string // of their fields, ready to show; the last is "…" if there are more
}

// sampleField reads the newest entries of a stream. It returns an error only if it could read none.
func sampleField(c *admin.Conn, key, field string) (fieldSample, error) {
	s, deadline := fieldSample{field: admin.Text(field)}, time.Now().Add(sampleFor)
	for e, err := range c.Walk(key, "+", "-", admin.Page, true) {
		if err != nil && s.seen == 0 {
			return s, err
		}
		if err != nil {
			break
		}
		s.add(&e)
		if s.seen == sampleEntries || s.seen%admin.Page == 0 && time.Now().After(deadline) {
			break
		}
	}
	return s, nil
}

func (s *fieldSample) add(e *admin.Entry) {
	s.seen++
	if slices.ContainsFunc(e.Fields, func(f [2]admin.Text) bool { return f[0] == s.field }) {
		s.with++
	}
	for _, f := range e.Fields {
		switch name := fmt.Sprintf("%.40s", f[0].String()); {
		case slices.Contains(s.names, name):
		case len(s.names) < sampleNames:
			s.names = append(s.names, name)
		default:
			s.names = append(s.names[:sampleNames], "…")
			return
		}
	}
}

// absent reports whether the stream has entries, and the sample has none with the field.
func (s *fieldSample) absent() bool { return s.seen > 0 && s.with == 0 }

// String says which entries lack the field.
func (s *fieldSample) String() string {
	text := fmt.Sprintf("the field %v is missing in %d of the newest %s", s.field, s.seen-s.with, admin.Counted(s.seen, "entry"))
	if s.absent() {
		text += " (found: " + strings.Join(s.names, ", ") + ")"
	}
	return text
}

// checkPartitionField returns a warning for the plan of a CONVERT, or "". Unless force is set, it refuses a field that no recent entry has.
func checkPartitionField(c *admin.Conn, key, field string, force bool) (warning string, err error) {
	s, err := sampleField(c, key, field)
	switch {
	case admin.Unreadable(err), admin.Refused(err, "NOPERM"):
		return fmt.Sprintf("Warning: the newest entries cannot be read, so check yourself that they have the field %v.", s.field), nil
	case err != nil || s.with == s.seen:
		return "", err
	case s.absent() && !force:
		return "", &cli.CodeError{Code: cli.ExitRefused, Err: fmt.Errorf("%v. All such entries would go to one partition, for good. Correct --by, or add --force if new entries will have the field", &s)}
	}
	return fmt.Sprintf("Warning: %v. All such entries will go to one partition.", &s), nil
}

// warnOfGroupField warns if no recent entry has the field of a new ordered or fair group. It does not refuse, because a group can be created anew.
func warnOfGroupField(in *cli.Invocation, key, field string) {
	s, err := sampleField(in.Conn, key, field)
	if err == nil && s.absent() {
		in.Cmd.PrintErrf("warning: %v. The group treats all such entries as one key\n", &s)
	}
}
