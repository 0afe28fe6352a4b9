package rows

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// maxTitles is the number of lines with text that may stand above a header without --header-line.
const maxTitles = 10

var (
	// separatorLine is a first line that tells Excel the separator.
	separatorLine = regexp.MustCompile(`^"?(?i:sep)=(.)"?[,;\t ]*\n?$`)
	// numberOrDate matches cells such as 7, -1,5 and 2026-05-01T12:00:00Z, which are seldom the name of a column.
	numberOrDate = regexp.MustCompile(`^\s*[-+]?\d[-+\d.,:/ TZ]*$`)
	// jsonObject matches a cell that begins as a JSON object does, such as the value in a dump of keys and values.
	jsonObject = regexp.MustCompile(`^\s*(\[\s*)?\{\s*["}]`)
)

// reading is a line as it splits with one separator.
type reading struct {
	dialect
	record
	end position
}

// search finds the header and the dialect of a table. It looks at the lines up to the first row, and at no later one.
type search struct {
	*records
	opts       Options
	separators []rune    // that are possible
	titles     []reading // lines with one cell, so far
}

// findHeader returns the header, and leaves r behind it. For a table without one, it returns only the dialect.
func findHeader(r *records, o Options) (reading, error) {
	s := &search{records: r, opts: o, separators: []rune{',', ';', '\t', '|'}}
	if err := s.begin(); err != nil {
		return reading{}, err
	}
	for len(s.titles) <= maxTitles {
		start := s.at
		all, err := s.readings()
		switch {
		case errors.Is(err, errEnd) && len(s.titles) > 0:
			return s.oneColumn()
		case err != nil:
			return reading{}, err
		}
		least := slices.MinFunc(all, func(a, b reading) int { return len(a.filled()) - len(b.filled()) })
		switch cells := len(least.filled()); {
		case cells == 0 && o.HeaderLine > 0:
			return reading{}, errorAt(least.line, "this line is empty; --header-line must name the line with the names of the columns")
		case cells == 0:
			s.at = least.end
		case o.HeaderLine == 0 && len(o.Columns) > 0:
			s.at = start
			return s.withoutHeader(all)
		case o.HeaderLine > 0:
			return s.choose(all)
		case !o.saysTable() && len(s.titles) > 0 && strings.ContainsAny(least.text[:1], "{["):
			return reading{}, errorAt(s.titles[0].line, "%s is not JSON, which seems to begin on line %d; remove the lines above that, or add --format csv", excerpt(s.titles[0].text), least.line)
		case cells == 1:
			s.titles, s.at = append(s.titles, least), least.end
		default:
			return s.guess(all)
		}
	}
	return s.oneColumn()
}

// begin applies the options and a line such as sep=;.
func (s *search) begin() error {
	separator, _ := parseSeparator(s.opts.Separator) // Options.Check has seen the error
	if s.opts.is("tsv") {
		separator = cmp.Or(separator, '\t')
	}
	line, _ := s.peek() // an error comes again
	if m := separatorLine.FindSubmatch(line); m != nil && s.opts.HeaderLine != 1 {
		named, _ := parseSeparator(string(m[1]))
		separator = cmp.Or(separator, named)
		s.advance(line)
	}
	if separator != 0 {
		s.separators = []rune{separator}
	}
	for s.at.line < s.opts.HeaderLine {
		line, err := s.peek()
		if errors.Is(ended(err), errEnd) {
			return fmt.Errorf("--header-line %d: the input has fewer lines", s.opts.HeaderLine)
		} else if err != nil {
			return err
		}
		s.advance(line)
		s.forget()
	}
	if s.opts.HeaderLine > 1 {
		s.opts.note("skipped everything above line %d", s.opts.HeaderLine)
	}
	return nil
}

// readings returns the ways in which the next record splits into several cells, or else the record as one cell.
func (s *search) readings() ([]reading, error) {
	var all []reading
	var malformed error
	start := s.at
	for _, separator := range s.separators {
		s.at = start
		d := dialect{separator: separator}
		rec, err := s.read(d)
		if isPadded(rec.text, separator) {
			s.at, d.padded = start, true
			rec, err = s.read(d)
		}
		switch _, quote := errors.AsType[quoteError](err); {
		case quote:
			malformed = err
		case err != nil:
			return nil, err
		default:
			all = append(all, reading{d, rec, s.at})
		}
	}
	if len(all) == 0 {
		return nil, malformed
	}
	all = prefer(all, func(r reading) bool { return len(r.cells) > 1 })
	if all = prefer(all, func(r reading) bool { return !r.loose }); len(all[0].cells) <= 1 {
		all = all[:1]
	}
	return all, nil
}

