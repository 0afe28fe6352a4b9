package rows

import (
	"bufio"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"millrace/admin"
)

// table reads CSV or TSV.
type table struct {
	*records
	opts   Options
	header reading  // has no line if the table has no header
	names  []string // of the columns; a column without one must be empty
	last   record   // the last row
	rows   int      // so far

	empty, repeated skipped
}

// skipped counts the rows of one kind that were left out.
type skipped struct{ rows, firstLine int }

func (s *skipped) add(line int) {
	if s.rows++; s.rows == 1 {
		s.firstLine = line
	}
}

func (s skipped) report(o Options, kind string) {
	switch {
	case s.rows == 1:
		o.note("skipped 1 %s, on line %d", kind, s.firstLine)
	case s.rows > 1:
		o.note("skipped %s, the first on line %d", admin.Counted(int64(s.rows), kind), s.firstLine)
	}
}

func openTable(src *bufio.Reader, o Options) (*table, error) {
	t := &table{records: newRecords(src), opts: o}
	var err error
	if t.header, err = findHeader(t.records, o); err != nil {
		return nil, err
	}
	names := o.Columns
	if len(names) == 0 {
		names = t.header.cells[:t.header.width()]
	}
	if len(names) > maxFields {
		return nil, tooManyFields(t.header.line)
	}
	seen, twice := map[string]bool{}, ""
	for _, name := range names {
		if name = strings.TrimSpace(name); seen[name] && name != "" {
			twice = name
		}
		t.names, seen[name] = append(t.names, name), true
	}
	if t.header.line > 0 {
		o.note("line %d is the header: %s", t.header.line, excerpt(t.header.text))
	}
	if twice != "" {
		o.note("several columns are named %s, and each becomes a field", excerpt(twice))
	}
	if t.header.padded {
		o.note("the header has a space after each %q, so spaces before a value are dropped", t.header.separator)
	}
	return t, nil
}

func (t *table) next() (Row, error) {
	for {
		t.forget()
		rec, err := t.read(t.header.dialect)
		switch {
		case errors.Is(err, errEnd):
			t.report()
			return Row{}, err
		case err != nil:
			return Row{}, err
		case rec.width() == 0:
			t.empty.add(rec.line)
		case t.isHeader(rec):
			t.repeated.add(rec.line)
		default:
			if t.rows++; t.rows == 2 && t.header.line > 0 && looksLikeLabels(t.last, rec) {
				t.opts.note("line %d looks like units or a second header, and is an entry like the others (--skip 1 leaves it out): %s", t.last.line, excerpt(t.last.text))
			}
			t.last = rec
			return t.row(rec)
		}
	}
}

func (t *table) isHeader(rec record) bool {
	return slices.EqualFunc(rec.cells[:rec.width()], t.header.cells[:t.header.width()], func(a, b string) bool {
		return strings.TrimSpace(a) == strings.TrimSpace(b)
	})
}

// looksLikeLabels reports whether first has no digit, but has text above a number or a date in second.
func looksLikeLabels(first, second record) bool {
	if strings.ContainsAny(first.text, "0123456789") {
		return false
	}
	for i := range min(len(first.cells), len(second.cells)) {
		if first.cells[i] != "" && numberOrDate.MatchString(second.cells[i]) {
			return true
		}
	}
	return false
}

func (t *table) row(rec record) (Row, error) {
	if len(rec.cells) < len(t.names) {
		return Row{}, t.misfit(rec, len(rec.cells), "add the missing separators, or remove the line")
	}
	row := Row{Line: rec.line, Words: make([]string, 0, 2*len(t.names))}
	for i, cell := range rec.cells {
		switch {
		case i < len(t.names) && t.names[i] != "":
			row.Words = append(row.Words, t.names[i], cell)
		case strings.TrimSpace(cell) == "":
		case i < len(t.header.cells) && len(t.opts.Columns) == 0:
			return Row{}, errorAt(rec.line, "%s is in column %d, which has no name on line %d; name all columns with --header-line %[3]d --columns NAME,NAME,…, or name another --header-line",
				excerpt(cell), i+1, t.header.line)
		default:
			return Row{}, t.misfit(rec, rec.width(), fmt.Sprintf("put a value that has %q in quotes", t.header.separator))
		}
	}
	return row, nil
}

// misfit returns the error for a row with the wrong number of cells.
func (t *table) misfit(rec record, cells int, remedy string) error {
	source := "--columns"
	if len(t.opts.Columns) == 0 {
		source = fmt.Sprint("the header on line ", t.header.line)
		remedy += ", or name another --header-line"
	}
	return errorAt(rec.line, "%s has %s, but %s names %d; %s", excerpt(rec.text), admin.Counted(int64(cells), "cell"), source, len(t.names), remedy)
}

var totalsLabel = regexp.MustCompile(`(?i)^\s*((grand )?totals?|sum):?\s*$`)

// report tells about the rows that were skipped, at the end of the table.
func (t *table) report() {
	t.empty.report(t.opts, "empty row")
	t.repeated.report(t.opts, "repeated header")
	if len(t.last.cells) > 0 && totalsLabel.MatchString(t.last.cells[0]) {
		t.opts.note("line %d looks like a row of totals, and is an entry like the others: %s", t.last.line, excerpt(t.last.text))
	}
}