// prefer returns the good readings, or all if none is good.
func prefer(all []reading, good func(reading) bool) []reading {
	if !slices.ContainsFunc(all, good) {
		return all
	}
	return slices.DeleteFunc(all, func(r reading) bool { return !good(r) })
}

// isPadded reports whether a line is written like "item, count": with a space after each separator, and none before one.
func isPadded(line string, separator rune) bool {
	sep := string(separator)
	line = strings.TrimRight(line, sep)
	n := strings.Count(line, sep)
	return n > 0 && sep != "\t" && sep != " " && strings.Count(line, sep+" ") == n && !strings.Contains(line, " "+sep)
}

// firstRow returns the first record with text behind a header. It has no cells if there is none, or if it is malformed.
func (s *search) firstRow(h reading) record {
	defer func() { s.at = h.end }()
	for s.at = h.end; ; {
		rec, err := s.read(h.dialect)
		if err != nil {
			return record{} // the table comes to this error again
		}
		if rec.width() > 0 {
			return rec
		}
	}
}

// choose returns the reading of a header that fits the first row. For example, "item;price, net" above "tea;2" has semicolons.
func (s *search) choose(all []reading) (reading, error) {
	if len(all) > 1 {
		all = prefer(all, func(h reading) bool { return len(s.firstRow(h).cells) == len(h.cells) })
	}
	s.at = all[0].end
	return all[0], ambiguous(all)
}

func ambiguous(all []reading) error {
	if len(all) == 1 {
		return nil
	}
	return errorAt(all[0].line, "%q or %q could separate the cells of %s; name the right one with --separator, and the line of the header with --header-line",
		all[0].separator, all[1].separator, excerpt(all[0].text))
}

// withoutHeader returns the dialect in which the first row has as many cells as there are columns.
func (s *search) withoutHeader(all []reading) (reading, error) {
	all = prefer(all, func(r reading) bool { return len(r.cells) == len(s.opts.Columns) })
	return reading{separator: all[0].separator}, ambiguous(all)
}

// guess returns the first line with several cells as the header, unless there is a reason to doubt that it is one.
func (s *search) guess(all []reading) (reading, error) {
	h, err := s.choose(all)
	if err != nil {
		return h, err
	}
	row := s.firstRow(h)
	switch {
	case slices.ContainsFunc(h.cells, numberOrDate.MatchString), slices.ContainsFunc(h.cells, jsonObject.MatchString):
		return h, errorAt(h.line, "%s looks like data, not like a header; name the columns with --columns, or the line of the header with --header-line", excerpt(h.text))
	case strings.HasPrefix(h.text, "# "), strings.HasPrefix(h.text, "//"),
		h.padded && row.cells != nil && !strings.Contains(row.text, string(h.separator)+" ") && !slices.ContainsFunc(row.cells, numberOrDate.MatchString):
		return h, titleOrHeader(h.record)
	case len(s.titles) > 0:
		// "name," above "tea,green" may lack a name, and "name" above "Doe, Jane" may be the header of one column.
		above := s.titles[len(s.titles)-1]
		lacksName := len(above.cells) == 2 && !strings.Contains(above.filled()[0], " ")
		isLastLine := errors.Is(ended(s.err), errEnd) && h.end.offset == len(s.kept)
		if above.end.line == h.line && len(h.cells) == 2 && (lacksName || h.padded) || isLastLine {
			return h, titleOrHeader(s.titles[0].record)
		}
	}
	for _, t := range s.titles {
		s.opts.note("skipped line %d, a title: %s", t.line, excerpt(t.filled()[0]))
	}
	return h, nil
}

func titleOrHeader(rec record) error {
	return errorAt(rec.line, "%s could be a title or the header; name the line of the header with --header-line", excerpt(rec.text))
}

// oneColumn returns the first line as the header, after no line had several cells. Any text is such a table, so the user has to ask for it.
func (s *search) oneColumn() (reading, error) {
	h := s.titles[0]
	switch {
	case !s.opts.saysTable() && !s.opts.namedAsTable():
		return h, errorAt(h.line, "%s is neither JSON nor a header with commas, semicolons, tabs or pipes; name another --separator, or add --header-line %d for a table of one column", excerpt(h.text), h.line)
	case numberOrDate.MatchString(h.text):
		return h, errorAt(h.line, "%s looks like data, not like a header; name the column with --columns", excerpt(h.text))
	case len(s.titles) > 1 && s.titles[1].line > h.end.line:
		return h, titleOrHeader(h.record)
	}
	s.at = h.end
	return h, nil
}
